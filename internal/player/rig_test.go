package player

import (
	"cmp"
	"context"
	"encoding/binary"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/replica/replicatest"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	here     = envelope.NodeID{Name: "here", Boot: 1}
	copyNode = envelope.NodeID{Name: "copy", Boot: 2}
	far      = envelope.NodeID{Name: "far", Boot: 3} // a gateway
)

const ann = envelope.PlayerPrefix + "ann"

// rig is a node without sockets. It has one worker, a router that records what is sent, and a copy.
type rig struct {
	t       *testing.T
	self    envelope.NodeID
	workers *shard.Workers
	pair    *replicatest.Pair
	gate    *tally.Gate
	tallies *tally.Set
	local   *Local
	deps    *Deps
	metrics *Metrics
	split   atomic.Bool // the cluster is degraded
	pool    *tasks.Pool
	work    func(ctx context.Context, arg part.Payload) (part.Payload, error) // the function of all tasks
	refuse  atomic.Bool                                                       // wardens panic when they are told that something is down
	links   atomic.Uint64                                                     // the number of links that have broken

	mu     sync.Mutex // guards what follows
	table  *shard.Table
	sent   []sent
	down   map[string]bool // keys and nodes that cannot be reached
	dead   []actor.DeadLetter
	banned []string

	attempts map[uint64]uint64 // the last one of each request, by its ref. A Reply without an attempt gets it
}

type sent struct {
	node envelope.NodeID // zero: it was sent by key
	envelope.Envelope
}

// run calls f with a rig in a synctest bubble.
func run(t *testing.T, f func(t *testing.T, r *rig)) {
	t.Helper()
	tier.InFakeTime(t, func(t *testing.T) {
		r := newRig(t)
		defer r.workers.Close()
		defer r.pool.Close()
		f(t, r)
	})
}

func newRig(t *testing.T) *rig { return newRigWith(t, store.InMemory) }

func newRigWith(t *testing.T, kind store.Kind) *rig {
	r := &rig{t: t, self: here, attempts: map[uint64]uint64{}, down: map[string]bool{}, gate: tally.NewGate()}
	r.tallies = tally.NewSet(r.gate)
	r.table = tableOf(here, copyNode)
	r.local = NewLocal(r.tallies)

	log := slog.New(slog.DiscardHandler)
	if os.Getenv("GAMED_TEST_LOG") != "" {
		log = slog.Default()
	}

	r.metrics = NewMetrics(prometheus.NewRegistry())
	d := &Deps{SessionTTL: time.Minute, HeartbeatMS: 15000, Degraded: r.split.Load, PlaysCutOff: true,
		Limits: protocol.Limits{Outstanding: MaxOpenCalls}, Metrics: r.metrics}
	d.Deps = entity.Deps{Games: map[string]*part.Game{}, Log: log, Link: r.link,
		OnDeadLetter:  func(l actor.DeadLetter) { r.dead = append(r.dead, l) },
		OnQuarantined: func(key string, _ time.Time) { r.banned = append(r.banned, key) }}
	for _, g := range testGames() {
		d.Games[g.Name] = &g
	}

	d.Games["warden"] = &part.Game{Name: "warden", Player: func(string) part.Player { return &warden{refuse: &r.refuse} }}
	r.work = func(_ context.Context, arg part.Payload) (part.Payload, error) { return arg, nil }
	known := taskGames(r)
	d.Games["worker"] = &part.Game{Name: "worker", Player: func(string) part.Player { return &tasker{tasks: known} }}
	d.Tasks = tasks.New(tasks.Options{Games: d.Games, Answer: r.Route, OnDeadLetter: d.OnDeadLetter, Log: log})
	r.deps = d
	r.pool = d.Tasks

	refused := func(e *envelope.Envelope, why error) {
		if back, toNode, ok := shard.Refuse(e, why); ok && !toNode {
			_ = r.Route(&back)
		}
	}

	r.pair = replicatest.NewPair(ann, kind, func(e *envelope.Envelope, n envelope.NodeID) {
		send := r.Route
		if !n.IsZero() {
			send = func(e *envelope.Envelope) error { return r.ToNode(n, e) }
		}
		if err := send(e); err != nil {
			refused(e, err)
		}
	}, func(key string, f func(*state.Change)) { r.workers.WithCommittedState(key, f) })

	d.Replica = &replica.Policy{Router: r, Partitions: r.pair.Owner}
	options := shard.Options{Dispatch: shard.Single,
		New: func(_ *shard.Worker, key string) shard.Entity { return New(d, r.local, key) },
		Panicked: func(l actor.DeadLetter) {
			if l.Cause != "a handler ended its goroutine" {
				t.Errorf("a panic escaped: %s: %s\n%s", l.What, l.Cause, l.Stack)
			}
		}}

	if kind != store.InMemory {
		options.Load = r.pair.Owner.Load
		options.TakeSaved = r.pair.Owner.Take
	}

	r.workers = shard.NewWorkers(options)
	return r
}

