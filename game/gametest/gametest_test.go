package gametest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/monitor"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// onEvent handles a client's event that has neither a payload nor a reply.
func onEvent[S any, C game.AnyContext](event string, f func(*S, C)) game.Handler[S, C] {
	return game.On(event, func(s *S, c C, _ game.None) (game.None, error) {
		f(s, c)
		return game.None{}, nil
	})
}

// players returns the game "probe", which has only player parts.
func players[S any](handlers ...game.Handler[S, *game.PlayerContext]) game.Game {
	return game.Game{Name: "probe", HasTopic: game.AnyTopic, Player: game.PlayerOf(handlers...)}
}

type count struct{ N int64 }

// describeOutcome returns the code and text of a refusal, or else the value.
func describeOutcome(value any, err error) string {
	if refusal, ok := errors.AsType[*game.Refusal](err); ok {
		return fmt.Sprintf("%s: %s", refusal.Code, refusal.Text)
	}
	return fmt.Sprint(value)
}

// tb is a testing.TB that records failures instead of failing.
type tb struct {
	testing.TB
	errors []string
}

func (t *tb) Helper()                      {}
func (t *tb) Logf(string, ...any)          {}
func (t *tb) Errorf(f string, args ...any) { t.errors = append(t.errors, fmt.Sprintf(f, args...)) }

// Fatalf ends the calling goroutine, as that of a real test does.
func (t *tb) Fatalf(f string, args ...any) {
	t.Errorf(f, args...)
	runtime.Goexit()
}

func (t *tb) has(real *testing.T, text string) {
	real.Helper()
	if len(t.errors) != 1 || !strings.Contains(t.errors[0], text) {
		real.Errorf("errors = %q, want one with %q", t.errors, text)
	}
}

