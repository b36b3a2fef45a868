package room

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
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
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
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

const (
	topic = "club:a"
	key   = "club/a"
)

// rig is a room without sockets. It has one worker, a router that records what is sent, and a copy that acknowledges.
type rig struct {
	watchlist *Watchlist
	deps      *Deps

	t       *testing.T
	self    envelope.NodeID
	workers *shard.Workers
	pair    *replicatest.Pair
	pool    *tasks.Pool
	games   map[string]*part.Game // a test may change them before its first message
	ref     uint64                // the ref of the last call that the method as made

	mu     sync.Mutex // guards what follows
	table  *shard.Table
	sent   []sent
	down   map[envelope.NodeID]bool
	dead   []actor.DeadLetter
	banned []string

	attempts map[uint64]uint64 // the last one of each request, by its ref. A Reply without an attempt gets it
}

type sent struct {
	node envelope.NodeID // zero: it was sent by key
	envelope.Envelope
}

func run(t *testing.T, f func(t *testing.T, r *rig)) {
	t.Helper()
	tier.InFakeTime(t, func(t *testing.T) {
		r := newRig(t)
		defer r.workers.Close()
		defer r.pool.Close()
		f(t, r)
	})
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, self: here, attempts: map[uint64]uint64{}, down: map[envelope.NodeID]bool{}, table: tableOf(1, here, copyNode, far)}
	d := &Deps{Metrics: NewMetrics(prometheus.NewRegistry()), Watchlist: &Watchlist{}}
	r.watchlist = d.Watchlist
	r.deps = d
	d.Deps = entity.Deps{Games: map[string]*part.Game{}, Log: slog.New(slog.DiscardHandler),
		Link:          func(envelope.NodeID) uint64 { return 0 },
		OnDeadLetter:  func(l actor.DeadLetter) { r.dead = append(r.dead, l) },
		OnQuarantined: func(key string, _ time.Time) { r.banned = append(r.banned, key) }}
	g := part.Game{Name: "club", Room: func(string) part.Room { return &club{} }}
	d.Games[g.Name] = &g
	d.Tasks = tasks.New(tasks.Options{Games: d.Games, Answer: func(e *envelope.Envelope) error { return r.workers.Post(e) },
		OnDeadLetter: d.OnDeadLetter, Log: d.Log})
	r.pool = d.Tasks
	r.games = d.Games
	local := &Local{}

	refused := func(e *envelope.Envelope, _ error) {
		if e.Kind < envelope.Push || e.Kind > envelope.RollCall {
			return
		}
		c := *e
		c.Payload = slices.Clone(e.Payload)
		_ = r.workers.WithEntity(key, func(w *shard.Worker, ent shard.Entity) { ent.(*Entity).HandleUnsent(w, &c) })
	}

	r.pair = replicatest.NewPair(key, store.InMemory, func(e *envelope.Envelope, n envelope.NodeID) {
		send := r.Route
		if !n.IsZero() {
			send = func(e *envelope.Envelope) error { return r.ToNode(n, e) }
		}
		if err := send(e); err != nil {
			refused(e, err)
		}
	}, func(key string, f func(*state.Change)) { r.workers.WithCommittedState(key, f) })

	d.Replica = &replica.Policy{Router: r, Partitions: r.pair.Owner}
	r.workers = shard.NewWorkers(shard.Options{Dispatch: shard.Single,
		New:      func(_ *shard.Worker, key string) shard.Entity { return New(d, local, key) },
		Panicked: func(l actor.DeadLetter) { t.Errorf("a panic escaped: %s: %s\n%s", l.What, l.Cause, l.Stack) }})
	return r
}

// tableOf returns a table in which the first node owns everything and the second is the copy.
func tableOf(term uint64, nodes ...envelope.NodeID) *shard.Table {
	t := &shard.Table{Term: term, OwnerTerm: term, Nodes: nodes}
	for p := range shard.Partitions {
		t.Owner[p] = 0
		t.PartitionTerm[p] = term
	}
	return t
}

// Self implements replica.Router, like the next three methods.
func (r *rig) Self() envelope.NodeID { return r.self }

func (r *rig) Table() *shard.Table {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.table
}

func (r *rig) Route(e *envelope.Envelope) error {
	r.note(envelope.NodeID{}, e)
	return nil
}

