package replica

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

// copied returns a fault-free world in which node 0 owns the partition, and the node with its only copy.
func copied() (w *partWorld, owner, copy *partNode) {
	w = newPartWorld(2)
	w.calm = true
	w.steps()
	return w, w.nodes[0], w.nodes[w.seats.copies[0]]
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

// Rule 1. The second command is a retry, which changes nothing.
func TestOutput_WaitsForReplication(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.send(owner, 1)
	w.pass(owner, copy)

	if len(w.acked) > 0 {
		t.Fatal("the command was acknowledged before the copy confirmed it")
	}

	w.pass(copy, owner)
	if len(w.acked) != 1 {
		t.Fatal("the command was not acknowledged after the copy confirmed it")
	}
}

// Rule 2: the old owner has not received the new table. Its copy is now the copy of another node, or the owner.
func TestFence_AppliesImmediately(t *testing.T) {
	for _, promoted := range []bool{false, true} {
		w, owner, copy := copied()
		w.write(func(s *seats) {
			s.owner = 1 + copy.i%2
			if promoted {
				s.owner = copy.i
				s.copies = nil
			}
		})
		copy.install(len(w.tables) - 1)
		w.send(owner, 1)
		w.pass(owner, copy)
		w.pass(copy, owner)
		if len(w.acked)+len(copy.held(simKeys[0])) > 0 {
			t.Errorf("promoted %v: the copy accepted a change from the old owner", promoted)
		}
	}
}

func TestOwner_SilentOnceReplaced(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.pass(owner, copy)
	w.write(func(s *seats) {
		s.owner = copy.i
		s.copies = []int{0}
	})
	owner.install(len(w.tables) - 1)
	w.pass(copy, owner)
	e := owner.entities[simKeys[0]] // the worker has not released it yet
	e.o.SendAfterCommit(owner.pol, owner.id, &envelope.Envelope{Kind: envelope.Out, Ref: 1})

	if len(w.acked) > 0 {
		t.Error("the old owner acknowledged a command after it was replaced")
	}
}

// The copy waits for the state of an entity, which is evicted before it is sent. The next entity of that key must reach the copy.
func TestEntity_EvictedWhileStateIsAwaited(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	clear(w.links)
	owner.ps.LinkOpened(copy.id.Name)
	w.pass(owner, copy)
	w.pass(copy, owner)
	owner.entities[simKeys[0]].o.Drop(owner.pol, simKeys[0], false, 0)
	clear(owner.entities)
	clear(w.open)
	w.send(owner, 2)
	w.steps()

	if !slices.Equal(copy.held(simKeys[0]), []uint64{2}) {
		t.Errorf("commands on the copy = %v, want [2]", copy.held(simKeys[0]))
	}
}

func TestIdleTime_SurvivesCatchUpAndPromotion(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	changed := w.now
	w.steps()
	w.crash(copy.i)
	w.steps()
	w.crash(0)
	w.steps()

	_, idle := w.nodes[w.seats.owner].ps.Take(simKeys[0], simPart)
	if want := w.now.Sub(changed); (idle - want).Abs() > want/10 {
		t.Errorf("idle time = %v, want %v", idle, want)
	}
}

// fill writes a table in which a node starts to catch up, and returns the table's index.
func (w *partWorld) fill(n *partNode) int {
	w.write(func(s *seats) { s.filling = n.i })
	return len(w.tables) - 1
}

// Rule 4: a catch-up is cancelled and restarted. The new copy is two tables behind, and deletes its state when it gets the first.
func TestCatchUp_WaitsForOwnTable(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.steps()
	slow := w.nodes[1+copy.i%2]
	slow.install(w.fill(slow))
	w.write(func(s *seats) { s.filling = none })
	owner.install(w.fill(slow))
	w.feed(owner, slow)
	slow.install(slow.table + 1)
	w.want = 2
	w.steps()

	if w.settled()+w.complete() != "" {
		t.Error(w.settled(), w.complete())
	}
}

// catchingUp returns a world with one entity, in which the node next is about to catch up.
func catchingUp() (w *partWorld, owner, next *partNode) {
	w, owner, copy := copied()
	w.send(owner, 1)
	w.steps()
	next = w.nodes[1+copy.i%2]
	table := w.fill(next)
	next.install(table)
	owner.install(table)
	return w, owner, next
}

// Rule 4: the owner has reported a node, and is cut off for a moment. The majority may have named that node as a copy meanwhile.
func TestCatchUp_ReportOutlastsCutOff(t *testing.T) {
	w, owner, next := catchingUp()
	copy := w.nodes[w.seats.copies[0]]
	w.feed(owner, next)
	agreed := owner.ps.Table()
	owner.ps.Install(agreed.CutOff([]shard.NodeID{owner.id}))
	owner.ps.Install(agreed)

	copy.install(len(w.tables) - 1)
	w.send(owner, 2)
	w.feed(owner, copy)
	if _, isOpen := w.open[2]; !isOpen {
		t.Error("the command was acknowledged without the reported node")
	}
	w.feed(owner, next)
	if _, isOpen := w.open[2]; isOpen {
		t.Error("the command was not acknowledged after both nodes had it")
	}
}

func TestCatchUp_FreesItsQueues(t *testing.T) {
	w, owner, next := catchingUp()
	w.steps()

	if _, hasState := next.ps.Peek(simKeys[0]); !hasState {
		t.Fatal("the new copy has not caught up")
	}
	for _, f := range owner.ps.partitions[simPart].owner.followers {
		if f.missing != nil || f.unrequested != nil {
			t.Errorf("the queues for node %s are still allocated after its catch-up", f.node.Name)
		}
	}
}

func TestCatchUp_YieldsToUrgentWork(t *testing.T) {
	w, owner, next := catchingUp()

	for _, isBusy := range []bool{true, false} {
		owner.ps.opt.IsBusy = func() bool { return isBusy }
		w.now = w.now.Add(SnapshotInterval)
		w.feed(owner, next)
		if _, hasState := next.ps.Peek(simKeys[0]); hasState == isBusy {
			t.Errorf("owner busy %v: new copy has the state = %v, want the opposite", isBusy, hasState)
		}
	}
}

func TestCatchUp_WaitsUnderMemoryPressure(t *testing.T) {
	w, owner, next := catchingUp()

	owner.ps.opt.Memory = budget.New(0)
	for _, percent := range []uint64{90, 70} {
		owner.ps.opt.Memory.SetPeerUsage(next.id.Name, budget.Usage{Limit: 100, Used: percent})
		w.now = w.now.Add(SnapshotInterval)
		w.feed(owner, next)
		if _, hasState := next.ps.Peek(simKeys[0]); hasState != (percent == 70) {
			t.Errorf("memory usage %d %%: new copy has the state = %v, want %v", percent, hasState, !hasState)
		}
	}
	if weight, _ := owner.ps.fillingCost(&follower{node: next.id}); weight != slowFillingWeight {
		t.Errorf("fillingCost weight = %d, want %v", weight, slowFillingWeight)
	}
}

// feed exchanges messages between an owner and one other node, without changing the table.
func (w *partWorld) feed(owner, n *partNode) {
	for range 20 {
		w.pass(owner, n)
		w.pass(n, owner)
		for owner.ps.SendSnapshots(); len(owner.tasks) > 0; owner.tasks = owner.tasks[1:] {
			owner.tasks[0]()
		}
	}
}

func TestBusyPartition_LostCheckReplyEndsRound(t *testing.T) {
	w, owner, copy := copied()
	w.send(owner, 1)
	clear(w.links)
	owner.ps.LinkOpened(copy.id.Name)
	w.pass(owner, copy)
	clear(w.links)

	for ref := range uint64(6) {
		w.open[2+ref] = simKeys[1]
		owner.command(simKeys[1], 2+ref)
		w.now = w.now.Add(AnswerTimeout / 2)
		owner.ps.Tick(w.now)
		w.feed(owner, copy)
	}

	if len(w.open) > 0 {
		t.Errorf("unacknowledged commands = %d, want 0", len(w.open))
	}
}

func TestBusyPartition_LostListingEndsRound(t *testing.T) {
	w, owner, copy := copied()
	f := owner.ps.partitions[simPart].owner.followers[0]
	f.page = pageSent
	f.sentBeforePage = f.sent
	f.waitingSince = w.now

	for ref := range uint64(3) {
		w.send(owner, 1+ref)
		w.now = w.now.Add(AnswerTimeout / 2)
		w.feed(owner, copy)
		owner.ps.Tick(w.now)
	}

	if f.page == pageSent {
		t.Error("the owner's wait for the reply to its listing did not time out")
	}
}

// A lost listing takes one timeout until the probe, and one after it. The second must be no longer than the first.
func TestListing_LossDoublesBackoffOnce(t *testing.T) {
	w, owner, copy := copied()
	p := owner.ps.lockPartition(simPart) // that ends its idleness
	f := p.owner.followers[0]
	f.phase = streamCatchingUp
	f.page = pageSent
	f.sentBeforePage = f.sent
	f.waitingSince = w.now
	p.mu.Unlock()

	w.stall(owner, AnswerTimeout)
	w.pass(owner, copy)
	w.pass(copy, owner)
	w.stall(owner, AnswerTimeout)
	if restarts := owner.ps.StreamRestarts(); restarts != 1 || f.retries != 1 {
		t.Errorf("after two timeouts: %d restarts of the stream and %d doublings, want 1 and 1", restarts, f.retries)
	}
}

// stall advances time for an owner, while no message arrives anywhere.
func (w *partWorld) stall(owner *partNode, d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(100 * time.Millisecond)
		owner.ps.Tick(w.now)
	}
}

