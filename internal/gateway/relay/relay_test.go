package relay

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"gamed/internal/base/timing"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var far = envelope.NodeID{Name: "far", Boot: 3}

const (
	topic = "club:a"
	key   = "club/a"
)

// offsets returns the offsets of the numbered pushes in frames.
func offsets(t *testing.T, frames []byte) (out []uint64) {
	t.Helper()
	for len(frames) > 0 {
		n := 4 + int(binary.BigEndian.Uint32(frames))
		p, ok := wire.ParsePush(frames[4:n])
		if !ok {
			t.Fatal("the frame is not PUSH")
		}
		out = append(out, p.Offset)
		frames = frames[n:]
	}
	return out
}

// socket is a member's connection in these tests.
type socket struct {
	t      *testing.T
	pause  chan struct{} // not nil: a write waits until it is closed
	paused atomic.Bool
	mu     sync.Mutex // guards what follows
	got    []uint64
	writes int
	marks  []envelope.Mark
	away   *protocol.Code

	corked atomic.Pointer[[]byte]

	isInterleaved, isBehind atomic.Bool
}

func (s *socket) Interleave()          { s.isInterleaved.Store(true) }
func (s *socket) IsBehind(string) bool { return s.isBehind.Load() }

func (s *socket) Push(frames []byte, marks []envelope.Mark) {
	s.Uncork()
	if s.pause != nil {
		s.paused.Store(true)
		<-s.pause
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	s.got = append(s.got, offsets(s.t, frames)...)
	s.marks = append(s.marks, marks...)
}

func (s *socket) Cork(_ time.Time, frames *[]byte) bool { return s.corked.CompareAndSwap(nil, frames) }

func (s *socket) Uncork() {
	if frames := s.corked.Swap(nil); frames != nil {
		s.Push(*frames, nil)
	}
}

func (s *socket) Goaway(code protocol.Code, _ string, _ int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.away = &code
}

// take returns the offsets of the pushes since the last take, and in how many writes they came.
func (s *socket) take() (got []uint64, writes int) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	got = s.got
	writes = s.writes
	s.got = nil
	s.writes = 0
	return got, writes
}

func (s *socket) want(offsets ...uint64) {
	s.t.Helper()
	if got, _ := s.take(); !slices.Equal(got, offsets) {
		s.t.Fatalf("push offsets = %v, want %v", got, offsets)
	}
}

// gate is a node with relays, and with sockets by number.
type gate struct {
	t      *testing.T
	relays *Relays
	lost   prometheus.Counter

	isCutOff atomic.Bool

	mu      sync.Mutex // guards what follows
	sockets map[uint64]*socket
	asked   []uint64 // the offsets from which the relay asked the room for pushes
	absent  []string // the absent members that the relay asked for

	receipt stream.Receipt // the last one
}

func (batch *gate) Self() envelope.NodeID { return far }

func (batch *gate) IsCutOff() bool { return batch.isCutOff.Load() }

func (batch *gate) Route(e *envelope.Envelope) error {
	batch.mu.Lock()
	defer batch.mu.Unlock()

	var node envelope.NodeID
	switch e.Kind {
	case envelope.Receipt:
		envelope.Open(e, func(m *stream.Receipt) { batch.receipt = *m })
		node = batch.receipt.Node
	case envelope.AskAttach:
		m := envelopetest.As[stream.AskAttach](e)
		node = m.Node
		batch.absent = append(batch.absent, envelope.PlayerPrefix+m.Member)
	default:
		m := envelopetest.As[stream.Resend](e)
		node = m.Node
		batch.asked = append(batch.asked, m.After)
	}

	if e.Key != key || node != far {
		batch.t.Errorf("routed message = %+v, want one from this node to the room", e)
	}
	return nil
}

func (batch *gate) questions() []uint64 {
	synctest.Wait()
	batch.mu.Lock()
	defer batch.mu.Unlock()
	out := batch.asked
	batch.asked = nil
	return out
}

func relayed(t *testing.T, f func(t *testing.T, batch *gate)) {
	t.Helper()
	tier.InFakeTime(t, func(t *testing.T) {
		batch := &gate{t: t, sockets: map[uint64]*socket{}, lost: prometheus.NewCounter(prometheus.CounterOpts{Name: "lost"})}
		batch.relays = New(2, func(conn uint64) Sink {
			batch.mu.Lock()
			defer batch.mu.Unlock()
			if s := batch.sockets[conn]; s != nil {
				return s
			}
			return nil
		}, batch, batch.lost.Inc)
		defer batch.relays.Close()
		f(t, batch)
	})
}

