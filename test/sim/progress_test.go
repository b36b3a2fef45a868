package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/test/sim/swarm"
)

// lastingFault is a fault of three nodes, and the longest time for which it may delay a call.
type lastingFault struct {
	name   string
	kind   string // the seed picks one if it is empty
	before string // done before the players come
	inject string // lines for world.do, separated by semicolons. V is the victim, and A and B are the other nodes
	delay  time.Duration

	stopsStore bool // durable changes and entities that are not in memory may wait
}

var lastingFaults = []lastingFault{
	{name: "database down", kind: "database", inject: "store-down V", delay: time.Second, stopsStore: true},
	{name: "all disks down", kind: "files", inject: "store-down V;store-down A;store-down B", delay: time.Second, stopsStore: true},
	{name: "crash", inject: "kill V", delay: time.Second},
	{name: "power loss", inject: "kill V dark", delay: 5 * time.Second},
	{name: "pause", inject: "pause V 16s", delay: 5 * time.Second},
	{name: "cut off", inject: "split V|A,B", delay: 5 * time.Second},
	{name: "dead link", inject: "cut V A", delay: 5 * time.Second},
	{name: "slow node", inject: "gray V starved", delay: 5 * time.Second},
	{name: "drain", inject: "drain V", delay: time.Second},
	{name: "join", inject: "add", delay: time.Second},
	{name: "return", kind: "files", before: "kill V", inject: "start V", delay: time.Second},
}

// longestVerb is how long the effects of a verb may take in a healthy cluster: its timers, ticks or round, and a repair.
const longestVerb = 3 * time.Second

// A fault delays only what depends on it, and no longer than the promised failover. The other scenarios repair all faults before they check
// anything, so they cannot tell whether a game has stood still meanwhile.
func TestSimFault_DelaysOnlyDependents(t *testing.T) {
	for _, fault := range lastingFaults {
		t.Run(fault.name, func(t *testing.T) { seeds(t, 1, 20, fault.play) })
	}
}

// A node learns that its store is down from the first write that fails, and then stops waiting for it. So each verb gets a turn to be the
// first.
func TestSimFault_EachVerbMeetsStoreOutage(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.idleTimeout = 10 * time.Minute
		m := w.newDrill("database").seatMatch(byName, w.slots...)
		for _, verb := range swarm.Verbs {
			if verb.Name == "Watch" || slices.Contains(verbsThatNeedStore, verb.Name) {
				continue
			}
			w.run(2*time.Second+w.randomDuration(time.Second), nil)
			w.database.SetDown(true)
			m.callVerb(m.members[0], verb)
			m.runScript(func() {
				m.sleep(time.Second + step)
				w.checkCallAges(time.Second)
				m.awaitEffects(longestVerb)
			})
			w.database.SetDown(false)
		}
	})
}

var verbsThatNeedStore = []string{"Durable", "Ask a stranger", "Find"}

func (f lastingFault) play(w *world) {
	if f.kind == "" {
		f.kind = pick(w.rnd, kinds...)
	}
	w.idleTimeout = 10 * time.Minute
	drill := w.newDrill(f.kind)
	victim := pick(w.rnd, w.slots...)
	others := w.nodesExcept(victim)
	numbers := strings.NewReplacer("V", victim.id.Name[1:], "A", others[0].id.Name[1:], "B", others[1].id.Name[1:])
	w.addSilentSockets()
	w.run(3*time.Second, nil)
	if f.before != "" {
		w.do(numbers.Replace(f.before))
		w.run(3*time.Second, nil)
	}

	excluded := []string{"Watch"} // its monitors fire only when a session ends
	if f.stopsStore {
		excluded = append(excluded, verbsThatNeedStore...)
	}
	drill.verbs = slices.DeleteFunc(slices.Clone(swarm.Verbs), func(v swarm.Verb) bool { return slices.Contains(excluded, v.Name) })
	for range 3 {
		drill.seatMatch(byName, others...)
	}

	end := w.now() + f.delay + 3*time.Second
	for _, m := range drill.matches {
		w.startScript(func(s *script) {
			m.script = s
			for w.now() < end && !s.isStopped {
				m.callEachVerb()
				m.awaitEffects(f.delay + longestVerb)
			}
		})
	}
	w.run(time.Duration(w.rnd.Int64N(int64(500*time.Millisecond))), nil)
	for line := range strings.SplitSeq(numbers.Replace(f.inject), ";") {
		w.do(line)
	}
	for _, m := range drill.matches { // each verb also begins before any node has noticed the fault
		for _, verb := range m.verbs {
			m.callVerb(pick(m.rnd, m.members...), verb)
		}
	}
	w.run(time.Minute, func() bool {
		w.checkCallAges(f.delay)
		return w.runningScripts == 0
	})
}

// seatMatch opens a room that has one member on each of the gateways.
func (t *tournament) seatMatch(how opening, gateways ...*node) *match {
	m := &match{tournament: t, rnd: rand.New(rand.NewPCG(t.w.rnd.Uint64(), 5)), number: len(t.matches), opening: how}
	t.matches = append(t.matches, m)
	m.visitor = &phone{name: fmt.Sprint(swarm.VisitorPrefix, m.number)} // it never connects
	for seat, gateway := range gateways {
		owner := t.w.slots[(gateway.slot+1)%len(t.w.slots)] // so that the player's own pushes cross a link too
		if owner.dead {
			owner = gateway
		}
		m.addMember(t.w.nameOwnedBy(playerName(m.number, seat), owner), step).connect(gateway)
	}
	m.runScript(func() { m.open() })
	return m
}

func (m *match) runScript(run func()) {
	m.w.startScript(func(s *script) {
		m.script = s
		run()
	})
	m.w.finishScripts()
}

func (m *match) callEachVerb() {
	for _, i := range m.rnd.Perm(len(m.verbs)) {
		m.callVerb(pick(m.rnd, m.members...), m.verbs[i])
		m.awaitReplies()
	}
}

// awaitEffects fails the run unless the effects of all acknowledged calls arrive within the limit.
func (m *match) awaitEffects(limit time.Duration) {
	for deadline := m.w.now() + limit; !m.isStopped; m.sleep(250 * time.Millisecond) {
		isLate := m.w.now() > deadline
		missing := m.missingEffects()
		if len(missing) == 0 {
			return
		}
		if isLate {
			m.w.fail("progress: after %v, %s", limit, strings.Join(missing, "; "))
		}
	}
}

func (w *world) checkCallAges(limit time.Duration) {
	for _, p := range w.phones {
		if len(p.open) > 0 && w.now()-p.open[0].made > limit {
			w.fail("progress: %s has waited over %v for the reply to %.90q", p.name, limit, p.open[0].frame)
		}
	}
}
