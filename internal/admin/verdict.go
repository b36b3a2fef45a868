package admin

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// Level is the severity of a finding or a verdict.
type Level string

// The levels, from good to bad.
const (
	Healthy  Level = "well"
	Note     Level = "note"     // worth knowing, but no fault of the cluster. Only a Finding has this level
	Warning  Level = "warning"  // players are served, but the next failure may affect them
	Critical Level = "critical" // players are affected now, or changes may be lost
)

// Verdict is the cluster's health as one node sees it. The console and `gamed check` show it.
type Verdict struct {
	Level    Level     `json:"level"`
	Title    string    `json:"title"`
	Nodes    int       `json:"nodes"`           // number of nodes that can be reached
	Survives string    `json:"survives"`        // which node leads, and which further failures the cluster tolerates
	Findings []Finding `json:"findings"`        // the worst first
	Notes    []Finding `json:"notes,omitempty"` // they do not change Level
	Rooms    []Room    `json:"rooms,omitempty"` // at most five: those with a delayed count, then the largest
}

// Finding is one problem, and what to do about it.
type Finding struct {
	Level Level       `json:"level"`
	Kind  FindingKind `json:"kind,omitempty"` // for gamed check --ignore; usually absent
	Text  string      `json:"text"`
	Todo  string      `json:"todo,omitempty"`
}

const titleHealthy = "The cluster is healthy"

// nearlyFullPercent is the percentage of a limit that may be used before it becomes a finding. At this level of memory the node starts to
// reject new sessions.
const nearlyFullPercent = 85

// stuckSeconds is how many seconds a room may wait before it becomes a finding. An unresponsive node is replaced sooner, so a failover
// alone causes no finding.
const stuckSeconds = 10

// NotableRooms sorts rooms, and returns the five that have waited longest or are largest.
func NotableRooms(rooms []Room) []Room {
	slices.SortFunc(rooms, func(a, b Room) int {
		return cmp.Or(b.WaitingSeconds-a.WaitingSeconds, b.Members-a.Members, strings.Compare(a.Topic, b.Topic))
	})
	return rooms[:min(len(rooms), 5)]
}

func (s *Server) computeHealthVerdict(r *http.Request, _ None) (Verdict, error) {
	source := s.opt.Source
	return NewVerdict(source.Members(r.Context()), source.Table(), append(source.ClusterFindings(), limitFindings(proxyLimits(r))...)), nil
}