// attach gives a new socket the stream from an offset on, after the pushes in replay.
func (batch *gate) attach(name string, conn, from uint64, replay ...uint64) *socket {
	s := &socket{t: batch.t}
	batch.mu.Lock()
	batch.sockets[conn] = s
	batch.mu.Unlock()

	var b []byte
	for _, n := range replay {
		b = wire.AppendPush(b, topic, n, "said", nil)
	}

	batch.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Topic: topic, Conn: conn, From: name, Offset: from, Payload: b})
	synctest.Wait()
	return s
}

// stall stops the relay's goroutine in a write, with an empty mailbox, until resume is called.
func (batch *gate) stall() (resume func()) {
	s := &socket{t: batch.t, pause: make(chan struct{})}
	batch.mu.Lock()
	batch.sockets[9] = s
	batch.mu.Unlock()

	replay := wire.AppendPush(nil, topic, 0, "said", nil)
	batch.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Topic: topic, Conn: 9, From: "eve", Payload: replay})
	synctest.Wait()
	if !s.paused.Load() {
		batch.t.Fatal("the relay is not writing")
	}
	return func() { close(s.pause) }
}

func (batch *gate) push(list ...uint64) {
	for _, n := range list {
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: n,
			Payload: wire.AppendPush(nil, topic, n, "said", nil)})
	}
	synctest.Wait()
}

func (batch *gate) tell(kind envelope.Kind, offset uint64) {
	batch.relays.Handle(&envelope.Envelope{Kind: kind, Topic: topic, Offset: offset})
	synctest.Wait()
}

func TestRelay_StreamsFromMemberOffset(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 4)
		batch.push(5, 6)
		bob := batch.attach("bob", 2, 6, 4, 5, 6)
		batch.push(7)
		ann.want(5, 6, 7)
		bob.want(4, 5, 6, 7)
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Topic: topic, Conn: 1, From: "ann"})
		batch.push(8)
		ann.want()
		bob.want(8)
		batch.relays.RemoveConn(2, false)
		batch.push(9)
		bob.want()

		if q := batch.questions(); len(q) != 0 {
			t.Fatalf("Resend offsets = %v, want none", q)
		}
	})
}

func TestReplay_IsDeduplicated(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		batch.attach("bob", 2, 4)
		first := batch.attach("ann", 1, 6, 4, 5, 6)
		batch.push(5, 6, 7)
		first.want(4, 5, 6, 7)
		again := batch.attach("ann", 1, 8, 4, 5, 6, 7, 8) // the new owner replays for the same connection
		again.want(8)
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Topic: topic, Conn: 1, From: "ann"})
		third := batch.attach("ann", 1, 9, 4, 5, 6, 7, 8, 9)
		third.want(9)
		other := batch.attach("ann", 3, 9, 8, 9)
		other.want(8, 9)
	})
}

func TestDetach_StaleConnection(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		old := batch.attach("ann", 1, 0)
		now := batch.attach("ann", 2, 0)
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Topic: topic, Conn: 1, From: "ann"})
		batch.relays.RemoveConn(1, false)
		batch.push(1)
		old.want()
		now.want(1)
	})
}

// A member gets the marks of its pushes, with their positions in the written bytes.
func TestMarks_MatchPushPositions(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		bob := batch.attach("bob", 2, 0)
		resume := batch.stall()

		frame := func(n uint64, event string) []byte { return wire.AppendPush(nil, topic, n, event, nil) }
		push := func(n uint64, except, event string, class part.Class, key string) {
			e := envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: n, From: except, Payload: frame(n, event)}
			e.SetClass(class, key)
			batch.relays.Handle(&e)
		}

		push(1, "", "said", part.ClassLatest, "k") // the push belongs to the stream, so it cannot be marked
		push(0, "ann", "joined", part.ClassKept, "")
		push(0, "", "at", part.ClassLatest, "k")
		push(0, "bob", "tick", part.ClassDroppable, "")
		push(0, "", "tock", part.ClassDroppable, "")
		push(0, "", "odd", 77, "")
		resume()
		synctest.Wait()
		said := len(frame(1, "said"))
		joined := len(frame(0, "joined"))
		at := len(frame(0, "at"))
		tick := len(frame(0, "tick"))
		tock := len(frame(0,
			"tock"))
		latest := envelope.Mark{Class: part.ClassLatest, Topic: topic, Key: "k"}
		drop := envelope.Mark{Class: part.ClassDroppable, Topic: topic}

		place := func(m envelope.Mark, start, length int) envelope.Mark {
			m.Start = start
			m.End = start + length
			return m
		}

		for name, tt := range map[string]struct {
			s    *socket
			want []envelope.Mark
		}{
			"ann": {ann, []envelope.Mark{place(latest, said, at), place(drop, said+at, tick), place(drop, said+at+tick, tock)}},
			"bob": {bob, []envelope.Mark{place(latest, said+joined, at), place(drop, said+joined+at, tock)}},
		} {
			if _, writes := tt.s.take(); writes != 1 || !slices.Equal(tt.s.marks, tt.want) {
				t.Errorf("%s: %d writes, marks %+v, want %+v", name, writes, tt.s.marks, tt.want)
			}
		}
	})
}

