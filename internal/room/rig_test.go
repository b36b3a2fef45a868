package room

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/poison"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/testkit/entitytest"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	here     = entitytest.OwnerNode
	copyNode = entitytest.CopyNode
	far      = entitytest.GatewayNode
)

const (
	topic = "club:a"
	key   = "club/a"
)

// rig is the test harness. It runs the room club:a.
type rig struct {
	*entitytest.Harness

	t         *testing.T
	watchlist *Watchlist
	deps      *Deps
	games     map[string]*part.Game // a test may change them before its first message
	ref       uint64                // the ref of the last call that the method as made
}

type sent = entitytest.Sent

func run(t *testing.T, f func(t *testing.T, r *rig)) {
	t.Helper()
	tier.InFakeTime(t, func(t *testing.T) {
		r := newRig(t)
		defer r.Close()
		f(t, r)
	})
}

func newRig(t *testing.T) *rig { return newRigWithDispatch(t, shard.Single) }

func newRigWithDispatch(t *testing.T, dispatch shard.Dispatch) *rig {
	g := part.Game{Name: "club",
		Room: part.SingleKind(part.Capabilities{Tasks: clubTasks, WatchesConnections: true, HasStanding: true},
			func() part.Room { return &club{} })}
	r := &rig{t: t, watchlist: &Watchlist{}, games: map[string]*part.Game{g.Name: &g}}
	local := &Local{}
	local.Thread = new(poison.Thread)

	r.Harness = entitytest.New(t, entitytest.Options{
		Key:       key,
		Games:     r.games,
		Table:     entitytest.NewTable(1, here, copyNode, far),
		Store:     store.InMemory,
		Dispatch:  dispatch,
		NewEntity: func(key string) shard.Entity { return New(r.deps, local, key) },
		OnUnsent:  r.returnUnsent,
	})
	r.deps = &Deps{Deps: r.Deps, Metrics: NewMetrics(prometheus.NewRegistry()), Watchlist: r.watchlist}
	return r
}

// returnUnsent tells the room about a message that did not reach its relay.
func (r *rig) returnUnsent(e *envelope.Envelope, _ error) {
	if e.Kind < envelope.Push || e.Kind > envelope.RollCall {
		return
	}

	unsent := *e
	unsent.Payload = slices.Clone(e.Payload)
	_ = r.Workers.WithEntity(key, func(w *shard.Worker, room shard.Entity) { room.(*Entity).HandleUnsent(w, &unsent) })
}