// tableOf returns a table in which owner has every partition.
func tableOf(owner, copyNode envelope.NodeID) *shard.Table {
	t := &shard.Table{Term: 1, OwnerTerm: 1, Nodes: []envelope.NodeID{owner, copyNode}}
	for p := range shard.Partitions {
		t.Owner[p] = 0
		t.PartitionTerm[p] = 1
	}
	return t
}

func (r *rig) link(envelope.NodeID) uint64 { return r.links.Load() }

// Self implements replica.Router, like the next three methods.
func (r *rig) Self() envelope.NodeID { return r.self }

func (r *rig) Table() *shard.Table {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.table
}

func (r *rig) Route(e *envelope.Envelope) error {
	r.mu.Lock()
	e.Term = r.table.PartitionTerm[shard.PartitionOf(e.Key)]
	if r.down[e.Key] {
		r.mu.Unlock()
		return shard.ErrNoLink
	}
	r.mu.Unlock()

	if e.Key == ann {
		e.Partition = shard.PartitionOf(e.Key)
		return r.workers.Post(e)
	}

	r.note(envelope.NodeID{}, e)
	return nil
}

func (r *rig) ToNode(n envelope.NodeID, e *envelope.Envelope) error {
	r.mu.Lock()
	if r.down[n.Name] {
		r.mu.Unlock()
		return shard.ErrNoLink
	}
	r.mu.Unlock()

	switch e.Kind {
	case envelope.StartTask:
		envelope.Open(e, r.pool.Start)
	case envelope.StopTask:
		envelope.Open(e, r.pool.Stop)
	default:
		r.note(n, e)
	}
	return nil
}

// speak makes the copy acknowledge again, beginning with the changes that it held back.
func (r *rig) speak() {
	r.pair.Mute(false)
	synctest.Wait()
}

func (r *rig) hush() { r.pair.Mute(true) }

func (r *rig) reach(name string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down[name] = !ok
}

func (r *rig) note(n envelope.NodeID, e *envelope.Envelope) {
	c := *e
	c.Payload = slices.Clone(e.Payload)
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.Kind.IsCall() {
		c.Ref = cmp.Or(c.Ref, c.Attempt) // so that a test can answer any request by a ref
		r.attempts[c.Ref] = c.Attempt
	}
	r.sent = append(r.sent, sent{n, c})
}

// drain returns and removes everything that was sent so far.
func (r *rig) drain() []sent {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	out := r.sent
	r.sent = nil
	return out
}

// post sends ann a message, and waits until nothing happens any more.
func (r *rig) post(e envelope.Envelope) {
	r.t.Helper()
	e.Key, e.Partition = ann, shard.PartitionOf(ann)
	if e.Kind == envelope.Reply {
		r.mu.Lock()
		e.Attempt = cmp.Or(e.Attempt, r.attempts[e.Ref])
		r.mu.Unlock()
	}
	if err := r.workers.Post(&e); err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
}

// hello says hello on a connection, and returns the WELCOME.
func (r *rig) hello(conn uint64, session string, seen ...protocol.Seen) protocol.Welcome {
	r.t.Helper()
	e := envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Session: session, Role: part.AnyRole,
		Payload: helloPayload(protocol.Hello{Seen: seen})}
	r.sayHello(e)
	w := r.conn(conn)
	if w.welcome == nil {
		r.t.Fatalf("no welcome on connection %d: %+v", conn, w)
	}
	return *w.welcome
}

func helloPayload(h protocol.Hello) []byte { return envelope.NewHello(ann, far, 0, "", h).Payload }

// leftSession returns the session that a Leave names.
func leftSession(s sent) string { return envelopetest.As[membership.Leave](&s.Envelope).Session }

func resumeOf(s sent) membership.Resume { return envelopetest.As[membership.Resume](&s.Envelope) }

// sayHello sends a HELLO like a gateway whose socket is open. If the gateway is asked, it confirms that.
func (r *rig) sayHello(e envelope.Envelope) {
	r.t.Helper()
	r.post(e)
	r.mu.Lock()
	i := slices.IndexFunc(r.sent, func(s sent) bool { return s.Conn == e.Conn && s.Kind == envelope.AskOpen })
	if i >= 0 {
		e.Ref = r.sent[i].Ref
		r.sent = slices.Delete(r.sent, i, i+1)
	}
	r.mu.Unlock()
	if i >= 0 {
		e.Flags |= envelope.FlagConfirm
		r.post(e)
	}
}