func TestRead_ChangeFailsTest(t *testing.T) {
	increment := func(s map[string]int64, _ *game.PlayerContext, _ game.None) (count, error) {
		s["n"]++
		return count{N: s["n"]}, nil
	}
	f := &tb{TB: t}
	ann := New(f, players(
		game.On("say so", func(s *map[string]int64, c *game.PlayerContext, in game.None) (count, error) {
			return increment(*s, c, in)
		}),
		game.Read("forget", increment),
	)).Player("ann")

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

// forgetful has a marshaler that omits a field.
type forgetful struct{ saved, omitted byte }

func (f forgetful) MarshalBinary() ([]byte, error) { return []byte{f.saved}, nil }

func (f *forgetful) UnmarshalBinary(b []byte) error {
	f.saved = b[0]
	return nil
}

func TestSnapshot_OmittedStateIsLost(t *testing.T) {
	ann := New(t, players(game.On("add", func(f *forgetful, _ *game.PlayerContext, _ game.None) (count, error) {
		f.omitted++
		if f.omitted > 1 {
			t.Error("a field that the marshaler omits survived until the next call")
		}
		f.saved++
		return count{N: int64(f.saved)}, nil
	}))).Player("ann")

	ann.OK("probe:x", "add", nil)
	if got := ann.OK("probe:x", "add", nil).Int("n"); got != 2 {
		t.Errorf("n = %d, want 2", got)
	}
}

func TestPayload_OverwrittenAfterHandler(t *testing.T) {
	var kept game.Payload
	ann := New(t, players(game.OnOther(func(_ *game.None, _ *game.PlayerContext, _ string, in game.Payload) (game.Payload, error) {
		kept = in
		return in, nil
	}))).Player("ann")

	code, got := ann.Call("probe:x", "a", count{N: 1})
	if code != protocol.CodeOK || string(got) != string(game.Encode(count{N: 1})) {
		t.Errorf("Call = %s % x, want ok and the request's payload", code, got)
	}

	if !slices.Equal(kept, game.Payload{0xc1, 0xc1, 0xc1, 0xc1}) {
		t.Errorf("retained payload = % x, want it overwritten with c1", kept)
	}
}

func TestPanic_FailsOneMessage(t *testing.T) {
	w := New(t, players(game.OnOther(func(s *count, c *game.PlayerContext, event string, _ game.Payload) (game.Payload, error) {
		s.N++
		c.Push("counted", nil)
		if event == "break" {
			panic("on purpose")
		}
		return game.Encode(*s), nil
	})))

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
	type entry struct{ MustPanic bool }
	w := New(t, game.Game{Name: "probe", Room: game.RoomOf(game.OnJoin(func(_ *game.None, c *game.RoomContext, in entry) error {
		if c.Player() != "ann" {
			c.Remove("ann")
		}
		if in.MustPanic {
			panic("on purpose")
		}
		return nil
	}))})

	w.Player("ann").OK("probe:x", "join", entry{})
	w.Player("bob").Refused(protocol.CodeInternal, "probe:x", "join", entry{MustPanic: true})
	if got := w.Members("probe:x"); !slices.Equal(got, []string{"ann"}) {
		t.Errorf("Members after the panic = %v, want [ann]", got)
	}

	w.Player("bob").OK("probe:x", "join", entry{})
	if got := w.Members("probe:x"); !slices.Equal(got, []string{"bob"}) {
		t.Errorf("Members = %v, want [bob]", got)
	}
}

func TestCall_DeferredTimesOut(t *testing.T) {
	var heard []string
	w := New(t, players(
		onEvent("never", func(_ *game.None, c *game.PlayerContext) { c.Defer() }),
		game.On("ask", func(_ *game.None, c *game.PlayerContext, replies int64) (game.None, error) {
			c.Ask(game.Address{Player: "bob", Topic: "probe:x"}, "question", replies)
			return game.None{}, nil
		}),
		game.OnAsk("question", func(_ game.None, c *game.PlayerContext, replies int64) (count, error) {
			caller := c.Defer()
			for i := range replies {
				c.Reply(caller, count{N: i + 1}, nil)
			}
			return count{}, nil
		}),
		game.OnReply("question", func(_ *game.None, _ *game.PlayerContext, _ int64, reply count, err error) {
			heard = append(heard, describeOutcome(reply.N, err))
		}),
	))

	ann := w.Player("ann")
	begin := w.Now()
	ann.Refused(protocol.CodeAborted, "probe:x", "never", nil)

	if d := w.Now().Sub(begin); d != part.DeferTimeout {
		t.Errorf("the deferred call timed out after %v, want %v", d, part.DeferTimeout)
	}

	ann.OK("probe:x", "ask", 0)
	w.Advance(part.DeferTimeout - 1)
	if len(heard) != 0 {
		t.Errorf("replies before the deadline = %q, want none", heard)
	}

	w.Advance(1)
	ann.OK("probe:x", "ask", 2)
	want := []string{"aborted: the game deferred the call and never replied", "1"}
	if !slices.Equal(heard, want) {
		t.Errorf("replies = %q, want %q", heard, want)
	}
}

func TestTimers_FireInOrder(t *testing.T) {
	var heard []string
	timer := func(name string) game.Handler[game.None, *game.PlayerContext] {
		return game.OnTimer(name, func(_ *game.None, c *game.PlayerContext) {
			heard = append(heard, "timer "+name+" "+c.Now().Format("05"))
			if name == "a" {
				c.After("a2", time.Second)
			}
		})
	}
	set := onEvent("a", func(_ *game.None, c *game.PlayerContext) {
		c.After("b", 2*time.Second)
		c.After("a", time.Second)
		c.After("never", time.Second)
		c.Cancel("never")
		c.After("b", 3*time.Second)
		c.After("now", 0)
	})

	w := New(t, players(set, timer("a"), timer("a2"), timer("b"), timer("never"), timer("now")))
	w.Player("ann").OK("probe:x", "a", nil)
	w.Advance(time.Minute)
	if want := []string{"timer now 00", "timer a 01", "timer a2 02", "timer b 03"}; !slices.Equal(heard, want) {
		t.Errorf("timers = %q, want %q", heard, want)
	}
}

func TestMonitors(t *testing.T) {
	w := New(t, players(
		onEvent("hello", func(*uint64, *game.PlayerContext) {}),
		onEvent("watch", func(kept *uint64, c *game.PlayerContext) {
			_, _ = monitor.Watch(c, game.Address{Player: "bob"})
			*kept, _ = monitor.Watch(c, game.Address{Player: "bob"})
			_, _ = monitor.Watch(c, game.Address{Player: "nobody"})
			_, _ = monitor.WatchNode(c, "n1")
			_, _ = monitor.WatchWorker(c, "n1", 1)
			_, _ = monitor.WatchWorker(c, "n1", 2)
		}),
		onEvent("stop", func(kept *uint64, c *game.PlayerContext) { monitor.Unwatch(c, *kept) }),
		monitor.OnDown(func(_ *uint64, c *game.PlayerContext, d monitor.Down) {
			c.Push("down", map[string]string{"of": d.Of.Player + d.Of.Topic + d.Node + " " + d.Reason})
		}),
	))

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
	flaky := &game.Task[int, int]{Name: "flaky", MaxAttempts: 3, Backoff: time.Second, Run: func(_ context.Context, n int) (int, error) {
		tries++
		if tries < 3 {
			return 0, errors.New("not yet")
		}
		return n, nil
	}}
	broken := &game.Task[int, int]{Name: "broken", Run: func(context.Context, int) (int, error) { panic("on purpose") }}

	var heard []string
	hear := func(_ *game.None, _ *game.PlayerContext, _, n int, err error) {
		heard = append(heard, describeOutcome(n, err))
	}
	w := New(t, players(
		onEvent("flaky", func(_ *game.None, c *game.PlayerContext) { _ = flaky.Start(c, 1) }),
		onEvent("broken", func(_ *game.None, c *game.PlayerContext) { _ = broken.Start(c, 1) }),
		onEvent("stop", func(_ *game.None, c *game.PlayerContext) { flaky.Stop(c, 1) }),
		game.OnResult(flaky, hear),
		game.OnResult(broken, hear),
	))

	ann := w.Player("ann")
	ann.OK("probe:x", "flaky", nil)
	w.Advance(2999 * time.Millisecond)

	if tries != 2 || len(heard) != 0 {
		t.Errorf("before the last attempt: attempts = %d, results = %q; want 2 and none", tries, heard)
	}

	w.Advance(time.Millisecond)
	ann.OK("probe:x", "broken", nil)
	want := []string{"1", "internal: the task failed"}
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
	w := New(t, game.Game{Name: "probe", Room: game.RoomOf(game.On("a", func(s *count, c *game.RoomContext, _ game.None) (count, error) {
		s.N++
		c.ExpireAfter(time.Minute)
		return *s, nil
	}, game.Anyone))})

	ann := w.Player("ann")
	ann.OK("probe:x", "join", nil)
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
	ann := New(t, players[game.None]()).Player("ann")
	for _, topic := range []string{"", "probe", "other:x", "probe:a b", ":x"} {
		ann.Refused(protocol.CodeNotFound, topic, "x", nil)
	}
}

// No real time passes here, so the result does not depend on the machine's speed.
func TestAdvance_ExplainsDaysOfTicks(t *testing.T) { tier.InFakeTime(t, advanceByDaysOfTicks) }

func advanceByDaysOfTicks(t *testing.T) {
	for expiry, want := range map[time.Duration]string{0: "probe:a still ticks every 50ms", 2 * time.Hour: ""} {
		f := &tb{TB: t}
		var test sync.WaitGroup
		test.Go(func() {
			w := lenient(f, game.Game{Name: "probe", Room: game.RoomOf(
				game.OnCreate(func(_ *count, c *game.RoomContext) {
					c.SetTickInterval(50 * time.Millisecond)
					c.ExpireAfter(expiry)
				}),
				game.OnTick(func(s *count, _ *game.RoomContext) { s.N++ }),
			)})
			w.Player("ann").OK("probe:a", "join", nil)
			w.Advance(72 * time.Hour)
		})
		test.Wait()

		if want != "" {
			f.has(t, want)
		} else if len(f.errors) > 0 {
			t.Errorf("errors for a room that expires after %v = %q, want none", expiry, f.errors)
		}
	}
}

func TestAdvance_ForecastsOnlyWhenSlow(t *testing.T) {
	for _, c := range []struct {
		took, whole time.Duration
		want        bool
	}{
		{took: time.Second, whole: 72 * time.Hour, want: false},
		{took: time.Minute, whole: 2 * time.Hour, want: false},
		{took: time.Minute, whole: 72 * time.Hour, want: true},
	} {
		ticks := tickCount{count: 72_000, last: time.Time{}.Add(c.took)}
		if got := ticks.isEndless(time.Hour, c.whole); got != c.want {
			t.Errorf("isEndless after one hour of %v, which took %v = %t, want %t", c.whole, c.took, got, c.want)
		}
	}
}
