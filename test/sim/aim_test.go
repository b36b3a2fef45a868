package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/storetest"
)

// aimer injects faults at rare moments, such as a change of role or the saving of a log. It knows no bug. The rarer a kind of moment has
// been in this run, the likelier a fault follows it, and that fault prefers the nodes that took part. Faults come in bursts, and each
// ends by itself. The methods that report moments accept nil.
type aimer struct {
	w   *world
	rnd *rand.Rand

	menu      []string      // lines of a script. A and B stand for nodes, and TIME for a duration
	watched   float64       // the share of the kinds of moments that this run aims at
	eagerness float64       // about the chance that a fault follows the first moment of a watched kind
	overlap   int           // the most faults at a time
	longest   time.Duration // the limit of a fault's life

	moments map[string]*moment
	next    *strike // nil: no fault is about to be injected
	repairs []repair
}

// moment is a kind of event.
type moment struct {
	isWatched bool
	count     int // of the steps in which it has occurred
	last      time.Duration
}

// strike is the time and the likely victims of a fault. The nodes may be nil.
type strike struct {
	at          time.Duration
	moment      string
	node, other *node
}

// repair is the line that ends a fault.
type repair struct {
	at   time.Duration
	line string // "": the fault ends by itself
}

// repairLines has the faults that need a repair. Nodes that have exited are started anyway.
var repairLines = map[string]string{
	"split": "heal", "reset": "heal", "cut": "uncut A B", "mute": "unmute A B", "move": "move A", "pause": "",
	"store-down": "cure A", "slow-disk": "cure A", "slow-reads": "cure A", "lock-rows": "cure A", "gray": "cure A", "leak": "cure A",
}

// notice reports a moment, and the nodes that take part in it.
func (a *aimer) notice(kind string, at, other *node) {
	if a == nil {
		return
	}

	m := a.moments[kind]
	if m == nil {
		m = &moment{isWatched: a.rnd.Float64() < a.watched}
		a.moments[kind] = m
	}
	now := a.w.now().Truncate(step)
	if !m.isWatched || m.last == now {
		return
	}

	m.last = now
	m.count++
	if a.next == nil && a.rnd.Float64()*float64(m.count+3) < a.eagerness {
		delay := time.Duration(pick(a.rnd, 0, 0, 0, 1, 2, 4, 8, 16)) * step
		a.next = &strike{at: now + delay, moment: kind, node: at, other: other}
	}
}

func (a *aimer) noticeEnvelope(e *envelope.Envelope, from, to *node) {
	if a != nil && !slices.Contains(periodicKinds, e.Kind) && a.rnd.IntN(3) == 0 { // there are many kinds, which would drown the others
		a.notice(e.Kind.String(), from, to)
	}
}

func (a *aimer) noticeRaft(from *node, sent consensus.Send) {
	if a == nil || len(sent.Raft) == 0 {
		return
	}

	m := new(raftpb.Message)
	_ = proto.Unmarshal(sent.Raft, m) // checkRaftMessage reports the error
	if kind := m.GetType(); kind != raftpb.MsgHeartbeat && kind != raftpb.MsgHeartbeatResp {
		a.notice(kind.String(), from, a.w.nodeNamed(sent.To.Name))
	}
}

// noticeTable reports what a table is about to change for a node, such as "filling to copy".
func (a *aimer) noticeTable(n *node, next *shard.Table) {
	if a == nil {
		return
	}

	old := n.core.Router.Table()
	before, after := old.Roles(n.id), next.Roles(n.id)
	for p := range uint16(shard.Partitions) {
		if before[p] == after[p] {
			continue
		}
		var other *node
		for _, t := range []*shard.Table{old, next} {
			if owner, ok := t.OwnerOf(p); ok && owner != n.id {
				other = a.w.nodeNamed(owner.Name)
			}
		}
		a.notice(before[p].String()+" to "+after[p].String(), n, other)
	}

	if !slices.EqualFunc(old.Voters(), next.Voters(), func(x, y shard.Member) bool { return x.ID == y.ID }) {
		a.notice("new voters", n, nil)
	}
	if old.IsCutOff != next.IsCutOff {
		a.notice(fmt.Sprint("cut off ", next.IsCutOff), n, nil)
	}
}

// watchStore lets a store's reads take time, and reports its reads and writes as moments.
func (w *world) watchStore(s *storetest.Memory) {
	s.SetSlowReads(w.readTime)
	s.OnAccess = func(isWrite bool) {
		w.aimer.notice(map[bool]string{false: "read", true: "write"}[isWrite], w.scheduler.current, nil)
	}
}

// logUniform returns a duration for which each order of magnitude is as likely as any other.
func logUniform(r *rand.Rand, low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), r.Float64())).Round(time.Millisecond)
}