func TestStream_SurvivesBusyFollower(t *testing.T) {
	for _, isChecking := range []bool{false, true} {
		w, owner, copy := copied()
		w.send(owner, 1)
		if isChecking {
			owner.ps.LinkOpened(copy.id.Name)
		}

		before := owner.ps.StreamRestarts()
		for range 2 {
			w.stall(owner, 10*time.Second)
			w.pass(owner, copy)
			w.stall(owner, 10*time.Second)
			w.pass(copy, owner)
		}
		if restarts := owner.ps.StreamRestarts() - before; restarts > 0 || len(w.open) > 0 {
			t.Errorf("checking %v: %d restarts and %d open commands, want none", isChecking, restarts, len(w.open))
		}
	}
}

func TestStream_CountsRestarts(t *testing.T) {
	w, owner, copy := copied()
	if got := owner.ps.StreamRestarts(); got != 0 {
		t.Errorf("StreamRestarts with the first stream = %d, want 0", got)
	}

	w.send(owner, 1)
	owner.ps.LinkOpened(copy.id.Name)
	if got := owner.ps.StreamRestarts(); got != 1 {
		t.Errorf("StreamRestarts after an update was lost with its link = %d, want 1", got)
	}
}

// Each bit of the pattern drops what one side has sent in one exchange: updates, probes, checks, or the replies to them.
func TestStream_RecoversFromAnyLoss(t *testing.T) {
	w, owner, copy := copied()
	for pattern := range uint64(1 << 8) {
		w.send(owner, 1+pattern)
		for bit := range 16 {
			if pattern&(1<<bit) != 0 {
				clear(w.links)
			}
			if bit%2 == 0 {
				w.pass(owner, copy)
				continue
			}
			w.pass(copy, owner)
			w.now = w.now.Add(AnswerTimeout << maxRetries)
			owner.ps.Tick(w.now)
		}

		w.feed(owner, copy)
		if !slices.Contains(copy.held(simKeys[0]), 1+pattern) || len(w.open) > 0 {
			t.Fatalf("losses %08b: the command is not replicated and acknowledged", pattern)
		}
	}
}

