package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// Level says how bad something is. An operator's first question is: is everything well?
type Level string

// The levels, from good to bad.
const (
	Well     Level = "well"
	Warning  Level = "warning"  // players are served, but the next failure may affect them
	Critical Level = "critical" // players are affected now, or changes may be lost
)

// Verdict answers the question whether everything is well, as one node sees the cluster. The console and `gamed check` show it.
type Verdict struct {
	Level    Level     `json:"level"`
	Title    string    `json:"title"`
	Nodes    int       `json:"nodes"`    // number of nodes that can be reached
	Survives string    `json:"survives"` // which node leads, and what the cluster survives from here on
	Findings []Finding `json:"findings"` // the worst first
	Rooms    []Room    `json:"rooms,omitempty"`
}

// Finding is one thing that is wrong, and what to do about it.
type Finding struct {
	Level Level  `json:"level"`
	Text  string `json:"text"`
	Todo  string `json:"todo,omitempty"`
}

// nearlyFull is the part of a limit, in percent, that may be used before it becomes a finding. At this level of memory the node starts to
// refuse new sessions.
const nearlyFull = 85

// longCount is how many seconds a room's count may wait before it becomes a finding. A silent node is replaced sooner.
const longCount = 10

// NotableRooms sorts rooms, and returns the five that have waited longest or are largest.
func NotableRooms(rooms []Room) []Room {
	slices.SortFunc(rooms, func(a, b Room) int {
		return cmp.Or(b.WaitingSeconds-a.WaitingSeconds, b.Members-a.Members, strings.Compare(a.Topic, b.Topic))
	})
	return rooms[:min(len(rooms), 5)]
}

func (s *Server) verdict(ctx context.Context, _ *http.Request) (any, error) {
	ok, reasons, degraded := s.opt.Source.Ready()
	return Judge(Readiness{Ready: ok, Reasons: reasons, Degraded: degraded}, s.opt.Source.Members(ctx), s.opt.Source.Table(),
		s.opt.Source.Limits()), nil
}

// Judge checks everything that an operator should know about.
func Judge(ready Readiness, members []Member, table Table, limits []Limit) Verdict {
	v := Verdict{Level: Well, Findings: []Finding{}}
	say := func(l Level, todo, format string, args ...any) {
		v.Findings = append(v.Findings, Finding{Level: l, Text: fmt.Sprintf(format, args...), Todo: todo})
	}
	if !ready.Ready {
		say(Critical, "The log of this node says what it waits for.", "the node asked is not ready: %s", strings.Join(ready.Reasons, "; "))
	}

	alive, dead := judgeMembers(members, say)
	gone := len(members) - alive
	v.Nodes, v.Survives = alive, survives(members, table)

	if gone > 0 && gone >= alive {
		say(Critical, "Open the console of a missing node. If it shows the opposite, the network is split: repair it. "+
			"If it does not open, start the node.",
			"%d of %d nodes cannot be reached from here", gone, alive+gone)
	}

	judgeMissing(dead, say)
	judgeTable(members, table, alive, say)
	if len(v.Findings) == 0 { // otherwise another finding has said it already
		for _, d := range ready.Degraded {
			say(Warning, "", "degraded: %s", d)
		}
	}

	v.Findings = append(v.Findings, judgeLimits(limits)...)
	for _, m := range members {
		for _, f := range m.Findings {
			say(f.Level, f.Todo, "node %s: %s", m.Node, f.Text)
		}
		v.Rooms = NotableRooms(append(v.Rooms, m.Rooms...))
	}

	for _, r := range v.Rooms {
		if r.WaitingSeconds >= longCount {
			say(Warning, "Its players wait for a result. Start the missing nodes or bridges; for a slow one see gamed supervision.",
				"the count of %s (%s) has waited %d s for %s", r.Topic, Plural(r.Members, "member"), r.WaitingSeconds, r.WaitsFor)
		}
	}

	rank := map[Level]int{Critical: 0, Warning: 1}
	slices.SortStableFunc(v.Findings, func(a, b Finding) int { return cmp.Compare(rank[a.Level], rank[b.Level]) })
	v.Title = "All is well"

	if len(v.Findings) > 0 {
		v.Level = v.Findings[0].Level
		switch {
		case gone > 0 && gone >= alive:
			v.Title = fmt.Sprintf("Only %d of %d nodes left", alive, alive+gone)
		case v.Level == Critical:
			v.Title = "Players are affected"
		case gone == 1:
			v.Title = "One node is missing"
		case gone > 1:
			v.Title = fmt.Sprintf("%d nodes are missing", gone)
		default:
			v.Title = "Players are served, but look at this"
		}
	}
	return v
}

// survives says in one sentence how many more nodes may fail at once.
func survives(members []Member, table Table) string {
	var voters, up []string
	leader := "nobody"
	copies := len(members)

	for _, m := range members {
		if m.Role == "leader" {
			leader = m.Node
		}
		if m.Role != "leader" && m.Role != "voter" {
			continue
		}
		voters = append(voters, m.Node)
		if m.isUp() {
			up = append(up, m.Node)
		}
	}

	for _, p := range table.Partitions {
		copies = min(copies, len(p.Copies))
	}

	head := Plural(len(members), "node") + ": "
	spare := len(up) - len(voters)/2 - 1
	switch {
	case spare < 0:
		return head + "no majority of the voters is in reach"
	case len(members) == 1:
		return head + "it stops if " + up[0] + " dies; add two more"
	case len(members) == 2:
		return head + "it stops if " + strings.Join(up, " or ") + " dies; add a third"
	case spare == 0:
		return head + "it stops if " + strings.Join(up, " or ") + " dies"
	}

	roles := fmt.Sprintf("; %s leads, %s vote", leader, strings.Join(voters, " "))
	if copies == 0 {
		return head + "some partitions have no copy at the moment" + roles
	}
	return head + "it survives the loss of any " + Plural(min(spare, copies), "node") + roles
}