// NewVerdict checks everything that an operator should know about. shared are the findings that belong to no single node. It treats the
// node that was asked like any other, so nodes that see the same cluster give the same verdict.
func NewVerdict(members []Member, table Table, shared []Finding) Verdict {
	v := Verdict{Level: Healthy, Findings: []Finding{}}
	addFinding := func(l Level, todo, format string, args ...any) {
		v.add(Finding{Level: l, Text: fmt.Sprintf(format, args...), Todo: todo})
	}
	if !slices.ContainsFunc(members, func(m Member) bool { return m.isUp() && !m.IsNotReady }) {
		addFinding(Critical, "", "no node that can be reached accepts players")
	}

	members = dropUnlinkedNewcomers(members, addFinding)
	addFindingForLeader := func(l Level, todo, format string, args ...any) { // its usual advice needs a majority
		addFinding(l, cmp.Or(adviceWithoutMajority(members), todo), format, args...)
	}
	alive, dead := addMemberFindings(members, addFinding)
	unreachable := len(members) - alive
	v.Nodes, v.Survives = alive, describeFaultTolerance(members, table)

	if unreachable > 0 && unreachable >= alive {
		addFinding(Critical, "Open the console of a missing node. If it shows the opposite, the network is partitioned: repair it. "+
			"If it does not open, start the node.",
			"%d of %d nodes cannot be reached from here", unreachable, alive+unreachable)
	}

	addDeadNodesFinding(dead, addFindingForLeader)
	addTableFindings(members, table, alive, addFindingForLeader)
	if len(v.Findings) == 0 { // otherwise another finding has said it already
		for _, reason := range listDegradedReasons(members) {
			if !slices.ContainsFunc(shared, func(f Finding) bool { return strings.HasPrefix(f.Text, reason) }) {
				addFinding(Warning, "", "degraded: %s", reason)
			}
		}
	}

	for _, f := range slices.Concat(shared, diagnoseFailoverMemory(members), diagnoseSettings(members), diagnoseClocks(members)) {
		v.add(f)
	}
	for _, m := range members {
		for _, f := range m.Findings {
			if f.Level == Critical && m.IsAiling && m.isRelieved() && m.Holds == 0 {
				f.Level = Warning
			}
			f.Text = "node " + m.Node + ": " + f.Text
			v.add(f)
		}
		v.Rooms = NotableRooms(append(v.Rooms, m.Rooms...))
	}

	for _, r := range v.Rooms {
		if r.WaitingSeconds >= stuckSeconds {
			addFinding(Warning, "Its players are waiting. Start the missing nodes, bridges or database; for a slow node see gamed node supervision.",
				"%s (%s) is stuck: it has waited %d s for %s", r.Topic, Plural(r.Members, "member"), r.WaitingSeconds, r.WaitsFor)
		}
	}

	rank := map[Level]int{Critical: 0, Warning: 1}
	slices.SortStableFunc(v.Findings, func(a, b Finding) int { return cmp.Compare(rank[a.Level], rank[b.Level]) })
	v.Title = titleHealthy

	if len(v.Findings) > 0 {
		v.Level = v.Findings[0].Level
		ailing := slices.IndexFunc(members, func(m Member) bool { return m.IsAiling && m.State != "dead" })
		switch {
		case unreachable > 0 && unreachable >= alive:
			v.Title = fmt.Sprintf("Only %d of %d nodes left", alive, alive+unreachable)
		case v.Level == Critical:
			v.Title = "Players are affected"
		case ailing >= 0 && len(dead) == 0:
			v.Title = "Node " + members[ailing].Node + " is unhealthy"
		case unreachable == 1:
			v.Title = "One node is missing"
		case unreachable > 1:
			v.Title = fmt.Sprintf("%d nodes are missing", unreachable)
		default:
			v.Title = "Players are served, but there are warnings"
		}
	}
	return v
}

// listDegradedReasons returns each reason once, because most are about the whole cluster, and all nodes report them.
func listDegradedReasons(members []Member) (reasons []string) {
	for _, m := range members {
		reasons = append(reasons, m.Degraded...)
	}
	slices.Sort(reasons)
	return slices.Compact(reasons)
}

func (v *Verdict) add(f Finding) {
	if f.Level == Note {
		v.Notes = append(v.Notes, f)
	} else {
		v.Findings = append(v.Findings, f)
	}
}

// listVoters returns the names of all voters, and of those that take part.
func listVoters(members []Member) (voters, up []string) {
	for _, m := range members {
		if m.Role != "leader" && m.Role != "voter" {
			continue
		}
		voters = append(voters, m.Node)
		if m.isUp() && !m.IsLeftOut {
			up = append(up, m.Node)
		}
	}
	return voters, up
}

// adviceWithoutMajority returns "" if a majority of the voters is reachable. Without one, no node takes over and none can be removed.
func adviceWithoutMajority(members []Member) string {
	switch voters, up := listVoters(members); {
	case len(voters) == 0:
		return "The cluster has not formed yet. Start as many nodes as --expect says, and see gamed node health."
	case 2*len(up) <= len(voters):
		return "There is no majority. Start the missing nodes, or repair the network. If they are permanently lost: gamed cluster recover."
	}
	return ""
}