func TestRelay_CoalescesWrites(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		bob := batch.attach("bob", 2, 0)
		resume := batch.stall()

		for n := range uint64(5) {
			e := envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: n + 1, Payload: wire.AppendPush(nil, topic, n+1, "said", nil)}
			batch.relays.Handle(&e)
			e.Offset, e.From, e.Payload = 0, "ann", wire.AppendPush(nil, topic, 0, "joined", nil)
			batch.relays.Handle(&e)
		}

		resume()
		got, writes := ann.take()
		if !slices.Equal(got, []uint64{1, 2, 3, 4, 5}) || writes != 1 {
			t.Fatalf("ann got %v in %d writes, want 1 to 5 in one write", got, writes)
		}

		got, writes = bob.take()
		if !slices.Equal(got, []uint64{1, 0, 2, 0, 3, 0, 4, 0, 5, 0}) || writes != 1 {
			t.Fatalf("bob got %v in %d writes, want 1 to 5 and the announcements in one write", got, writes)
		}
	})
}

func TestRelay_FillsGap(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		batch.push(1, 3, 4)
		ann.want(1)
		if q := batch.questions(); !slices.Equal(q, []uint64{1}) {
			t.Fatalf("Resend offsets = %v, want [1]", q)
		}

		time.Sleep((1+2+4)*timing.UrgentResend + time.Millisecond) // the reply is lost
		if q := batch.questions(); len(q) != 3 {
			t.Fatalf("Resend retries = %v, want three", q)
		}

		batch.tell(envelope.Skip, 1)
		batch.push(2, 3, 4, 5)
		ann.want(2, 3, 4, 5)
		time.Sleep(time.Second)

		if q := batch.questions(); len(q) != 0 {
			t.Fatalf("Resend offsets = %v, want none", q)
		}
	})
}

func TestRelay_LastPushLost(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		batch.push(1)
		batch.tell(envelope.Position, 2)
		if q := batch.questions(); !slices.Equal(q, []uint64{1}) {
			t.Fatalf("Resend offsets = %v, want [1]", q)
		}
		batch.tell(envelope.Skip, 1)
		batch.push(2)
		ann.want(1, 2)
		batch.tell(envelope.Position, 2)
		time.Sleep(time.Second)
		if q := batch.questions(); len(q) != 0 {
			t.Fatalf("Resend offsets = %v, want none", q)
		}
	})
}

func TestRelay_DisconnectsOnUnrecoverableGap(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		batch.push(1, 90)
		bob := batch.attach("bob", 2, 90)
		batch.tell(envelope.Skip, 90) // the history does not reach back
		if ann.away == nil || *ann.away != protocol.CodeUnavailable {
			t.Fatal("ann got no GOAWAY unavailable despite a gap")
		}
		if bob.away != nil {
			t.Fatal("bob got GOAWAY without a gap")
		}
		batch.push(91)
		bob.want(91)
	})
}

func TestRelay_StreamRestart(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		batch.push(1, 2, 3)
		bob := batch.attach("bob", 2, 1)
		if ann.away == nil {
			t.Fatal("ann got no GOAWAY after the stream restarted")
		}
		batch.push(2)
		bob.want(2)
	})
}

func TestRelay_Full(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		resume := batch.stall()
		const many = 5000
		for n := range uint64(many) {
			batch.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: n + 1,
				Payload: wire.AppendPush(nil, topic, n+1, "said", nil)})
		}
		resume()
		got, _ := ann.take()
		if len(got) == 0 || len(got) == many {
			t.Fatalf("delivered pushes = %d, want some but not all", len(got))
		}
		if q := batch.questions(); !slices.Equal(q, []uint64{uint64(len(got))}) {
			t.Fatalf("Resend offsets = %v, want [%d]", q, len(got))
		}
	})
}

func TestRelay_FullReportsLostPushWithoutOffset(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		batch.attach("ann", 1, 0)
		e := stream.Source{Topic: topic}.Announce(wire.AppendPush(nil, topic, 0, "sync", nil), "")
		e.SetReceivers("ann")
		resume := batch.stall()
		for range 20_000 {
			e.Ref++
			batch.relays.Handle(&e)
		}
		resume()
		synctest.Wait()
		batch.relays.Handle(new(stream.Source{Topic: topic}.AskReceipt(e.Ref)))
		synctest.Wait()
		if got := batch.receipt; got.Asked != e.Ref || !got.Received.Cover(1, 1000) || got.Received.Cover(1, 2000) {
			t.Fatalf("receipt = %+v, want one for the pushes that fit into the mailbox", got)
		}
	})
}

