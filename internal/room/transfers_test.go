package room

import (
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/base/budget"
	"gamed/internal/base/pending"
	"gamed/internal/entity"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
)

// pacedRelay plays the relay of a room with a large view.
type pacedRelay struct {
	*rig
	behind   []string
	mirrors  map[string]*delta.Mirror
	bytes    map[string]int
	receipts int
	closed   []uint64 // connections
}

func newPacedRelay(r *rig) *pacedRelay {
	return &pacedRelay{rig: r, mirrors: map[string]*delta.Mirror{}, bytes: map[string]int{}}
}

func runLargeWorld(t *testing.T, test func(t *testing.T, p *pacedRelay)) {
	run(t, func(t *testing.T, r *rig) {
		r.games["club"].Room = forRuntime(worldOf(10_000, false))
		r.deps.Memory = budget.New(1 << 30)
		test(t, newPacedRelay(r))
	})
}

func (p *pacedRelay) call(player, event string) {
	if p.mirrors[player] == nil {
		p.mirrors[player] = &delta.Mirror{}
	}
	all, _ := p.ok(player, event, nil)
	p.handle(all)
}

func (p *pacedRelay) handle(all []sent) {
	for _, s := range all {
		switch s.Kind {
		case envelope.Push:
			push, _ := wire.ParsePush(s.Payload[wire.LengthSize:])
			for name := range strings.FieldsSeq(s.Receivers()) {
				p.bytes[name] += len(s.Payload)
				if _, err := p.mirrors[name].Take(push.Payload); err != nil {
					p.t.Fatalf("%s: %v", name, err)
				}
			}
		case envelope.AskReceipt:
			p.receipts++
			p.Post(*envelope.Pack(key, &stream.Receipt{Node: far, Asked: s.Ref, Received: stream.Ranges{{Last: s.Ref}}, Behind: p.behind}))
		case envelope.Out:
			p.closed = append(p.closed, s.Conn)
		default:
		}
	}
}

func (p *pacedRelay) runFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		p.handle(p.Drain())
	}
}

// tickOf returns the tick in a member's view, or -1 if the member has none.
func (p *pacedRelay) tickOf(player string) int64 {
	if !p.mirrors[player].HasView() {
		return -1
	}
	view := game.Payload(p.mirrors[player].View()).Fields()
	return view.Int("tick")
}

func TestTransfer_SlowMemberDelaysNoOther(t *testing.T) {
	runLargeWorld(t, func(t *testing.T, p *pacedRelay) {
		p.behind = []string{"ann"}
		p.call("ann", "join")
		p.call("bob", "join")
		p.home(func(_ *shard.Worker, r *Entity) {
			if r.members.byName["ann"].view != r.members.byName["bob"].view {
				t.Error("the members do not share the view")
			}
		})

		p.runFor(time.Second)
		p.call("bob", "step")
		if p.tickOf("bob") != 1 || p.bytes["ann"] > 2*transferStepBytes.Value() {
			t.Fatalf("bob has tick %d and ann %d bytes, want 1 and one step", p.tickOf("bob"), p.bytes["ann"])
		}

		p.runFor(5 * time.Second)
		p.receipts = 0
		p.runFor(10 * time.Second)
		if p.receipts > 11 {
			t.Errorf("the room has asked for %d receipts in 10 s, want one a second", p.receipts)
		}
		p.home(func(w *shard.Worker, r *Entity) {
			r.ReportPending(w.Now(), func(work pending.Work) { t.Errorf("a slow client causes pending work: %+v", work) })
		})

		p.behind = nil
		p.runFor(2 * time.Second)
		if got := p.tickOf("ann"); got != 1 {
			t.Errorf("ann has tick %d after catching up, want 1", got)
		}
	})
}

func TestTransfer_KeepsItsPaceWithoutBacklog(t *testing.T) {
	runLargeWorld(t, func(t *testing.T, p *pacedRelay) {
		p.call("ann", "join")
		p.runFor(4*transferStepInterval - time.Millisecond)
		if got := p.bytes["ann"]; got < 3*transferStepBytes.Value() || got > 4*transferStepBytes.Value()*3/2 || p.tickOf("ann") >= 0 {
			t.Errorf("%d bytes were sent in four intervals, want about four steps", got)
		}
	})
}