// aimFaults injects so many faults in bursts. After each burst it checks that the cluster makes progress.
func (w *world) aimFaults(menu []string, faults int) {
	r := rand.New(rand.NewPCG(w.rnd.Uint64(), 6))
	a := &aimer{w: w, rnd: r, menu: menu, watched: pick(r, 0.15, 0.4, 1), overlap: 2 + r.IntN(4), moments: map[string]*moment{},
		longest: pick(r, time.Second, time.Second, 3*time.Second, 3*time.Second, 8*time.Second)}
	a.eagerness = pick(r, 0.1, 0.2, 0.4) / a.watched

	for faults > 0 && !w.failed {
		size := min(2+r.IntN(7), faults)
		faults -= size
		a.burst(size)
		w.checkAfterBurst(r.IntN(2) == 0)
	}
}

// burst injects faults, and ends them. Nodes that have died last may still be down.
func (a *aimer) burst(size int) {
	w := a.w
	w.aimer = a
	a.next = nil
	w.run(time.Hour, func() bool {
		a.repairDue()
		if chance := map[bool]int{false: 400, true: 100}[len(a.repairs) == 0]; a.next == nil && a.rnd.IntN(chance) == 0 {
			a.next = &strike{moment: "chance"}
		}
		if s := a.next; s != nil && s.at <= w.now() {
			size -= a.strike(s)
			a.next = nil
		}
		return size == 0
	})
	w.aimer = nil

	a.repairs = slices.DeleteFunc(a.repairs, func(r repair) bool { return strings.HasPrefix(r.line, "start") })
	for _, r := range a.repairs {
		w.run(r.at-w.now(), nil)
	}
	a.repairs = nil
	w.do("mend")
}

// repairDue ends the faults whose time is over, and plans the start of the nodes that have exited.
func (a *aimer) repairDue() {
	w := a.w
	a.repairs = slices.DeleteFunc(a.repairs, func(r repair) bool {
		isDue := r.at <= w.now()
		if isDue && r.line != "" {
			w.do(r.line)
		}
		return isDue
	})

	for _, n := range w.slots {
		if !n.dead || w.now() < w.disks[n.slot].offUntil {
			continue
		}
		line := fmt.Sprint("start ", n.slot+1)
		if !slices.ContainsFunc(a.repairs, func(r repair) bool { return r.line == line }) {
			a.repairs = append(a.repairs, repair{at: w.now() + a.drawLife(), line: line})
		}
	}
}

func (a *aimer) drawLife() time.Duration {
	return logUniform(a.rnd, pick(a.rnd, 10*time.Millisecond, a.longest/4), a.longest)
}

// strike injects a fault, and returns 1. If too many overlap it may end one instead, because a repair can come at a bad moment too.
func (a *aimer) strike(s *strike) (injected int) {
	w, r := a.w, a.rnd
	if len(a.repairs) >= a.overlap {
		if r.IntN(3) == 0 {
			a.repairs[r.IntN(len(a.repairs))].at = 0
		}
		return 0
	}

	victim := a.choose(nil, s.node, s.node, s.other, s.other, w.leader(), nil)
	other := a.choose(victim, s.node, s.other, nil)
	life := a.drawLife()
	line := pick(r, a.menu...)
	kind, _, _ := strings.Cut(line, " ")
	switch kind {
	case "split", "reset":
		line += " " + a.drawSides(victim)
	case "pause":
		line = fmt.Sprint("pause A ", life)
	}

	fill := strings.NewReplacer("A", strconv.Itoa(victim.slot+1), "B", strconv.Itoa(other.slot+1),
		"TIME", logUniform(r, 50*time.Millisecond, a.longest).String())
	w.logf("at the moment %q:", s.moment)
	w.do(fill.Replace(line))
	if line, needsRepair := repairLines[kind]; needsRepair {
		a.repairs = append(a.repairs, repair{at: w.now() + life, line: fill.Replace(line)})
	}
	return 1
}

// choose returns one of the preferred nodes, or any other one for nil. It avoids dead nodes, and the one that is taken.
func (a *aimer) choose(taken *node, preferred ...*node) *node {
	n := pick(a.rnd, preferred...)
	for tries := 0; n == nil || (n.dead || n == taken) && tries < 4; tries++ {
		n = pick(a.rnd, a.w.slots...)
	}
	return a.w.slots[n.slot]
}

// drawSides returns a network partition that isolates the victim or its zone, or a random one.
func (a *aimer) drawSides(victim *node) string {
	w := a.w
	sides := make([]string, 2+a.rnd.IntN(4)/3)
	isolates := a.rnd.IntN(2) == 0
	for _, n := range w.slots {
		side := a.rnd.IntN(len(sides))
		if isWithVictim := n == victim || w.zones > 0 && w.zoneOf(n.slot) == w.zoneOf(victim.slot); isolates {
			side = map[bool]int{true: 1}[isWithVictim]
		}
		sides[side] += strconv.Itoa(n.slot + 1)
	}
	return strings.Join(sides, "|")
}