func TestReceipt_ListsPacedMembersWhoAreBehind(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		batch.attach("bob", 2, 0)
		cat := batch.attach("cat", 3, 0)
		cat.isBehind.Store(true)

		e := stream.Source{Topic: topic}.Announce(wire.AppendPush(nil, topic, 0, "sync", nil), "")
		e.SetReceivers("ann bob")
		e.Flags = envelope.FlagPaced
		batch.relays.Handle(&e)
		for _, want := range [][]string{{"ann"}, nil, {"ann"}} {
			ann.isBehind.Store(want != nil)
			batch.relays.Handle(new(stream.Source{Topic: topic}.AskReceipt(1)))
			synctest.Wait()
			if got := batch.receipt.Behind; !slices.Equal(got, want) {
				t.Errorf("Behind = %v, want %v", got, want)
			}
		}
		if !ann.isInterleaved.Load() || cat.isInterleaved.Load() {
			t.Error("want only the sockets of paced members interleaved")
		}
	})
}

// writeCounter is a socket that counts its writes and frames.
type writeCounter struct {
	Sink
	writes, frames int
}

func (c *writeCounter) Push(frames []byte, _ []envelope.Mark) {
	c.writes++
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		c.frames++
	}
}

func TestRelay_BacklogOfJoinsIsOneWrite(t *testing.T) {
	var sockets [100]writeCounter
	r := &relayWorker{relays: &Relays{lookup: func(conn uint64) Sink { return &sockets[conn] }},
		topics: map[string]*topicRelay{}, conns: map[uint64][]subscription{}}
	room := stream.Source{Topic: topic}
	for conn := range uint64(len(sockets)) {
		name := fmt.Sprint("p", conn)
		r.handleItem(&relayItem{env: room.Attach(name, conn, 0, nil, 0)})
		r.handleItem(&relayItem{env: room.Announce(wire.AppendPush(nil, topic, 0, "joined", nil), name)})
	}
	r.flushBatch()

	for i, got := range sockets {
		if later := len(sockets) - 1 - i; got.writes > 1 || got.frames != later {
			t.Fatalf("member %d got %d pushes in %d writes, want the %d later joins in one", i, got.frames, got.writes, later)
		}
	}
}

func TestRelay_NoRecipients(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		batch.push(1, 2)
		batch.tell(envelope.Position, 9)
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Topic: topic, Conn: 1, From: "ann"})
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Topic: topic, Conn: 77, From: "gone", Offset: 3})
		if q := batch.questions(); len(q) != 0 {
			t.Fatalf("Resend offsets = %v, want none", q)
		}
	})
}

// A connection joins and leaves room after room. The number of rooms that are remembered for it is bounded, and the last one is among
// them.
func TestRelay_BoundsConnectionHistory(t *testing.T) {
	rs := &Relays{lookup: func(uint64) Sink { return &socket{t: t} }}
	r := &relayWorker{relays: rs, topics: map[string]*topicRelay{}, conns: map[uint64][]subscription{},
		detachedOffsets: map[uint64]map[string]uint64{}}
	for i := range 100_000 {
		e := envelope.Envelope{Topic: fmt.Sprint("club:", i), From: "ann", Conn: 1, Offset: 7}
		r.attachMember(&e)
		r.detachMember(e.Topic, e.Member(), e.Conn)
		if r.detachedOffsets[1][e.Topic] != 7 {
			t.Fatalf("the offset of %s was not recorded on detach", e.Topic)
		}
	}

	if n := len(r.detachedOffsets[1]); n > maxRememberedTopics || len(r.topics)+len(r.conns[1]) > 0 {
		t.Errorf("remembered topics = %d, want at most maxRememberedTopics and no subscriptions", n)
	}
}

// Push 5 came after the majority had given up this node's copy. On a node that is not cut off, a lower position is only a late message.
func TestPosition_BehindRelayWhileCutOffForcesResume(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 4)
		batch.push(5)
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Position, Topic: topic, Offset: 4})
		ann.want(5)
		if ann.away != nil {
			t.Fatal("GOAWAY for a late position")
		}

		batch.isCutOff.Store(true)
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Position, Topic: topic, Offset: 4})
		batch.push(5)
		batch.push(6)
		ann.want()
		if ann.away == nil {
			t.Error("no GOAWAY for a client that has another push 5 than the room")
		}
	})
}