// heard has everything that was sent to a connection.
type heard struct {
	welcome *protocol.Welcome
	goaway  *protocol.Goaway
	replies []protocol.Reply
	pushes  []protocol.Push
	raw     [][]byte // the replies' frames
	probes  int      // questions whether the connection is still open
	asked   bool     // this question was asked of a connection that wants to take over
}

func (h heard) reply(t *testing.T, ref uint64) protocol.Reply {
	t.Helper()
	for _, r := range h.replies {
		if r.Ref == ref {
			return r
		}
	}
	t.Fatalf("no reply to %d: %+v", ref, h.replies)
	return protocol.Reply{}
}

// conn returns what was sent to a connection since the last drain, and keeps the rest.
func (r *rig) conn(conn uint64) heard {
	r.t.Helper()
	var h heard
	var rest []sent
	for _, s := range r.drain() {
		if s.Kind.ToEntity() || s.Conn != conn {
			rest = append(rest, s)
			continue
		}
		h.asked = h.asked || s.Kind == envelope.AskOpen
		if s.Kind == envelope.AskSeen {
			h.probes++
		}
		h.parse(r.t, s.Payload)
	}

	r.mu.Lock()
	r.sent = append(rest, r.sent...)
	r.mu.Unlock()
	return h
}

func (h *heard) parse(t *testing.T, b []byte) {
	t.Helper()
	for len(b) > 0 {
		n := 4 + int(binary.BigEndian.Uint32(b))
		body := b[4:n]
		kind, _ := protocol.FrameKind(body)
		switch kind {
		case protocol.KindWelcome:
			w, ok := protocol.ParseWelcome(body)
			if !ok {
				t.Fatal("bad welcome")
			}
			h.welcome = &w
		case protocol.KindGoaway:
			g, ok := protocol.ParseGoaway(body)
			if !ok {
				t.Fatal("bad goaway")
			}
			h.goaway = &g
		case protocol.KindReply:
			p, ok := protocol.ParseReply(body)
			if !ok {
				t.Fatal("bad reply")
			}
			h.replies = append(h.replies, p)
			h.raw = append(h.raw, b[:n])
		case protocol.KindPush:
			p, ok := protocol.ParsePush(body)
			if !ok {
				t.Fatal("bad push")
			}
			h.pushes = append(h.pushes, p)
		default:
			t.Fatalf("frame of kind %d", kind)
		}
		b = b[n:]
	}
}

// frames is one read of calls.
type frames []byte

func (f frames) call(ref uint64, topic, event string, payload part.Payload) frames {
	return protocol.AppendCall(f, ref, topic, event, payload)
}

// send sends ann the calls of one read, and returns what was sent to the connection.
func (r *rig) send(conn uint64, f frames) heard {
	r.t.Helper()
	r.post(envelope.Envelope{Kind: envelope.Frames, Conn: conn, Node: far, Payload: f})
	return r.conn(conn)
}

// call sends one call, which must be answered at once.
func (r *rig) call(conn, ref uint64, topic, event string, payload part.Payload) protocol.Reply {
	r.t.Helper()
	h := r.send(conn, frames{}.call(ref, topic, event, payload))
	return h.reply(r.t, ref)
}

// routed returns and removes what was sent by key since the last drain. It keeps the rest.
func (r *rig) routed() []sent { return r.takeRouted(func(sent) bool { return true }) }

// routedOfKind is routed for one kind. The other messages stay.
func (r *rig) routedOfKind(kind envelope.Kind) []sent {
	return r.takeRouted(func(s sent) bool { return s.Kind == kind })
}

func (r *rig) takeRouted(isWanted func(sent) bool) (out []sent) {
	var rest []sent
	for _, s := range r.drain() {
		if s.node.IsZero() && isWanted(s) {
			out = append(out, s)
		} else {
			rest = append(rest, s)
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.sent = append(rest, r.sent...)
	return out
}

// successor returns another node, which continues with ann from these sections.
func (r *rig) successor(s state.Sections) *rig {
	r.t.Helper()
	next := newRig(r.t)
	next.self.Boot = boots.Add(1)
	next.table = tableOf(next.self, copyNode)
	if err := next.workers.Restore(ann, s); err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
	return next
}

// copy returns the other node's copy of ann.
func (r *rig) copy() state.Sections {
	synctest.Wait()
	s, _ := r.pair.Copy.Peek(ann)
	return s
}

// boots counts the boot ids of successors.
var boots atomic.Uint64

func init() { boots.Store(100) }

// entity runs f with ann's entity on its worker.
func (r *rig) entity(f func(w *shard.Worker, p *Entity)) {
	r.t.Helper()
	err := r.workers.WithEntitySync(ann, time.Second, func(w *shard.Worker, e shard.Entity) {
		if e == nil {
			r.t.Error("ann is not in memory")
			return
		}
		w.WithEntity(ann, func(e shard.Entity) { f(w, e.(*Entity)) })
	})
	if err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
}
