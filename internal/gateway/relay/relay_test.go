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

	"gamed/internal/entity/stream"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"

	"gamed/internal/envelope"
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
		p, ok := protocol.ParsePush(frames[4:n])
		if !ok {
			t.Fatal("not a push")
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
}

func (s *socket) Push(frames []byte, marks []envelope.Mark) {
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
	got, writes = s.got, s.writes
	s.got, s.writes = nil, 0
	return got, writes
}

func (s *socket) want(offsets ...uint64) {
	s.t.Helper()
	if got, _ := s.take(); !slices.Equal(got, offsets) {
		s.t.Fatalf("got %v, want %v", got, offsets)
	}
}

// gate is a node with relays, and with sockets by number.
type gate struct {
	t      *testing.T
	relays *Relays
	lost   prometheus.Counter

	mu      sync.Mutex // guards what follows
	sockets map[uint64]*socket
	asked   []uint64 // the offsets from which the relay asked the home for pushes
	absent  []string // the absent members that the relay asked for

	hasLostNamed bool // so said the last question
}

func (g *gate) Self() envelope.NodeID { return far }

func (g *gate) Route(e *envelope.Envelope) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	var node envelope.NodeID
	if e.Kind == envelope.AskAttach {
		m := envelopetest.As[stream.AskAttach](e)
		node, g.absent = m.Node, append(g.absent, envelope.PlayerPrefix+m.Member)
	} else {
		m := envelopetest.As[stream.Resend](e)
		node, g.asked, g.hasLostNamed = m.Node, append(g.asked, m.After), m.HasLostNamed
	}
	if e.Key != key || node != far {
		g.t.Errorf("routed %+v", e)
	}
	return nil
}

func (g *gate) questions() []uint64 {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	out := g.asked
	g.asked = nil
	return out
}

func relayed(t *testing.T, f func(t *testing.T, g *gate)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		g := &gate{t: t, sockets: map[uint64]*socket{}, lost: prometheus.NewCounter(prometheus.CounterOpts{Name: "lost"})}
		g.relays = New(2, func(conn uint64) Sink {
			g.mu.Lock()
			defer g.mu.Unlock()
			if s := g.sockets[conn]; s != nil {
				return s
			}
			return nil
		}, g, g.lost.Inc)
		defer g.relays.Close()
		f(t, g)
	})
}

// attach gives a new socket the stream from an offset on, after the pushes in replay.
func (g *gate) attach(name string, conn, from uint64, replay ...uint64) *socket {
	s := &socket{t: g.t}
	g.mu.Lock()
	g.sockets[conn] = s
	g.mu.Unlock()
	var b []byte
	for _, n := range replay {
		b = protocol.AppendPush(b, topic, n, "said", nil)
	}
	g.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Topic: topic, Conn: conn, From: name, Offset: from, Payload: b})
	synctest.Wait()
	return s
}

// stall stops the relay's goroutine in a write, with an empty mailbox, until resume is called.
func (g *gate) stall() (resume func()) {
	s := &socket{t: g.t, pause: make(chan struct{})}
	g.mu.Lock()
	g.sockets[9] = s
	g.mu.Unlock()
	replay := protocol.AppendPush(nil, topic, 0, "said", nil)
	g.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Topic: topic, Conn: 9, From: "eve", Payload: replay})
	synctest.Wait()
	if !s.paused.Load() {
		g.t.Fatal("the relay is not writing")
	}
	return func() { close(s.pause) }
}

func (g *gate) push(list ...uint64) {
	for _, n := range list {
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: n,
			Payload: protocol.AppendPush(nil, topic, n, "said", nil)})
	}
	synctest.Wait()
}

func (g *gate) tell(kind envelope.Kind, offset uint64) {
	g.relays.Handle(&envelope.Envelope{Kind: kind, Topic: topic, Offset: offset})
	synctest.Wait()
}

