package gametest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// probe is a game whose handlers are functions of the test.
type probe struct {
	part.NoHooks
	call   func(p *probe, c *part.Context, m *part.Message)
	n      int64
	secret int64 // not in the snapshot
}

func (p *probe) Call(c *part.Context, m *part.Message) { p.call(p, c, m) }

func (p *probe) Snapshot(dst []byte) []byte { return wire.AppendInt(dst, p.n) }

func (p *probe) Restore(b []byte) error {
	return part.Payload(b).Decode(&p.n)
}

// hearing is a probe that reports the calls of its hooks.
type hearing struct {
	*probe
	heard func(c *part.Context, what string)
}

func (h hearing) Answered(c *part.Context, tag string, code protocol.Code, p part.Payload) {
	h.heard(c, fmt.Sprintf("answered %s %s %s", tag, code, Value{nil, game.Payload(p)}))
}
func (h hearing) Timer(c *part.Context, name string)  { h.heard(c, "timer "+name) }
func (h hearing) Left(c *part.Context, player string) { h.heard(c, "left "+player) }

// playerKind is game.PlayerOf for a hand-written part.
func playerKind(caps part.Capabilities, create func() part.Player) func(string) game.Player {
	kind := part.NewKind(caps, create)
	return func(string) game.Player { return kind }
}

// roomKind is game.RoomOf for a hand-written part.
func roomKind(caps part.Capabilities, create func() part.Room) func(string) game.Room {
	kind := part.NewKind(caps, create)
	return func(string) game.Room { return kind }
}

func players(call func(p *probe, c *part.Context, m *part.Message)) game.Game {
	return game.Game{Name: "probe", HasTopic: game.AnyTopic,
		Player: playerKind(part.Capabilities{}, func() part.Player { return &probe{call: call} })}
}

// tb is a testing.TB that records failures instead of failing.
type tb struct {
	testing.TB
	errors []string
}

func (t *tb) Helper()                      {}
func (t *tb) Logf(string, ...any)          {}
func (t *tb) Errorf(f string, args ...any) { t.errors = append(t.errors, fmt.Sprintf(f, args...)) }

func (t *tb) has(real *testing.T, text string) {
	real.Helper()
	if len(t.errors) != 1 || !strings.Contains(t.errors[0], text) {
		real.Errorf("errors = %q, want one with %q", t.errors, text)
	}
}

func TestChanged_OmissionFailsTest(t *testing.T) {
	f := &tb{TB: t}
	ann := New(f, players(func(p *probe, c *part.Context, m *part.Message) {
		p.n++
		if m.Event == "say so" {
			c.Changed()
		}
		c.Reply(part.NewMap().Int("n", p.n))
	})).Player("ann")

	ann.OK("probe:x", "say so", nil)
	if len(f.errors) != 0 {
		t.Errorf("errors = %q, want none", f.errors)
	}
	if got := ann.OK("probe:x", "forget", nil).Int("n"); got != 2 {
		t.Errorf("n = %d in the handler, want 2", got)
	}

	f.has(t, "must only read it")
	if got := ann.OK("probe:x", "say so", nil).Int("n"); got != 2 {
		t.Errorf("n = %d, want 2: the uncommitted change must be discarded", got)
	}
}

func TestSnapshot_OmittedStateIsLost(t *testing.T) {
	ann := New(t, players(func(p *probe, c *part.Context, m *part.Message) {
		p.secret++
		if p.secret > 1 {
			t.Error("a field that Snapshot omits survived until the next call")
		}
		p.n++
		c.Changed()
		c.Reply(part.NewMap().Int("n", p.n))
	})).Player("ann")

	ann.OK("probe:x", "a", nil)
	if got := ann.OK("probe:x", "b", nil).Int("n"); got != 2 {
		t.Errorf("n = %d, want 2", got)
	}
}

func TestPayload_OverwrittenAfterHandler(t *testing.T) {
	var kept game.Payload
	ann := New(t, players(func(_ *probe, c *part.Context, m *part.Message) {
		kept = game.Payload(m.Payload)
		c.ReplyPayload(m.Payload)
	})).Player("ann")
	sent := part.NewMap().Int("a", 1).Payload()
	code, got := ann.Call("probe:x", "a", sent)
	if code != protocol.CodeOK || string(got) != string(part.NewMap().Int("a", 1).Payload()) {
		t.Errorf("Call = %s % x, want ok and the request's payload", code, got)
	}
	if !slices.Equal(kept, game.Payload{0xc1, 0xc1, 0xc1, 0xc1}) {
		t.Errorf("retained payload = % x, want it overwritten with c1", kept)
	}
}

