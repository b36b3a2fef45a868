package player

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"gamed/internal/cli/catalog"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/testkit/entitytest"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	here     = entitytest.OwnerNode
	copyNode = entitytest.CopyNode
	far      = entitytest.GatewayNode
)

const ann = envelope.PlayerPrefix + "ann"

// rig is the test harness. It runs the player ann.
type rig struct {
	*entitytest.Harness

	t       *testing.T
	gate    *tally.Gate
	tallies *tally.Set
	local   *Local
	deps    *Deps
	metrics *Metrics
	split   atomic.Bool // the cluster is degraded
	refuse  atomic.Bool // makes the warden's Down handler panic

	work func(context.Context) error // the function of all tasks
}

type sent = entitytest.Sent

// run calls f with a harness in a synctest bubble.
func run(t *testing.T, f func(t *testing.T, r *rig)) {
	t.Helper()
	tier.InFakeTime(t, func(t *testing.T) {
		r := newRig(t)
		defer r.Close()
		f(t, r)
	})
}

func newRig(t *testing.T) *rig { return newRigWith(t, store.InMemory) }

func newRigWith(t *testing.T, kind store.Kind) *rig {
	r := &rig{t: t, gate: tally.NewGate(), metrics: NewMetrics(prometheus.NewRegistry())}
	r.tallies = tally.NewSet(r.gate)
	r.local = NewLocal(r.tallies)

	games := map[string]*part.Game{}
	for _, g := range append(testGames(), catalog.Of(wardenGame(&r.refuse), workerGame(r))...) {
		games[g.Name] = &g
	}

	r.work = func(context.Context) error { return nil }

	r.Harness = entitytest.New(t, entitytest.Options{
		Key:       ann,
		Games:     games,
		Table:     entitytest.NewTable(1, here, copyNode),
		Store:     kind,
		NewEntity: func(key string) shard.Entity { return New(r.deps, r.local, key) },
		OnUnsent: func(e *envelope.Envelope, err error) {
			if back, toNode, ok := shard.Refuse(e, err); ok && !toNode {
				_ = r.Route(&back)
			}
		},
		ExpectedPanic: "a handler ended its goroutine",
	})
	r.deps = &Deps{Deps: r.Deps, SessionTTL: time.Minute, HeartbeatMS: 15000, Degraded: r.split.Load, PlaysCutOff: true,
		Limits: wire.Limits{Outstanding: MaxOpenCalls}, Metrics: r.metrics}
	return r
}

// speak makes the copy acknowledge again, beginning with the changes that it held back.
func (r *rig) speak() {
	r.Pair.Mute(false)
	synctest.Wait()
}

func (r *rig) hush() { r.Pair.Mute(true) }

// hello sends HELLO on a connection, and returns the WELCOME.
func (r *rig) hello(conn uint64, session string, seen ...wire.Seen) wire.Welcome {
	r.t.Helper()
	e := envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Session: session, Role: part.AnyRole,
		Payload: helloPayload(wire.Hello{Seen: seen})}
	r.sayHello(e)
	w := r.conn(conn)
	if w.welcome == nil {
		r.t.Fatalf("connection %d got %+v, want WELCOME", conn, w)
	}
	return *w.welcome
}

func helloPayload(h wire.Hello) []byte { return envelope.NewHello(ann, far, 0, "", h).Payload }

// leftSession returns the session that a Leave names.
func leftSession(s sent) string { return envelopetest.As[membership.Leave](&s.Envelope).Session }

func resumeOf(s sent) membership.Resume { return envelopetest.As[membership.Resume](&s.Envelope) }

// sayHello sends a HELLO like a gateway whose socket is open. If the gateway is asked, it confirms that.
func (r *rig) sayHello(e envelope.Envelope) {
	r.t.Helper()
	r.Post(e)
	if asked := r.Take(func(s sent) bool { return s.Conn == e.Conn && s.Kind == envelope.AskOpen }); len(asked) > 0 {
		r.PutBack(asked[1:])
		e.Ref = asked[0].Ref
		e.Flags |= envelope.FlagConfirm
		r.Post(e)
	}
}

