package replica

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// copied returns a calm world in which node 0 owns the partition, and the node with its only copy.
func copied() (w *partWorld, owner, copy *partNode) {
	w = newPartWorld(2)
	w.calm = true
	w.steps()
	return w, w.nodes[0], w.nodes[w.latest().Copies[simPart].At(0)]
}

func (w *partWorld) steps() {
	for range 3000 {
		w.step()
	}
}

// pass delivers what one node has sent to another.
func (w *partWorld) pass(from, to *partNode) {
	l := [2]int{from.i, to.i}
	frames := w.links[l]
	w.links[l] = nil
	for _, f := range frames {
		to.receive(from.id, f.bytes)
	}
}

func (w *partWorld) send(n *partNode, ref uint64) {
	w.open[ref] = simKeys[0]
	n.command(simKeys[0], ref)
}

// Rule 1. The second command is a repeated one, which changes nothing.
func TestNothingLeavesBeforeTheCopyHasIt(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.send(owner, 1)
	if w.pass(owner, copy); len(w.acked) > 0 {
		t.Fatal("acknowledged before the confirmation came")
	}
	if w.pass(copy, owner); len(w.acked) != 1 {
		t.Fatal("not acknowledged")
	}
}

// Rule 2: the old owner has not heard of the new table. Its copy is now the copy of another node, or the owner.
func TestAFenceHoldsFromItsMoment(t *testing.T) {
	for _, promoted := range []bool{false, true} {
		w, owner, copy := copied()
		w.write(func(t *shard.Table) {
			if t.Owner[simPart] = uint16(1 + copy.i%2); promoted {
				t.Owner[simPart], t.Copies[simPart] = uint16(copy.i), shard.Holders{}
			}
		})
		copy.install(len(w.tables) - 1)
		w.send(owner, 1)
		w.pass(owner, copy)
		if w.pass(copy, owner); len(w.acked)+len(copy.held(simKeys[0])) > 0 {
			t.Errorf("promoted %v: the copy took a change of the old owner", promoted)
		}
	}
}

func TestAnOwnerThatWasReplacedSaysNothing(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.pass(owner, copy)
	w.write(func(t *shard.Table) { t.Owner[simPart], t.Copies[simPart] = uint16(copy.i), shard.Holders{1} })
	owner.install(len(w.tables) - 1)
	w.pass(copy, owner)
	e := owner.entities[simKeys[0]] // the worker has not released it yet
	e.o.Last(owner.pol, owner.id, &envelope.Envelope{Kind: envelope.Out, Ref: 1})
	if len(w.acked) > 0 {
		t.Error("the old owner acknowledged")
	}
}

// The copy waits for the state of an entity, which leaves memory before it is sent. The next entity of that key must reach the copy.
func TestAnEntityEndsWhileItsStateIsAwaited(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	clear(w.links)
	owner.ps.Linked(copy.id.Name)
	w.pass(owner, copy)
	w.pass(copy, owner)
	owner.entities[simKeys[0]].o.Drop(owner.pol, simKeys[0], false)
	clear(owner.entities)
	clear(w.open)
	w.send(owner, 2)
	if w.steps(); !slices.Equal(copy.held(simKeys[0]), []uint64{2}) {
		t.Errorf("the copy has %v", copy.held(simKeys[0]))
	}
}

func TestTheIdleTimeSurvivesAFillAndAPromotion(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	changed := w.now
	w.steps()
	w.crash(uint16(copy.i))
	w.steps()
	w.crash(0)
	w.steps()
	_, idle := w.nodes[w.latest().Owner[simPart]].ps.Take(simKeys[0], simPart)
	if want := w.now.Sub(changed); (idle - want).Abs() > want/10 {
		t.Errorf("idle for %v, want %v", idle, want)
	}
}

// Whatever another node sends, neither an owner nor a copy panics.
func FuzzReceive(f *testing.F) {
	f.Add(uint8(0), "", uint16(envelope.FlagWhole), uint64(1), state.Sections{"a": {1}}.Change().Append(nil))
	f.Add(uint8(1), syncCheck, uint16(0), uint64(1), []byte{0xa1, 'k', 1, 1})
	_, owner, copy := copied()
	f.Fuzz(func(_ *testing.T, kind uint8, event string, flags uint16, ref uint64, payload []byte) {
		e := envelope.Envelope{Kind: []envelope.Kind{envelope.Replicate, envelope.Sync, envelope.Confirm}[kind%3], Part: simPart, Key: simKeys[0], Term: 1,
			Conn: copy.ps.parts[simPart].copy.round, Event: event, Flags: flags, Ref: ref, Payload: payload}
		copy.ps.Receive(owner.id, &e)
		owner.ps.Receive(copy.id, &e)
		clear(owner.w.links)
	})
}