func TestTransfer_IsChargedToItsMember(t *testing.T) {
	runLargeWorld(t, func(t *testing.T, p *pacedRelay) {
		p.behind = []string{"ann"}
		p.call("ann", "join")
		p.home(func(w *shard.Worker, r *Entity) {
			var census budget.Census
			r.countTransfers(&census)
			if charged := p.deps.Memory.SetCensus(&census).InRooms; len(charged) != 1 || charged[0].Bytes < 400_000 {
				t.Errorf("charged memory = %v, want the view and its pushes for ann", charged)
			}
		})

		p.home(func(_ *shard.Worker, r *Entity) {
			ann := r.members.byName["ann"]
			r.detachSocketFromStream(ann)
			if ann.view != nil || ann.transfer != nil {
				t.Error("a member without a socket retains its view")
			}
		})
	})
}

// The room cannot tell whose fault the shortage is, so it closes nobody. The gateways do that, by address.
func TestTransfer_OnlyNewViewsWaitForMemory(t *testing.T) {
	runLargeWorld(t, func(t *testing.T, p *pacedRelay) {
		p.behind = []string{"ann"}
		p.call("ann", "join")
		p.deps.Memory.SetUsed(720 << 20)
		p.call("bob", "join")
		p.runFor(time.Second)
		p.behind = nil
		p.runFor(2 * time.Second)
		p.call("ann", "step")
		if len(p.closed) > 0 || p.tickOf("ann") != 1 || p.bytes["bob"] > 0 {
			t.Fatalf("closed = %v, ann has tick %d and bob %d bytes, want none, 1 and 0", p.closed, p.tickOf("ann"), p.bytes["bob"])
		}

		p.deps.Memory.SetUsed(0)
		p.runFor(entity.RetryEvery + time.Second)
		if got := p.tickOf("bob"); got != 1 {
			t.Errorf("bob has tick %d when there is memory again, want 1", got)
		}
	})
}

// The relay lists a member as soon as its socket has a backlog. That may be the end of the view, or deltas that came faster than the link.
func TestTransfer_MemberWhoIsBehindSkipsDeltas(t *testing.T) {
	runLargeWorld(t, func(t *testing.T, p *pacedRelay) {
		p.call("ann", "join")
		p.call("bob", "join")
		p.runFor(2 * time.Second)
		p.behind = []string{"ann"}
		p.call("bob", "start")
		p.runFor(2 * positionDelay)

		before := p.bytes["ann"]
		p.runFor(time.Second)
		if got := p.bytes["ann"] - before; got > 0 || p.tickOf("bob") <= p.tickOf("ann") {
			t.Fatalf("ann got %d bytes while behind, and has tick %d, want none, and less than bob's %d", got, p.tickOf("ann"), p.tickOf("bob"))
		}

		p.behind = nil
		p.runFor(2 * maxTransferPollDelay)
		if got := p.bytes["ann"] - before; p.tickOf("ann") != p.tickOf("bob") || got > transferStepBytes.Value() {
			t.Errorf("ann has tick %d after %d bytes, want bob's %d by deltas", p.tickOf("ann"), got, p.tickOf("bob"))
		}
	})
}

func TestTransfer_DeltasFollowTheLastStepUnlessBehind(t *testing.T) {
	runLargeWorld(t, func(t *testing.T, p *pacedRelay) {
		p.call("ann", "join")
		for p.tickOf("ann") < 0 {
			p.runFor(time.Millisecond)
		}
		p.call("ann", "step")
		if got := p.tickOf("ann"); got != 1 {
			t.Fatalf("ann has tick %d with the reply to its first call, want 1", got)
		}

		p.behind = []string{"ann"}
		p.runFor(2 * transferStepInterval)
		p.call("ann", "step")
		if got := p.tickOf("ann"); got != 1 {
			t.Errorf("ann has tick %d while the end of the view is in the send queue, want 1", got)
		}
	})
}
