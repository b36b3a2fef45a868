package room

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/shard"
	"gamed/internal/testkit/entitytest"
	"gamed/internal/testkit/tier"
)

const (
	simPlayers = 1_000_000
	simNodes   = 100
)

// simNode is a node with the real gate and counters. It learns of a new table later than the room does.
type simNode struct {
	gate  *tally.Gate
	set   *tally.Set
	table *shard.Table
}

// tallyWorld is a real room, and simulated nodes and links around it. Player n is in partition n mod 1,021.
type tallyWorld struct {
	*rig
	random   *rand.Rand
	nodes    map[envelope.NodeID]*simNode
	accepted []int64 // by player: what it added; the copies have it, so it outlives a crash
	want     int64
	refused  int
	toHome   int // messages that the room got
}

// TestSimTallyOfAMillion counts the answers of a million players on 100 nodes. Nodes crash while players answer and while the room
// collects. Sums are lost, delayed and doubled. The result must contain exactly the accepted answers, and the room's work must depend on
// the number of nodes only.
func TestSimTallyOfAMillion(t *testing.T) {
	for seed := range tier.Seeds(t, 3, tier.SoakTime()) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				w := newTallyWorld(r, seed)
				r.ok("ann", "join", nil)
				for player := range simPlayers {
					if player%50 != 0 { // the others answer around the close
						w.answer(player)
					}
					if player%250_000 == 100_000 {
						w.crash()
					}
				}

				got := w.collect()
				w.crash() // a new owner must not open the round again
				for player := range simPlayers {
					w.answer(player)
				}

				t.Logf("%d crashes, %d answers too late, %d messages to the room", simNodes-len(w.nodes), w.refused, w.toHome)
				if got != w.want || w.refused == 0 || w.toHome > 30*simNodes {
					t.Errorf("sum = %d, want %d, with some late answers rejected and at most 30 messages per node", got, w.want)
				}
			})
		})
	}
}

func newTallyWorld(r *rig, seed uint64) *tallyWorld {
	w := &tallyWorld{rig: r, random: rand.New(rand.NewPCG(seed, 0)), nodes: map[envelope.NodeID]*simNode{},
		accepted: make([]int64, simPlayers)}
	ids := []envelope.NodeID{here, copyNode, far}
	for len(ids) < simNodes {
		ids = append(ids, envelope.NodeID{Name: fmt.Sprint("n", len(ids)), Boot: 1})
	}

	t := entitytest.NewTable(1, ids...)
	for p := range uint16(shard.Partitions) {
		if p != shard.PartitionOf(key) {
			t.Owner[p] = p % simNodes
		}
	}

	r.SetTable(t)
	for _, id := range ids {
		gate := tally.NewGate()
		w.nodes[id] = &simNode{gate: gate, set: tally.NewSet(gate), table: t}
	}
	return w
}

// answer lets a player answer, unless it has. Each adds another number, so a lost answer and a doubled one do not cancel out.
func (w *tallyWorld) answer(player int) {
	if w.accepted[player] != 0 {
		return
	}

	part := uint16(player % shard.Partitions)
	value := 1 + w.random.Int64N(1<<30)
	id, _ := w.Table().OwnerOf(part)
	n := w.install(id)
	n.set.Begin()

	if !n.set.Add(time.Now(), tally.Origin{Partition: part, Term: n.table.PartitionTerm[part]}, topic, "r", 0, value) {
		w.refused++
		return
	}

	w.accepted[player] = value
	w.want += value
}

// crash removes a node with its counters, and gives its partitions to others.
func (w *tallyWorld) crash() {
	old := w.Table()
	dead := 3 + w.random.IntN(len(old.Nodes)-3)
	delete(w.nodes, old.Nodes[dead])

	t := entitytest.NewTable(old.Term+1, slices.Delete(slices.Clone(old.Nodes), dead, dead+1)...)
	for p, owner := range old.Owner {
		t.Owner[p] = owner
		t.PartitionTerm[p] = old.PartitionTerm[p]
		switch {
		case int(owner) == dead:
			t.Owner[p] = uint16(w.random.IntN(len(t.Nodes)))
			t.PartitionTerm[p] = t.Term
		case int(owner) > dead:
			t.Owner[p]--
		}
	}
	w.SetTable(t)
	w.home(func(worker *shard.Worker, room *Entity) { room.OnTableChanged(worker, t.Has) })
}

// install gives a node the newest table. It builds the players of its new partitions from their copies.
func (w *tallyWorld) install(id envelope.NodeID) *simNode {
	n := w.nodes[id]
	for p := 0; p < shard.Partitions && n.table != w.Table(); p++ {
		if owner, _ := w.Table().OwnerOf(uint16(p)); owner != id || w.Table().PartitionTerm[p] <= n.table.Term {
			continue
		}
		for player := p; player < simPlayers; player += shard.Partitions {
			n.set.Restore(time.Now(), topic, "r", tally.Contribution{Slots: w.accepted[player : player+1]})
		}
	}

	n.table = w.Table()
	return n
}

// collect simulates the network until the room has the sum. The faults stop after some rounds of messages.
func (w *tallyWorld) collect() int64 {
	w.ref++
	w.Post(call("ann", w.ref, "collect", nil))
	var replies []envelope.Envelope
	for troubled, end := 6, time.Now().Add(5*time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		batch := w.Drain()
		if slices.ContainsFunc(batch, func(s sent) bool { return s.Kind == envelope.Push && s.Offset > 0 }) {
			w.PutBack(batch)
			return w.summed()
		}

		for _, s := range batch {
			if troubled > 0 && w.random.IntN(len(batch)) == 0 {
				w.crash()
			}
			w.answer(w.random.IntN(simPlayers/50) * 50)
			replies = append(replies, w.handle(s, troubled > 0)...)
		}

		if len(batch) > 0 {
			troubled--
		}

		w.random.Shuffle(len(replies), func(i, j int) { replies[i], replies[j] = replies[j], replies[i] })
		replies = slices.DeleteFunc(replies, func(e envelope.Envelope) bool {
			fate := w.random.IntN(100)
			if fate > 0 || troubled <= 0 {
				w.toHome++
				w.Post(e)
			}
			return fate < 90 // the others are delivered again
		})
	}

	w.t.Fatal("no sum after five minutes")
	return 0
}

// handle returns a node's replies to a message from the room.
func (w *tallyWorld) handle(s sent, mayLag bool) []envelope.Envelope {
	n := w.nodes[s.To]
	if n == nil || !slices.Contains([]envelope.Kind{envelope.ClockProbe, envelope.Reopen, envelope.Collect}, s.Kind) {
		return nil
	}
	if !mayLag || w.random.IntN(100) > 0 {
		w.install(s.To)
	}
	if s.Kind == envelope.ClockProbe {
		return []envelope.Envelope{nothingLeft(s)}
	}

	if s.Kind == envelope.Reopen {
		m := envelopetest.As[tally.Reopen](&s.Envelope)
		n.gate.Begin(time.Now(), topic, m.Round, m.Number)
		return nil
	}

	a := collectOf(s).Attempt
	if !n.gate.Close(time.Now(), topic, a.Round, a.Number, n.table.Term, nil) {
		return nil
	}

	var have shard.PartitionSet
	for p := range uint16(shard.Partitions) {
		if owner, _ := n.table.OwnerOf(p); owner == s.To {
			have.Add(p)
		}
	}

	sum := n.set.Sum(time.Now(), topic, a.Round)
	return []envelope.Envelope{*envelope.Pack(key, &tally.Tallied{Attempt: a, OwnerTerm: n.table.Term, Covers: have, Sum: sum})}
}