func (r *rig) ToNode(n envelope.NodeID, e *envelope.Envelope) error {
	r.mu.Lock()
	down := r.down[n]
	r.mu.Unlock()

	if down {
		return shard.ErrNoLink
	}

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

func (r *rig) set(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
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

// of returns everything that was sent of one kind, and drops the rest.
func (r *rig) of(kind envelope.Kind) (out []sent) {
	for _, s := range r.drain() {
		if s.Kind == kind {
			out = append(out, s)
		}
	}
	return out
}

func (r *rig) post(e envelope.Envelope) {
	r.t.Helper()
	e.Key, e.Partition = key, shard.PartitionOf(key)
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

// call makes a client's call to the room, in the form in which the player's entity forwards it.
func call(player string, ref uint64, event string, payload part.Payload) envelope.Envelope {
	return envelope.Envelope{Kind: envelope.Call, Topic: topic, Event: event, From: envelope.PlayerPrefix + player, FromTopic: topic, Ref: ref,
		Flags: envelope.FlagClient, Payload: payload, Conn: connOf(player), Node: far, Session: "session-of-" + player}
}

func leave(player string, ref uint64) envelope.Envelope {
	e := membership.NewCall(envelope.PlayerPrefix+player, topic, &membership.Leave{Session: "session-of-" + player})
	e.Ref = ref
	return e
}

func resume(player string, conn uint64, seen *uint64, maxReplay int) envelope.Envelope {
	m := membership.Resume{Session: "session-of-" + player, Node: far, Conn: conn, Seen: seen, MaxReplay: maxReplay}
	e := membership.NewCall(envelope.PlayerPrefix+player, topic, &m)
	e.Ref = 77
	return e
}

func connOf(player string) uint64 { return uint64(player[0]) }

// as makes a call, and returns everything that was sent because of it, and its answer.
func (r *rig) as(player, event string, payload part.Payload) ([]sent, sent) {
	r.t.Helper()
	r.ref++
	r.post(call(player, r.ref, event, payload))

	all := r.drain()
	for _, s := range all {
		if s.Kind == envelope.Reply && s.Key == envelope.PlayerPrefix+player && s.Ref == r.ref {
			return all, s
		}
	}

	r.t.Fatalf("no answer to %s: %+v", event, all)
	return nil, sent{}
}

// ok is like as, for a call that must succeed.
func (r *rig) ok(player, event string, payload part.Payload) ([]sent, part.Fields) {
	r.t.Helper()
	all, a := r.as(player, event, payload)
	if a.Event != "ok" {
		r.t.Fatalf("%s %s: %s %s", player, event, a.Event, a.Payload)
	}
	return all, part.Payload(a.Payload).Fields()
}

func text(s string) part.Payload { return part.NewMap().Text("text", s).Payload() }

// home runs f with the room's entity on its worker.
func (r *rig) home(f func(w *shard.Worker, h *Entity)) {
	r.t.Helper()
	if err := r.workers.WithEntitySync(key, time.Second, func(w *shard.Worker, e shard.Entity) { f(w, e.(*Entity)) }); err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
}

// successor returns another node, which continues with the room.
func (r *rig) successor(s state.Sections) *rig {
	r.t.Helper()
	next := newRig(r.t)
	next.self.Boot = boots.Add(1)
	next.table = tableOf(1, next.self, copyNode, far)
	next.ref = r.ref
	if err := next.workers.Restore(key, s); err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
	return next
}

// copy returns the other node's copy of the room.
func (r *rig) copy() state.Sections {
	synctest.Wait()
	s, _ := r.pair.Copy.Peek(key)
	return s
}

// boots counts the boot ids of successors.
var boots atomic.Uint64

func init() { boots.Store(100) }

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

func kinds(list []sent) string {
	var out []string
	for _, s := range list {
		out = append(out, fmt.Sprintf("%v→%s%s", s.Kind, s.node.Name, s.Key))
	}
	return fmt.Sprint(out)
}

// club is a room that does what the event says.
type club struct {
	n    int64
	owes part.ReplyTo
}

var clubTasks = map[string]*part.Task{
	"late": {Run: func(ctx context.Context, arg part.Payload) (part.Payload, error) { <-ctx.Done(); return nil, ctx.Err() },
		Timeout: time.Second},
	"echo": {Run: func(_ context.Context, arg part.Payload) (part.Payload, error) { return arg, nil }},
}

func (r *club) Task(name string) *part.Task { return clubTasks[name] }

func (r *club) Call(c *part.Context, m *part.Message) {
	f := m.Payload.Fields()
	me := m.From.Player
	switch m.Event {
	case "join":
		fresh := c.Join()
		if fresh {
			c.Broadcast("joined", part.NewMap().Text("player", me), part.Except(me))
		}
		c.Reply(r.state(c).Bool("fresh", fresh))
	case "leave":
		c.Leave(me)
		c.Reply(r.state(c))
	case "kick":
		c.Leave(f.Text("text"))
	case "turn": // in and out within one message
		c.Join()
		c.Leave(me)
	case "again": // out and in
		c.Leave(me)
		c.Join()
	case "say":
		r.n++
		c.Changed()
		c.Reply(part.NewMap().Int("offset", int64(c.Broadcast("said", part.NewMap().Text("text", f.Text("text"))))))
	case "who":
		c.Reply(r.state(c))
	case "boom":
		r.n++
		c.Changed()
		c.Broadcast("said", nil)
		for _, name := range []string{"bob", "ann", "cyn"} {
			c.Leave(name)
		}
		c.Join()
		panic("boom")
	case "tick":
		c.Every(50 * time.Millisecond)
	case "save":
		r.n++
		c.Durable()
	case "try":
		c.Outcome().MayChange = true
		if r.n == 0 {
			c.Fail(protocol.CodeInvalid, "nothing is there")
		}
	case "step":
		r.n++
		c.Changed()
	case "latest":
		c.Broadcast("at", nil, part.Latest(f.Text("text")))
	case "droppable":
		c.Broadcast("tick", nil, part.Droppable(), part.Except(me))
	case "news":
		c.Notify("news", nil)
	case "collect":
		c.Collect("r")
	case "ask":
		for range f.Int("times") {
			c.Call(part.Address{Player: "zoe", Topic: "bank:"}, "question", nil, "tag")
		}
	case "go":
		if err := c.Go(f.Text("text"), m.Payload.Clone(), "task"); err != nil {
			c.Fail(protocol.CodeBusy, "%v", err)
		}
	case "stop":
		c.StopTask("task")
	case "watch":
		if _, err := c.Monitor(part.Address{Player: f.Text("text")}); err != nil {
			c.Fail(protocol.CodeBusy, "%v", err)
		}
	case "expire":
		r.n++
		c.Changed()
		c.ExpireAfter(time.Duration(f.Int("ms")) * time.Millisecond)
	case "after":
		c.After("alarm", time.Duration(f.Int("ms"))*time.Millisecond)
	case "owe": // the answer follows when "pay" comes
		r.n++
		r.owes = c.Defer()
		c.Changed()
	case "pay":
		if code := f.Text("text"); code != "" {
			c.FailTo(r.owes, protocol.Code(code), "no")
		} else {
			c.ReplyTo(r.owes, part.NewMap().Int("n", r.n))
		}
	case "defer":
		to := c.Defer()
		c.Join()
		c.ReplyTo(to, r.state(c))
	}
}

func (r *club) state(c *part.Context) *part.Map {
	var names []string
	c.Roster.Each(func(p string) bool { names = append(names, p); return len(names) < 1000 })
	return part.NewMap().Int("n", r.n).Raw("members", part.PayloadOf(names)).Int("offset", int64(c.StreamOffset()))
}

func (r *club) Left(c *part.Context, player string) {
	c.Broadcast("left", part.NewMap().Text("player", player), part.Except(player))
}

func (r *club) Connected(c *part.Context, player string, isConnected bool) {
	event := map[bool]string{false: "dropped", true: "resumed"}[isConnected]
	c.Broadcast(event, part.NewMap().Text("player", player), part.Except(player))
}

func (r *club) Answered(c *part.Context, _ string, status protocol.Code, _ part.Payload) {
	r.n++
	c.Changed()
	c.Broadcast("answered", part.NewMap().Text("status", string(status)))
}

func (r *club) Timer(c *part.Context, _ string) {
	if r.n < 2 {
		panic("not yet")
	}
	c.Broadcast("rang", nil)
}

func (r *club) Down(c *part.Context, d part.Down) { c.Cast(d.Of, string(d.Reason), nil) }

func (r *club) Retell(c *part.Context, round string) {
	c.Notify("retold", part.NewMap().Text("round", round))
}

func (r *club) Collected(c *part.Context, round string, t part.Tally, missing part.Uncounted) {
	if t.Slots[0] == 13 && r.n == 0 {
		panic("not now")
	}
	c.Broadcast("sum", part.NewMap().Raw("slots", part.PayloadOf(t.Slots[:])).Int("uncounted", int64(missing.Players)))
}

func (r *club) Snapshot(dst []byte) []byte {
	dst = protocol.AppendUint(protocol.AppendInt(dst, r.n), r.owes.Ref)
	return protocol.AppendStr(protocol.AppendStr(dst, r.owes.Key), r.owes.Session)
}

func (r *club) Restore(b []byte) error {
	cur := protocol.NewCursor(b)
	r.n, _ = cur.Int()
	ref, _ := cur.Int()
	key, _ := cur.Text()
	session, ok := cur.Text()
	r.owes = (part.ReplyTo{Ref: uint64(ref), Client: true, Key: string(key), Session: string(session)})
	if !ok {
		return errors.New("club: malformed state")
	}
	return nil
}