func TestMembersGetTheStreamFromWhereTheyAre(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 4)
		g.push(5, 6)
		bob := g.attach("bob", 2, 6, 4, 5, 6)
		g.push(7)
		ann.want(5, 6, 7)
		bob.want(4, 5, 6, 7)
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Topic: topic, Conn: 1, From: "ann"})
		g.push(8)
		ann.want()
		bob.want(8)
		g.relays.Gone(2)
		g.push(9)
		bob.want()
		if q := g.questions(); len(q) != 0 {
			t.Fatalf("asked %v", q)
		}
	})
}

func TestAReplayThatComesTwiceIsWrittenOnce(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		g.attach("bob", 2, 4)
		first := g.attach("ann", 1, 6, 4, 5, 6)
		g.push(5, 6, 7)
		first.want(4, 5, 6, 7)
		again := g.attach("ann", 1, 8, 4, 5, 6, 7, 8) // the new home replays for the same connection
		again.want(8)
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Topic: topic, Conn: 1, From: "ann"})
		third := g.attach("ann", 1, 9, 4, 5, 6, 7, 8, 9)
		third.want(9)
		other := g.attach("ann", 3, 9, 8, 9)
		other.want(8, 9)
	})
}

func TestADetachOfAnOlderConnection(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		old := g.attach("ann", 1, 0)
		now := g.attach("ann", 2, 0)
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Topic: topic, Conn: 1, From: "ann"})
		g.relays.Gone(1)
		g.push(1)
		old.want()
		now.want(1)
	})
}

// A member gets the marks of its pushes, with their positions in the written bytes.
func TestMarksStandWhereThePushesDo(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann, bob := g.attach("ann", 1, 0), g.attach("bob", 2, 0)
		resume := g.stall()
		frame := func(n uint64, event string) []byte { return protocol.AppendPush(nil, topic, n, event, nil) }
		push := func(n uint64, except, event string, class part.Class, key string) {
			e := envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: n, From: except, Payload: frame(n, event)}
			e.SetClass(class, key)
			g.relays.Handle(&e)
		}
		push(1, "", "said", part.ClassLatest, "k") // the push belongs to the stream, so it cannot be marked
		push(0, "ann", "joined", part.ClassKept, "")
		push(0, "", "at", part.ClassLatest, "k")
		push(0, "bob", "tick", part.ClassDroppable, "")
		push(0, "", "tock", part.ClassDroppable, "")
		push(0, "", "odd", 77, "")
		resume()
		synctest.Wait()
		said, joined, at, tick, tock := len(frame(1, "said")), len(frame(0, "joined")), len(frame(0, "at")), len(frame(0, "tick")), len(frame(0,
			"tock"))
		latest := envelope.Mark{Class: part.ClassLatest, Topic: topic, Key: "k"}
		drop := envelope.Mark{Class: part.ClassDroppable, Topic: topic}
		place := func(m envelope.Mark, start, length int) envelope.Mark {
			m.Start, m.End = start, start+length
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

func TestPushesThatComeTogetherAreOneWrite(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann, bob := g.attach("ann", 1, 0), g.attach("bob", 2, 0)
		resume := g.stall()
		for n := range uint64(5) {
			e := envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: n + 1, Payload: protocol.AppendPush(nil, topic, n+1, "said", nil)}
			g.relays.Handle(&e)
			e.Offset, e.From, e.Payload = 0, "ann", protocol.AppendPush(nil, topic, 0, "joined", nil)
			g.relays.Handle(&e)
		}
		resume()
		got, writes := ann.take()
		if !slices.Equal(got, []uint64{1, 2, 3, 4, 5}) || writes != 1 {
			t.Fatalf("ann got %v in %d writes", got, writes)
		}
		got, writes = bob.take()
		if !slices.Equal(got, []uint64{1, 0, 2, 0, 3, 0, 4, 0, 5, 0}) || writes != 1 {
			t.Fatalf("bob got %v in %d writes", got, writes)
		}
	})
}

func TestAGapIsFilled(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 0)
		g.push(1, 3, 4)
		ann.want(1)
		if q := g.questions(); !slices.Equal(q, []uint64{1}) {
			t.Fatalf("asked from %v", q)
		}
		time.Sleep(3*askEvery + time.Millisecond) // the answer is lost
		if q := g.questions(); len(q) != 3 {
			t.Fatalf("asked again %v", q)
		}
		g.tell(envelope.Skip, 1)
		g.push(2, 3, 4, 5)
		ann.want(2, 3, 4, 5)
		time.Sleep(time.Second)
		if q := g.questions(); len(q) != 0 {
			t.Fatalf("asked for nothing: %v", q)
		}
	})
}