// heard has everything that was sent to a connection.
type heard struct {
	welcome *wire.Welcome
	goaway  *wire.Goaway
	replies []wire.Reply
	pushes  []wire.Push
	raw     [][]byte // the replies' frames
	probes  int      // the number of AskSeen messages
	asked   bool     // whether AskOpen was sent, as it is to a connection that wants to take over
}

func (h heard) reply(t *testing.T, ref uint64) wire.Reply {
	t.Helper()
	for _, r := range h.replies {
		if r.Ref == ref {
			return r
		}
	}
	t.Fatalf("no reply to %d: %+v", ref, h.replies)
	return wire.Reply{}
}

// conn returns what was sent to a connection since the last drain, and keeps the rest.
func (r *rig) conn(conn uint64) heard {
	r.t.Helper()
	var h heard
	for _, s := range r.Take(func(s sent) bool { return !s.Kind.ToEntity() && s.Conn == conn }) {
		h.asked = h.asked || s.Kind == envelope.AskOpen
		if s.Kind == envelope.AskSeen {
			h.probes++
		}
		h.parse(r.t, s.Payload)
	}
	return h
}

func (h *heard) parse(t *testing.T, b []byte) {
	t.Helper()
	for len(b) > 0 {
		n := 4 + int(binary.BigEndian.Uint32(b))
		body := b[4:n]
		kind, _ := wire.FrameKind(body)
		switch kind {
		case wire.KindWelcome:
			w, ok := wire.ParseWelcome(body)
			if !ok {
				t.Fatal("malformed WELCOME")
			}
			h.welcome = &w
		case wire.KindGoaway:
			g, ok := wire.ParseGoaway(body)
			if !ok {
				t.Fatal("malformed GOAWAY")
			}
			h.goaway = &g
		case wire.KindReply:
			p, ok := wire.ParseReply(body)
			if !ok {
				t.Fatal("malformed REPLY")
			}
			h.replies = append(h.replies, p)
			h.raw = append(h.raw, b[:n])
		case wire.KindPush:
			p, ok := wire.ParsePush(body)
			if !ok {
				t.Fatal("malformed PUSH")
			}
			h.pushes = append(h.pushes, p)
		default:
			t.Fatalf("unexpected frame of kind %d", kind)
		}
		b = b[n:]
	}
}

// frames is one read of calls.
type frames []byte

func (f frames) call(ref uint64, topic, event string, payload part.Payload) frames {
	return wire.AppendCall(f, ref, topic, event, payload)
}

// send sends ann the calls of one read, and returns what was sent to the connection.
func (r *rig) send(conn uint64, f frames) heard {
	r.t.Helper()
	r.Post(envelope.Envelope{Kind: envelope.Frames, Conn: conn, Node: far, Payload: f})
	return r.conn(conn)
}

// call sends one call, which must be answered at once.
func (r *rig) call(conn, ref uint64, topic, event string, payload part.Payload) wire.Reply {
	r.t.Helper()
	h := r.send(conn, frames{}.call(ref, topic, event, payload))
	return h.reply(r.t, ref)
}

// routed returns and removes what was sent by key since the last drain. It keeps the rest.
func (r *rig) routed() []sent { return r.Take(func(s sent) bool { return s.To.IsZero() }) }

// routedOfKind is routed for one kind. The other messages stay.
func (r *rig) routedOfKind(kind envelope.Kind) []sent {
	return r.Take(func(s sent) bool { return s.To.IsZero() && s.Kind == kind })
}

// successor returns another node, which continues with ann from these sections.
func (r *rig) successor(s state.Sections) *rig {
	r.t.Helper()
	next := newRig(r.t)
	next.TakeOver(s)
	return next
}

// entity runs f with ann's entity on its worker.
func (r *rig) entity(f func(w *shard.Worker, p *Entity)) {
	r.t.Helper()
	r.WithEntity(func(w *shard.Worker, e shard.Entity) { f(w, e.(*Entity)) })
}