// describeFaultTolerance says in one sentence how many more nodes may fail at once.
func describeFaultTolerance(members []Member, table Table) string {
	voters, up := listVoters(members)
	leader := "nobody"
	copies := len(members)

	for _, m := range members {
		if m.Role == "leader" {
			leader = m.Node
		}
	}

	for _, p := range table.Partitions {
		copies = min(copies, len(p.Copies))
	}

	head := Plural(len(members), "node") + ": "
	spare := len(up) - len(voters)/2 - 1
	switch {
	case spare < 0:
		return head + "no majority of the voters is reachable"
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

// NodeFindings returns the problems that other nodes cannot see from outside: why the node accepts no players, why its store fails, and
// limits that are nearly reached. A node sends them to the node that an operator asks, so that every console gives the same verdict.
func NodeFindings(notReady, storeFailures []string, limits []Limit) []Finding {
	findings := limitFindings(limits)
	if len(notReady) > 0 {
		findings = append(findings, Finding{
			Level: Warning,
			Text:  "not ready: " + strings.Join(notReady, "; "),
			Todo:  "Its log shows what it is waiting for.",
		})
	}

	for _, text := range storeFailures {
		findings = append(findings, Finding{Level: Warning, Text: text, Todo: "Check its disk or the database."})
	}
	return findings
}

// limitFindings warns only of limits that logged-in players can exhaust. Any anonymous client can hit the other limits, or be rejected.
// That must not cause a warning, because upgrades wait until there is none.
func limitFindings(limits []Limit) (findings []Finding) {
	for _, l := range limits {
		if l.Limit > 0 && l.By == "" && l.Used*100 >= l.Limit*nearlyFullPercent {
			findings = append(findings, describeNearlyFullLimit(l))
		}
		if l.Refusing == "" {
			continue
		}

		name := l.Name
		if l.Limit != 0 {
			name = fmt.Sprintf("%s (%d)", l.Name, l.Limit)
		}
		findings = append(findings, Finding{Level: Note, Text: name + " refused players in the last minute", Todo: l.Refusing})
	}
	return findings
}

func describeNearlyFullLimit(l Limit) Finding {
	f := Finding{Level: Warning, Text: fmt.Sprintf("%s: %d of %d are taken", l.Name, l.Used, l.Limit), Todo: "Raise the limit or add a node."}
	switch l.Name {
	case "connections":
	case proxyLimitName:
		f.Todo = "Give the proxy more open files: see Capacity in docs/guides/compose.md. More nodes do not help."
	case "memory_bytes":
		f.Kind = KindMemory
	default:
		f.Level = Note
		f.Todo = "They are used by clients that have not logged in. The oldest is evicted for a new one."
	}
	return f
}

// dropUnlinkedNewcomers omits the nodes that only gossip knows, and adds a note about them. They are not members, and whoever can send
// gossip can forge them.
func dropUnlinkedNewcomers(members []Member, addFinding func(Level, string, string, ...any)) []Member {
	isNewcomer := func(m Member) bool { return m.State == "suspect" && m.Role == "" }
	first := slices.IndexFunc(members, isNewcomer)
	hasTable := slices.ContainsFunc(members, func(m Member) bool { return m.Role != "" })
	if first < 0 || !hasTable {
		return members
	}

	rest := slices.DeleteFunc(slices.Clone(members), isNewcomer)
	addFinding(Note, "If it is yours, check its certificate, and that its mesh port can be reached.",
		"%s announced by gossip, without a link, such as %s", Plural(len(members)-len(rest), "new node"), members[first].Node)
	return rest
}

func (m *Member) isUp() bool { return m.State == "alive" || m.State == "draining" }

// isRelieved reports whether the node has handed off all its partitions because it is unhealthy, drained or leaving. Its problems then
// affect no player.
func (m *Member) isRelieved() bool { return m.Partitions == 0 && (m.IsAiling || m.Absence != "") }

const adviceForSlowNode = "Check its disk, its CPU, its database connection and its network."

// addMemberFindings adds a finding for each node that needs attention. It returns how many nodes can be reached, and the names of the dead.
func addMemberFindings(members []Member, addFinding func(Level, string, string, ...any)) (alive int, dead []string) {
	for _, m := range members {
		if m.isUp() {
			alive++
		}

		switch {
		case m.Absence == Decommissioned:
			addFinding(Warning, "gamed node decommission "+m.Node+" shows the progress, and says when it can be switched off.",
				"node %s is decommissioned, and still a member", m.Node)
		case m.State == "dead" && m.Absence != "":
			addFinding(Warning, adviceForMissingNode(m.Node), "node %s was stopped, and is not back", m.Node)
		case m.State == "dead": // addDeadNodesFinding handles it
			dead = append(dead, m.Node)
		case m.State == "draining":
			addFinding(Warning, "It can be stopped when it has no partitions left. To use it again: gamed node drain --undo "+m.Node,
				"node %s is draining", m.Node)
			if m.Slow != "" {
				addFinding(Warning, adviceForSlowNode, "node %s is slow: %s", m.Node, m.Slow)
			} else if m.IsAiling {
				addFinding(Warning, "Probation ends after a healthy minute, or up to 16 after relapses.",
					"node %s was slow, and is on probation", m.Node)
			}
		case m.IsAiling:
			addFinding(Warning, adviceForSlowNode+" It gets its partitions back after a healthy minute, or up to 16 after relapses.",
				"node %s is unhealthy, so the others take its partitions: %s", m.Node, cmp.Or(m.Slow, "it was slow, and is on probation"))
		case m.Slow != "":
			addFinding(Warning, adviceForSlowNode, "node %s is slow, and cannot be taken out automatically: %s", m.Node, m.Slow)
		case m.State == "suspect":
			addFinding(Warning, "Check that it runs, and that its mesh port can be reached, also by large packets (MTU).",
				"node %s is suspect: its link is down", m.Node)
		case m.Error != "":
			addFinding(Warning, "", "node %s (%s): %s", m.Node, m.State, m.Error)
		case len(m.Detours) > 0:
			addFinding(Warning, "Check the network and the firewall between these nodes.", "node %s needs a detour: it reaches %s", m.Node,
				strings.Join(m.Detours, ", "))
		}
	}
	return alive, dead
}

// adviceForMissingNode does not name gamed node forget: decommission removes a node too, and never loses state.
func adviceForMissingNode(node string) string {
	return "Start it again; it rejoins automatically. If it will never come back: gamed node decommission " + node
}

// addDeadNodesFinding adds one finding for all dead nodes, because after a network partition there may be many.
func addDeadNodesFinding(dead []string, addFinding func(Level, string, string, ...any)) {
	switch len(dead) {
	case 0:
	case 1:
		addFinding(Warning, adviceForMissingNode(dead[0]), "node %s is dead", dead[0])
	default:
		addFinding(Warning, "Start them again; they rejoin automatically. "+
			"Remove one that will never come back with gamed node decommission NODE.",
			"nodes %s are dead", strings.Join(dead, ", "))
	}
}

// addTableFindings looks for partitions without an owner, with an owner that is not alive, and without a live copy.
func addTableFindings(members []Member, table Table, alive int, addFinding func(Level, string, string, ...any)) {
	living := map[string]bool{}
	for _, m := range members {
		living[m.Node] = living[m.Node] || m.isUp()
	}
	if len(table.Partitions) == 0 {
		addFinding(Critical, "", "the node asked has no partition table")
	}

	unowned := 0
	withoutCopy := 0
	byDeadOwner := map[string]int{}
	for _, p := range table.Partitions {
		switch {
		case p.Owner == "":
			unowned++
		case !living[p.Owner]:
			byDeadOwner[p.Owner]++
		}
		if p.Owner != "" && !slices.ContainsFunc(p.Copies, func(node string) bool { return living[node] }) {
			withoutCopy++
		}
	}

	if unowned > 0 {
		addFinding(Critical, "They are served again when a node that has their state is back. Only if its disk is lost: gamed node forget NODE. "+
			"Without a database, their accounts and rooms are then lost, or go back to an older state.",
			"%s without an owner", Plural(unowned, "partition"))
	}
	for _, node := range slices.Sorted(maps.Keys(byDeadOwner)) {
		addFinding(Critical, "Another node takes over within seconds.", "%s owned by %s, which is not alive",
			Plural(byDeadOwner[node], "partition"), node)
	}

	if withoutCopy > 0 && alive > 1 {
		addFinding(Warning, "Copies are catching up. Do not stop a node until they are done.", "%s without a living copy",
			Plural(withoutCopy, "partition"))
	} else if withoutCopy > 0 && len(members) > 1 {
		addFinding(Critical, "Start another node: until then the next crash loses what is only in memory.",
			"this node is alone: there are no copies")
	}
}

// Plural returns a number with its noun, such as "1 node" or "3 nodes".
func Plural[N int | int64 | uint64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