func TestPanic_FailsOneMessage(t *testing.T) {
	w := New(t, players(func(p *probe, c *part.Context, m *part.Message) {
		p.n++
		c.Changed()
		c.Push("counted", nil)
		c.Reply(part.NewMap().Int("n", p.n))
		if m.Event == "break" {
			panic("on purpose")
		}
	}))

	ann := w.Player("ann")
	ann.OK("probe:x", "a", nil)
	ann.Refused(protocol.CodeInternal, "probe:x", "break", nil)
	if got := ann.OK("probe:x", "a", nil).Int("n"); got != 2 || w.Panics() != 1 {
		t.Errorf("n = %d, %d panics; want 2, 1", got, w.Panics())
	}
	if got := len(ann.Pushes()); got != 2 {
		t.Errorf("%d pushes, want 2", got)
	}

}

func TestPanic_RollsBackMembership(t *testing.T) {
	g := game.Game{Name: "probe", Room: roomKind(part.Capabilities{}, func() part.Room {
		return &probe{call: func(_ *probe, c *part.Context, m *part.Message) {
			c.Roster.Each(func(name string) bool { return c.Leave(name) })
			c.Join()
			if m.Event == "break" {
				panic("on purpose")
			}
		}}
	})}

	w := New(t, g)
	w.Player("ann").OK("probe:x", "a", nil)
	w.Player("bob").Refused(protocol.CodeInternal, "probe:x", "break", nil)
	if got := w.Members("probe:x"); !slices.Equal(got, []string{"ann"}) {
		t.Errorf("Members after the panic = %v, want [ann]", got)
	}

	w.Player("bob").OK("probe:x", "a", nil)
	if got := w.Members("probe:x"); !slices.Equal(got, []string{"bob"}) {
		t.Errorf("Members = %v, want [bob]", got)
	}
}

func TestCall_DeferredTimesOut(t *testing.T) {
	var heard []string
	g := players(nil)
	g.PlayerParts = game.OutliveRoom
	g.Player = playerKind(part.Capabilities{}, func() part.Player {
		return hearing{&probe{call: func(_ *probe, c *part.Context, m *part.Message) {
			switch m.Event {
			case "never":
				c.Defer()
			case "twice":
				c.ReplyTo(c.Defer(), part.NewMap().Int("a", 1))
				c.ReplyTo(c.To, part.NewMap().Int("a", 2))
			default:
				c.Call(part.Address{Player: "bob", Topic: "probe:x"}, m.Event[5:], nil, "tag")
			}
		}}, func(_ *part.Context, what string) { heard = append(heard, what) }}
	})

	w := New(t, g)
	ann := w.Player("ann")
	begin := w.Now()
	ann.Refused(protocol.CodeAborted, "probe:x", "never", nil)

	if d := w.Now().Sub(begin); d != part.DeferTimeout {
		t.Errorf("the deferred call timed out after %v, want %v", d, part.DeferTimeout)
	}

	ann.OK("probe:x", "call never", nil)
	w.Advance(part.DeferTimeout - 1)
	if len(heard) != 0 {
		t.Errorf("replies before the deadline = %q, want none", heard)
	}

	w.Advance(1)
	ann.OK("probe:x", "call twice", nil)
	want := []string{`answered tag aborted {"message":"the game deferred the call and never replied"}`, `answered tag ok {"a":1}`}
	if !slices.Equal(heard, want) {
		t.Errorf("replies = %q, want %q", heard, want)
	}
}

func TestTimers_FireInOrder(t *testing.T) {
	var heard []string
	g := players(nil)
	g.PlayerParts = game.OutliveRoom
	g.Player = playerKind(part.Capabilities{}, func() part.Player {
		return hearing{&probe{call: func(_ *probe, c *part.Context, _ *part.Message) {
			c.After("b", 2*time.Second)
			c.After("a", time.Second)
			c.After("never", time.Second)
			c.Cancel("never")
			c.After("b", 3*time.Second)
			c.After("now", 0)
		}}, func(c *part.Context, what string) {
			heard = append(heard, what+" "+c.Now().Format("05"))
			if what == "timer a" {
				c.After("a2", time.Second)
			}
		}}
	})

	w := New(t, g)
	w.Player("ann").OK("probe:x", "a", nil)
	w.Advance(time.Minute)
	if want := []string{"timer now 00", "timer a 01", "timer a2 02", "timer b 03"}; !slices.Equal(heard, want) {
		t.Errorf("timers = %q, want %q", heard, want)
	}
}

// guard counts the Downs that it gets.
type guard struct{ probe }

func (g *guard) Down(c *part.Context, d part.Down) {
	g.n++
	c.Changed()
	c.Push("down", part.NewMap().Text("of", d.Of.Player+d.Of.Topic+d.Node+" "+string(d.Reason)).Int("n", g.n))
}