func TestALastPushThatWasLost(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 0)
		g.push(1)
		g.tell(envelope.Position, 2)
		if q := g.questions(); !slices.Equal(q, []uint64{1}) {
			t.Fatalf("asked from %v", q)
		}
		g.tell(envelope.Skip, 1)
		g.push(2)
		ann.want(1, 2)
		g.tell(envelope.Position, 2)
		time.Sleep(time.Second)
		if q := g.questions(); len(q) != 0 {
			t.Fatalf("asked for nothing: %v", q)
		}
	})
}

func TestWhoMissedWhatIsGoneIsSentAway(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 0)
		g.push(1, 90)
		bob := g.attach("bob", 2, 90)
		g.tell(envelope.Skip, 90) // the history does not reach back
		if ann.away == nil || *ann.away != protocol.CodeUnavailable {
			t.Fatal("ann goes on with a hole")
		}
		if bob.away != nil {
			t.Fatal("bob has everything")
		}
		g.push(91)
		bob.want(91)
	})
}

func TestAStreamThatBeganAnew(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 0)
		g.push(1, 2, 3)
		bob := g.attach("bob", 2, 1)
		if ann.away == nil {
			t.Fatal("ann waits for a stream that is no more")
		}
		g.push(2)
		bob.want(2)
	})
}

func TestARelayThatIsFull(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 0)
		resume := g.stall()
		const many = 5000
		for n := range uint64(many) {
			g.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: n + 1,
				Payload: protocol.AppendPush(nil, topic, n+1, "said", nil)})
		}
		resume()
		got, _ := ann.take()
		if len(got) == 0 || len(got) == many {
			t.Fatalf("%d pushes went through", len(got))
		}
		if q := g.questions(); !slices.Equal(q, []uint64{uint64(len(got))}) {
			t.Fatalf("asked from %v, after %d", q, len(got))
		}
	})
}

func TestAFullRelayReportsALostPushThatHasNoOffset(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		g.attach("ann", 1, 0)
		e := stream.Source{Topic: topic}.Announce(protocol.AppendPush(nil, topic, 0, "sync", nil), "")
		e.SetReceivers("ann")
		resume := g.stall()
		for range 20_000 {
			g.relays.Handle(&e)
		}
		resume()
		if q := g.questions(); len(q) != 1 || !g.hasLostNamed {
			t.Fatalf("asked from %v, for views: %t", q, g.hasLostNamed)
		}
	})
}

func TestAWriteToNobody(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		g.push(1, 2)
		g.tell(envelope.Position, 9)
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Topic: topic, Conn: 1, From: "ann"})
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Topic: topic, Conn: 77, From: "gone", Offset: 3})
		if q := g.questions(); len(q) != 0 {
			t.Fatalf("asked %v", q)
		}
	})
}

// A connection joins and leaves room after room. The number of rooms that are remembered for it is bounded, and the last one is among
// them.
func TestWhatAConnectionHadIsBounded(t *testing.T) {
	rs := &Relays{lookup: func(uint64) Sink { return &socket{t: t} }}
	r := &writer{all: rs, topics: map[string]*relay{}, conns: map[uint64][]seat{}, had: map[uint64]map[string]uint64{}}
	for i := range 100_000 {
		e := envelope.Envelope{Topic: fmt.Sprint("club:", i), From: "ann", Conn: 1, Offset: 7}
		r.attach(&e)
		r.detach(e.Topic, e.Member(), e.Conn)
		if r.had[1][e.Topic] != 7 {
			t.Fatalf("%s is forgotten at once", e.Topic)
		}
	}
	if n := len(r.had[1]); n > maxHad || len(r.topics)+len(r.conns[1]) > 0 {
		t.Errorf("%d topics of 100,000 are remembered", n)
	}
}