// A node that is no copy any more keeps its state while the owner has the only other one.
func TestASpareStateStaysUntilTheOwnerHasACopy(t *testing.T) {
	w, owner, spare := copied()
	w.send(owner, 1)
	w.steps()
	w.want = 0
	if w.steps(); w.latest().Copies[simPart].Len() > 0 || len(spare.held(simKeys[0])) == 0 {
		t.Fatalf("copies %v, spare state %v: want no copy, and the state", w.latest().CopiesOf(simPart), spare.held(simKeys[0]))
	}
	w.want = 1
	w.fill(w.nodes[1+spare.i%2])
	if w.steps(); len(spare.held(simKeys[0])) > 0 {
		t.Error("the spare state stays, although the owner has a copy")
	}
}

// fill writes a table that begins to fill a node, and returns its index.
func (w *partWorld) fill(n *partNode) int {
	w.write(func(t *shard.Table) { t.Filling[simPart], t.Since[simPart] = uint16(n.i+1), t.Term })
	return len(w.tables) - 1
}

// Rule 4: a filling is cancelled and begun again. The filling node is two tables behind, and deletes its state when it gets the first.
func TestAFillingWaitsForItsOwnTable(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.steps()
	slow := w.nodes[1+copy.i%2]
	slow.install(w.fill(slow))
	w.write(func(t *shard.Table) { t.Filling[simPart], t.Since[simPart] = 0, 0 })
	owner.install(w.fill(slow))
	w.feed(owner, slow)
	slow.install(slow.table + 1)
	w.want = 2
	if w.steps(); w.settled()+w.complete() != "" {
		t.Error(w.settled(), w.complete())
	}
}

// If the owner and its copy never come back, the filling node has the only state.
func TestAFillingNodeKeepsItsStateWithoutAnOwner(t *testing.T) {
	w, filling := withFillingNode()
	w.write(func(t *shard.Table) {
		t.Owner[simPart], t.Copies[simPart], t.Filling[simPart] = shard.None, shard.Holders{}, 0
	})
	if filling.install(filling.table + 1); len(filling.held(simKeys[0])) == 0 {
		t.Error("the state is deleted")
	}
}

// feed lets an owner and one other node talk, while no table changes.
func (w *partWorld) feed(owner, n *partNode) {
	for range 20 {
		w.pass(owner, n)
		w.pass(n, owner)
		for owner.ps.Feed(); len(owner.tasks) > 0; owner.tasks = owner.tasks[1:] {
			owner.tasks[0]()
		}
	}
}

// The other side of a split has made this filling node a copy, and then the owner has died.
func TestANodeThatChangesSidesOwnsWithItsOwnState(t *testing.T) {
	_, filling := withFillingNode()
	filling.ps.opt.Aside = func(string, state.Sections, bool) { t.Error("the only state is put aside") }
	healed := &shard.Table{Term: 99, Hash: 99, Nodes: []shard.NodeID{filling.ps.opt.Self}}
	if filling.ps.Install(healed); len(filling.ps.Keys(simPart)) == 0 {
		t.Error("the partition is empty")
	}
}

// Rule 6: the owner on the side that goes on has lost power just before the sides met. The other side's state is the only one.
func TestTheSmallerSideKeepsItsStateUntilTheOwnerAnswers(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.steps()
	copy.ps.opt.Aside = func(string, state.Sections, bool) {}
	dead := shard.NodeID{Name: "dead"}
	copy.ps.Install(&shard.Table{Term: 99, Hash: 99, Nodes: []shard.NodeID{dead, copy.id}})
	if spares, _ := copy.ps.Spares(); !spares.Has(simPart) {
		t.Error("the state is deleted")
	}
	copy.ps.Receive(dead, &envelope.Envelope{Kind: envelope.Sync, Event: syncDrop, Part: simPart})
	if len(copy.ps.Keys(simPart)) > 0 {
		t.Error("the state stays although the owner has answered")
	}
}

func TestALostAnswerToACheckEndsTheRoundOfABusyPartition(t *testing.T) {
	now := time.Now()
	ps := NewPartitions(PartitionsOptions{Now: func() time.Time { return now }, Send: func(envelope.NodeID, *envelope.Envelope) error { return nil }})
	p, f := &ps.parts[0], &follower{}
	p.begin(1)
	p.owner.followers = []*follower{f}
	ps.ask(p, 0, f)
	for range 4 {
		ps.tell(p, 0, f, &envelope.Envelope{})
		ps.confirm(p, 0, f, f.sent)
		now = now.Add(answerIn / 2)
		ps.Tick(now)
	}
	if f.round == 1 {
		t.Error("the owner does not ask again")
	}
}

// withFillingNode returns a world whose filling node has received one entity.
func withFillingNode() (*partWorld, *partNode) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.steps()
	filling := w.nodes[1+copy.i%2]
	filling.install(w.fill(filling))
	owner.install(filling.table)
	w.feed(owner, filling)
	return w, filling
}