// of returns everything that was sent of one kind, and drops the rest.
func (r *rig) of(kind envelope.Kind) (out []sent) {
	for _, s := range r.Drain() {
		if s.Kind == kind {
			out = append(out, s)
		}
	}
	return out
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

// as makes a call, and returns everything that was sent because of it, and its reply.
func (r *rig) as(player, event string, payload part.Payload) ([]sent, sent) {
	r.t.Helper()
	r.ref++
	r.Post(call(player, r.ref, event, payload))

	all := r.Drain()
	for _, s := range all {
		if s.Kind == envelope.Reply && s.Key == envelope.PlayerPrefix+player && s.Ref == r.ref {
			if reply := (membership.JoinReply{}); s.Flags.Has(envelope.FlagStanding) && envelope.Unmarshal(s.Payload, &reply) == nil {
				s.Payload = reply.View
			}
			return all, s
		}
	}

	r.t.Fatalf("no reply to %s in %+v", event, all)
	return nil, sent{}
}

// ok is like as, for a call that must succeed.
func (r *rig) ok(player, event string, payload part.Payload) ([]sent, part.Fields) {
	r.t.Helper()
	all, a := r.as(player, event, payload)
	if a.Event != "ok" {
		r.t.Fatalf("%s %s: reply = %s %s, want ok", player, event, a.Event, a.Payload)
	}
	return all, part.Payload(a.Payload).Fields()
}

func text(s string) part.Payload { return part.NewMap().Text("text", s).Payload() }

// home runs f with the room's entity on its worker.
func (r *rig) home(f func(w *shard.Worker, h *Entity)) {
	r.t.Helper()
	r.WithEntity(func(w *shard.Worker, e shard.Entity) { f(w, e.(*Entity)) })
}

// successor returns another node, which continues with the room.
func (r *rig) successor(s state.Sections) *rig {
	r.t.Helper()
	next := newRig(r.t)
	next.ref = r.ref
	next.TakeOver(s)
	return next
}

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

func kinds(list []sent) string {
	var out []string
	for _, s := range list {
		out = append(out, fmt.Sprintf("%v→%s%s", s.Kind, s.To.Name, s.Key))
	}
	return fmt.Sprint(out)
}

// club is a room with one event for each behavior under test. It is hand-written, because no game can join and leave as it does.
type club struct {
	part.NoHooks
	n    int64
	owes part.Caller
}

var clubTasks = map[string]*part.Task{
	"late": {Run: func(ctx context.Context, arg part.Payload) (part.Payload, error) { <-ctx.Done(); return nil, ctx.Err() },
		Timeout: time.Second},
	"echo": {Run: func(_ context.Context, arg part.Payload) (part.Payload, error) { return arg, nil }},
}

func (*club) View(*part.Context, string) part.Payload { return part.EmptyMap }

func (r *club) OnCall(c *part.Context, m *part.Message) {
	f := m.Payload.Fields()
	me := m.From.Player
	switch m.Event {
	case "join":
		fresh := addSender(c)
		if fresh {
			tellOthers(c, "joined", me)
		}
		c.Reply(r.state(c).Bool("fresh", fresh))
	case "leave":
		removeMember(c, me)
		c.Reply(r.state(c))
	case "set_bobs_group": // to or from the spectators
		c.Roster.SetGroup("bob", f.Text("text"))
		c.AddEffect(part.Effect{Kind: part.EffectGroup, Name: "bob"})
		c.AddEffect(part.Effect{Kind: part.EffectSeat, Name: "bob"})
	case "kick":
		removeMember(c, f.Text("text"))
	case "turn": // joins and leaves within one message
		addSender(c)
		removeMember(c, me)
	case "again": // leaves and rejoins
		removeMember(c, me)
		addSender(c)
	case "say":
		r.n++
		c.Changed()
		c.Reply(part.NewMap().Int("offset", int64(c.PushToStream("said", part.NewMap().Text("text", f.Text("text")), part.ClassKept))))
	case "who":
		c.Reply(r.state(c))
	case "boom":
		r.n++
		c.Changed()
		c.PushToStream("said", nil, part.ClassKept)
		for _, name := range []string{"bob", "ann", "cyn"} {
			removeMember(c, name)
		}
		addSender(c)
		panic("boom")
	case "tick":
		c.AddEffect(part.Effect{Kind: part.EffectTickInterval, After: 50 * time.Millisecond})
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
	case "enter": // joins without a push
		addSender(c)
	case "group":
		if c.Roster.SetGroup(me, f.Text("text")) {
			c.AddEffect(part.Effect{Kind: part.EffectGroup, Name: me})
		}
	case "except":
		announce(c, part.Effect{Name: me})
	case "send":
		announce(c, part.Effect{Address: part.Address{Player: f.Text("text")}})
	case "to":
		announce(c, part.Effect{Group: f.Text("text"), Name: me})
	case "latest":
		announce(c, part.Effect{Class: part.ClassLatest, Key: f.Text("text")})
	case "droppable":
		announce(c, part.Effect{Class: part.ClassDroppable, Name: me})
	case "news":
		c.PublishStanding(r.Standing(c), false)
	case "collect":
		c.Collect(part.FinalTally("r"))
	case "ask":
		for range f.Int("times") {
			c.Ask(part.Address{Player: "zoe", Topic: "bank:"}, "question", nil, "tag")
		}
	case "go":
		c.AddEffect(part.Effect{Kind: part.EffectStartTask, Event: f.Text("text"), Payload: m.Payload.Clone(), Name: "task"})
	case "stop":
		c.AddEffect(part.Effect{Kind: part.EffectStopTask, Name: "task"})
	case "watch":
		c.AddEffect(part.Effect{Kind: part.EffectWatch, Ref: 1 + c.Rand.Uint64N(1<<32), Address: part.Address{Player: f.Text("text")}})
	case "expire":
		r.n++
		c.Changed()
		c.ExpireAfter(time.Duration(f.Int("ms")) * time.Millisecond)
	case "after":
		c.After("alarm", time.Duration(f.Int("ms"))*time.Millisecond)
	case "owe": // the reply follows when "pay" comes
		r.n++
		r.owes = c.Defer()
		c.Changed()
	case "pay":
		if code := f.Text("text"); code != "" {
			c.AddEffect(part.Effect{Kind: part.EffectReply, To: r.owes, Reply: part.Failed(protocol.Code(code), -1, "no")})
		} else {
			c.ReplyTo(r.owes, part.NewMap().Int("n", r.n))
		}
	case "defer":
		to := c.Defer()
		addSender(c)
		c.ReplyTo(to, r.state(c))
	}
}

func addSender(c *part.Context) (isNew bool) {
	isNew = c.Roster.Join()
	if isNew {
		c.AddEffect(part.Effect{Kind: part.EffectJoined, Name: c.Message.From.Player})
	}
	return isNew
}

func removeMember(c *part.Context, player string) {
	if c.Roster.Remove(player) {
		c.AddEffect(part.Effect{Kind: part.EffectLeft, Name: player})
	}
}

// announce pushes outside the stream. push has the receivers and the class.
func announce(c *part.Context, push part.Effect) {
	push.Kind = part.EffectSend
	push.Event = "moved"
	push.Payload = part.EmptyMap
	c.AddEffect(push)
}

// tellOthers pushes an event about a player to the other members, outside the stream.
func tellOthers(c *part.Context, event, player string) {
	c.AddEffect(part.Effect{Kind: part.EffectSend, Event: event, Payload: part.NewMap().Text("player", player).Payload(), Name: player})
}

func (r *club) state(c *part.Context) *part.Map {
	var names []string
	c.Roster.Each(func(p string) bool { names = append(names, p); return len(names) < 1000 })
	return part.NewMap().Int("n", r.n).Raw("members", part.PayloadOf(names)).Int("offset", int64(c.StreamOffset()))
}

func (r *club) OnLeave(c *part.Context, player string) {
	tellOthers(c, "left", player)
}

func (r *club) OnConnection(c *part.Context, player string, isConnected bool) {
	event := map[bool]string{false: "dropped", true: "resumed"}[isConnected]
	tellOthers(c, event, player)
}

func (r *club) OnReply(c *part.Context, _ string, status protocol.Code, _ part.Payload) {
	r.n++
	c.Changed()
	c.PushToStream("answered", part.NewMap().Text("status", string(status)), part.ClassKept)
}

func (r *club) OnTimer(c *part.Context, _ string) {
	if r.n < 2 {
		panic("not yet")
	}
	c.PushToStream("rang", nil, part.ClassKept)
}

func (r *club) OnDown(c *part.Context, d part.Down) {
	c.AddEffect(part.Effect{Kind: part.EffectCast, Address: d.Of, Event: string(d.Reason), Payload: part.EmptyMap})
}

func (*club) Standing(*part.Context) part.Payload { return part.EmptyMap }

func (r *club) OnTally(c *part.Context, _ part.TallyRequest, t part.Tally, missing part.Uncounted) {
	if t.Slots[0] == 13 && r.n == 0 {
		panic("not now")
	}
	c.PushToStream("sum", part.NewMap().Raw("slots", part.PayloadOf(t.Slots[:])).Int("uncounted", int64(missing.Players)), part.ClassKept)
}

func (r *club) Snapshot(dst []byte) []byte {
	dst = wire.AppendUint(wire.AppendInt(dst, r.n), r.owes.Ref)
	return wire.AppendStr(wire.AppendStr(dst, r.owes.Key), r.owes.Session)
}

func (r *club) Restore(b []byte) error {
	cur := wire.NewCursor(b)
	r.n, _ = cur.Int()
	ref, _ := cur.Int()
	key, _ := cur.Text()
	session, ok := cur.Text()
	r.owes = (part.Caller{Ref: uint64(ref), Client: true, Key: string(key), Session: string(session)})
	if !ok {
		return errors.New("club: malformed state")
	}
	return nil
}