// JudgeNode returns the problems that other nodes cannot see from outside: why the node takes no players, why its store fails, and limits
// that are nearly reached. A node sends them to the node that an operator asks, so that every console gives the same verdict.
func JudgeNode(notReady, storeFailures []string, limits []Limit) []Finding {
	findings := judgeLimits(limits)
	if len(notReady) > 0 {
		findings = append(findings, Finding{
			Level: Warning,
			Text:  "not ready: " + strings.Join(notReady, "; "),
			Todo:  "Its log says what it waits for.",
		})
	}

	for _, text := range storeFailures {
		findings = append(findings, Finding{Level: Warning, Text: text, Todo: "Check its disk or the database."})
	}
	return findings
}

func judgeLimits(limits []Limit) (findings []Finding) {
	for _, l := range limits {
		switch {
		case l.Refusing != "" && l.Limit == 0:
			findings = append(findings, Finding{Level: Warning, Text: l.Name + " refused players in the last minute", Todo: l.Refusing})
		case l.Refusing != "":
			findings = append(findings, Finding{
				Level: Warning,
				Text:  fmt.Sprintf("%s (%d) refused players in the last minute", l.Name, l.Limit),
				Todo:  l.Refusing,
			})
		case l.Limit > 0 && l.By == "" && l.Used*100 >= l.Limit*nearlyFull:
			findings = append(findings,
				Finding{Level: Warning, Text: fmt.Sprintf("%s: %d of %d are taken", l.Name, l.Used, l.Limit), Todo: "Raise the limit or add a node."})
		}
	}
	return findings
}

func (m *Member) isUp() bool { return m.State == "alive" || m.State == "draining" }

// judgeMembers adds a finding for each node that needs attention. It returns how many nodes can be reached, and the names of the dead.
func judgeMembers(members []Member, say func(Level, string, string, ...any)) (alive int, dead []string) {
	for _, m := range members {
		if m.isUp() {
			alive++
		}

		switch {
		case m.State == "draining":
			say(Warning, "It can be stopped when it has no partitions left.", "node %s is draining", m.Node)
		case m.State == "dead": // judgeMissing handles it
			dead = append(dead, m.Node)
		case m.State == "suspect":
			say(Warning, "Check that it runs, and that its mesh port can be reached.", "node %s is suspect: its link is down", m.Node)
		case m.Error != "":
			say(Warning, "", "node %s (%s): %s", m.Node, m.State, m.Error)
		case len(m.Detours) > 0:
			say(Warning, "Check the network and the firewall between these nodes.", "node %s needs a detour: it reaches %s", m.Node,
				strings.Join(m.Detours, ", "))
		}
	}
	return alive, dead
}

// judgeMissing adds one finding for all dead nodes, because after a split there may be many.
func judgeMissing(dead []string, say func(Level, string, string, ...any)) {
	switch len(dead) {
	case 0:
	case 1:
		say(Warning, "Start it again; it joins by itself. If it will never come back: gamed forget "+dead[0], "node %s is dead", dead[0])
	default:
		say(Warning, "Start them again; they join by themselves. Give up one that will never come back with gamed forget NODE.",
			"nodes %s are dead", strings.Join(dead, ", "))
	}
}

// judgeTable looks for partitions without an owner, with an owner that is not alive, and without a living copy.
func judgeTable(members []Member, table Table, alive int, say func(Level, string, string, ...any)) {
	living := map[string]bool{}
	for _, m := range members {
		living[m.Node] = living[m.Node] || m.isUp()
	}
	if len(table.Partitions) == 0 {
		say(Critical, "", "the node asked knows no table")
	}

	nobody := 0
	alone := 0
	strange := map[string]int{}
	for _, p := range table.Partitions {
		switch {
		case p.Owner == "":
			nobody++
		case !living[p.Owner]:
			strange[p.Owner]++
		}
		if p.Owner != "" && !slices.ContainsFunc(p.Copies, func(node string) bool { return living[node] }) {
			alone++
		}
	}

	if nobody > 0 {
		say(Critical, "They are served again when a node that has their state is back. If its disk is lost: gamed forget NODE.",
			"%s without an owner", Plural(nobody, "partition"))
	}
	for _, node := range slices.Sorted(maps.Keys(strange)) {
		say(Critical, "Another node takes over within seconds.", "%s owned by %s, which is not alive",
			Plural(strange[node], "partition"), node)
	}

	if alone > 0 && alive > 1 {
		say(Warning, "Copies are being filled. Do not stop a node until this has gone.", "%s without a living copy",
			Plural(alone, "partition"))
	} else if alone > 0 && len(members) > 1 {
		say(Critical, "Start another node: until then the next crash loses what is only in memory.", "this node is alone: there are no copies")
	}
}

// Plural returns a number with its noun, such as "1 node" or "3 nodes".
func Plural[N int | int64 | uint64](n N, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