// Whatever another node sends, neither an owner nor a copy panics.
func FuzzReceive(base *testing.F) {
	f := tier.NewFuzzer(base)
	_, owner, copy := copied()
	round := copy.ps.partitions[simPart].copy.stream
	f.Add(uint8(0), (&update{stream: round, number: 2, action: whole, body: state.Sections{"a": {1}}.Change().Append(nil)}).appendEncoded(nil))
	f.Add(uint8(1), envelope.Marshal(&syncMessage{Round: round, Check: &versionCheck{Term: 1, Entries: []byte{0xa1, 'k', 1, 1}}}))
	f.Add(uint8(2), (&confirmation{stream: round, number: 1}).appendEncoded(nil))

	f.Fuzz(func(_ *testing.T, kind uint8, payload []byte) {
		kinds := []envelope.Kind{envelope.Replicate, envelope.Sync, envelope.Confirm}
		e := envelope.Envelope{Kind: kinds[kind%3], Partition: simPart, Key: simKeys[0], Payload: payload}
		copy.ps.Receive(owner.id, &e)
		owner.ps.Receive(copy.id, &e)
		clear(owner.w.links)
	})
}

// The copy has lost an alarm with its link. Until it has them all again, it must not take over without a scan of the store.
func TestAlarms_AreResentAfterALoss(t *testing.T) {
	w, owner, copy := copied()
	own, other := &owner.ps.partitions[simPart], &copy.ps.partitions[simPart]
	own.isRestored = true
	own.setAlarm(simKeys[0], NewAlarm(w.now, false))
	w.feed(owner, copy)
	own.setAlarm(simKeys[1], NewAlarm(w.now, false))
	clear(w.links)

	owner.ps.LinkOpened(copy.id.Name)
	w.pass(owner, copy)
	if other.isRestored {
		t.Error("isRestored = true while alarms are missing, want false")
	}

	w.feed(owner, copy)
	if got := copy.ps.CountAlarms(); got != 2 || !other.isRestored {
		t.Errorf("CountAlarms, isRestored = %d, %v; want 2, true", got, other.isRestored)
	}
}

// A new owner may inherit a record without state. No entity is built from it, so none would ever evict it.
func TestUnreserve_EvictsEmptyRecord(t *testing.T) {
	w, owner, _ := copied()
	all := func(string) bool { return true }
	p := owner.ps.lockPartition(simPart)
	p.addRecord(simKeys[0]).base = nowhere
	p.mu.Unlock()

	for _, key := range owner.ps.Keys(simPart, all) { // as Workers.Activate does
		if s, _ := owner.ps.Take(key, simPart); s == nil {
			owner.ps.Unreserve(key, simPart)
		}
	}
	owner.ps.Tick(w.now)
	if len(p.records) > 0 {
		t.Errorf("records = %v, want none", p.records)
	}
}