func TestMonitors(t *testing.T) {
	var kept uint64
	g := game.Game{Name: "probe", HasTopic: game.AnyTopic,
		Player: playerKind(part.Capabilities{}, func() part.Player {
			return &guard{probe{call: func(_ *probe, c *part.Context, m *part.Message) {
				switch m.Event {
				case "watch":
					_, _ = c.Monitor(part.Address{Player: "bob"})
					kept, _ = c.Monitor(part.Address{Player: "bob"})
					_, _ = c.Monitor(part.Address{Player: "nobody"})
					_, _ = c.MonitorNode("n1")
					_, _ = c.MonitorWorker("n1", 1)
					_, _ = c.MonitorWorker("n1", 2)
				case "stop":
					c.Demonitor(kept)
				}
			}}}
		})}

	w := New(t, g)
	ann := w.Player("ann")
	bob := w.Player("bob")
	bob.OK("probe:x", "hello", nil)
	ann.OK("probe:x", "watch", nil)
	ann.OK("probe:x", "stop", nil)
	w.WorkerDown("n1", 1)
	w.WorkerDown("n1", 1)
	w.NodeDown("n1")
	bob.End()

	var heard []string
	for _, p := range ann.Pushes() {
		heard = append(heard, p.Text("of"))
	}
	if want := []string{"nobody noproc", "n1 crashed", "n1 noconnection", "n1 noconnection", "bob ended"}; !slices.Equal(heard, want) {
		t.Errorf("Down notifications = %q, want %q", heard, want)
	}
}

func TestTasks(t *testing.T) {
	tries := 0
	var heard []string
	g := players(nil)
	g.PlayerParts = game.OutliveRoom
	g.Player = playerKind(part.Capabilities{}, func() part.Player {
		return hearing{&probe{call: func(_ *probe, c *part.Context, m *part.Message) {
			if m.Event == "stop" {
				c.StopTask("flaky")
				return
			}
			if err := c.Go(m.Event, part.NewMap().Int("a", 1), m.Event); err != nil {
				c.Fail(protocol.CodeNotFound, "%v", err)
			}
		}}, func(_ *part.Context, what string) { heard = append(heard, what) }}
	})

	tasks := map[string]*part.Task{
		"flaky": {MaxAttempts: 3, Backoff: time.Second, Run: func(_ context.Context, arg part.Payload) (part.Payload, error) {
			tries++
			if tries < 3 {
				return nil, errors.New("not yet")
			}
			return arg, nil
		}},
		"broken": {Run: func(context.Context, part.Payload) (part.Payload, error) { panic("on purpose") }},
	}

	g.PlayerParts = game.OutliveRoom
	g.Room = roomKind(part.Capabilities{Tasks: tasks}, func() part.Room { return part.Stateless{} })
	w := New(t, g)
	ann := w.Player("ann")
	ann.Refused(protocol.CodeNotFound, "probe:x", "nothing", nil)
	ann.OK("probe:x", "flaky", nil)
	w.Advance(2999 * time.Millisecond)

	if tries != 2 || len(heard) != 0 {
		t.Errorf("before the last attempt: attempts = %d, results = %q; want 2 and none", tries, heard)
	}

	w.Advance(time.Millisecond)
	ann.OK("probe:x", "broken", nil)
	want := []string{`answered flaky ok {"a":1}`, `answered broken internal {"message":"the task failed"}`}
	if !slices.Equal(heard, want) || w.Panics() != 1 {
		t.Errorf("results = %q with %d panics, want %q with 1", heard, w.Panics(), want)
	}

	tries = 0
	ann.OK("probe:x", "flaky", nil)
	ann.OK("probe:x", "stop", nil)
	w.Advance(time.Minute)

	if tries != 1 || len(heard) != 2 {
		t.Errorf("after StopTask: attempts = %d, results = %q; want 1 and no new result", tries, heard)
	}
}

func TestExpiry(t *testing.T) {
	g := game.Game{Name: "probe", Room: roomKind(part.Capabilities{}, func() part.Room {
		return &probe{call: func(p *probe, c *part.Context, m *part.Message) {
			p.n++
			c.Changed()
			c.Join()
			c.ExpireAfter(time.Minute)
			c.Reply(part.NewMap().Int("n", p.n))
		}}
	})}

	w := New(t, g)
	ann := w.Player("ann")
	ann.OK("probe:x", "a", nil)
	w.Advance(time.Minute - 1)

	if got := ann.OK("probe:x", "a", nil).Int("n"); got != 2 {
		t.Errorf("n before the expiry = %d, want 2", got)
	}

	w.Advance(time.Minute)
	if len(w.Members("probe:x")) != 0 || w.State(game.Address{Topic: "probe:x"}) != nil {
		t.Error("the expired room still has members or state")
	}
	if got := ann.OK("probe:x", "a", nil).Int("n"); got != 1 {
		t.Errorf("n after the expiry = %d, want 1", got)
	}
}

func TestUnknownTopics(t *testing.T) {
	ann := New(t, players(nil)).Player("ann")
	for _, topic := range []string{"", "probe", "other:x", "probe:a b", ":x"} {
		ann.Refused(protocol.CodeNotFound, topic, "x", nil)
	}
}
