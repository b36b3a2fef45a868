package game_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/game/monitor"
	"gamed/protocol"
)

type counter struct{ Count int }

// act makes a handler of a function that needs only its context.
func act[C game.AnyContext](event game.Event[game.None], f func(c C)) game.Handler[counter, C] {
	return game.On(event, func(s *counter, c C, _ game.None) (counter, error) {
		s.Count++
		f(c)
		return *s, nil
	}, game.Anyone)
}

func pushes(p *gametest.Player) (all []string) {
	for _, push := range p.Pushes() {
		all = append(all, push.Event+" "+push.Value.String())
	}
	return all
}

func wantPushes(t *testing.T, p *gametest.Player, want ...string) {
	t.Helper()
	if got := pushes(p); !slices.Equal(got, want) {
		t.Errorf("pushes of %s = %q, want %q", p.Name(), got, want)
	}
}

func TestOnCreate_RunsOncePerLifetime(t *testing.T) {
	room := game.Address{Topic: "x:"}
	w := gametest.New(t, game.Game{Name: "x", Room: game.RoomOf(
		game.OnCreate(func(s *counter, _ *game.RoomContext) { s.Count += 100 }),
		game.Read("get", func(s counter, _ *game.RoomContext, _ game.None) (counter, error) { return s, nil }, game.Anyone),
		game.On("fail", func(*counter, *game.RoomContext, game.None) (game.None, error) { return game.None{}, errors.New("no") }, game.Anyone),
		act("add", func(*game.RoomContext) {}),
		act("close", (*game.RoomContext).Close),
	)})

	ann := w.Player("ann")
	ann.Refused(protocol.CodeInvalid, "x:", "fail", nil)
	ann.Refused(protocol.CodeInvalid, "x:", "get", 7)
	ann.Refused(protocol.CodeNotFound, "x:", "guess", nil)

	if w.State(room) != nil {
		t.Fatal("rejected calls created the room")
	}

	var got []int64
	for _, event := range []string{"get", "add", "get", "close", "get"} {
		got = append(got, ann.OK("x:", event, nil).Int("count"))
		w.Crash(room)
	}
	if want := []int64{100, 101, 101, 102, 100}; !slices.Equal(got, want) {
		t.Errorf("counts = %v, want %v", got, want)
	}
}

// The state that OnClose would have paid out must not vanish because of a bug in OnClose.
func TestPart_StaysUntilOnCloseSucceeds(t *testing.T) {
	for _, who := range []game.Address{{Topic: "x:"}, {Player: "ann", Topic: "x:"}} {
		isBroken := true
		closed := 0
		onClose := func(s *counter) {
			if isBroken {
				panic("on purpose")
			}
			closed += s.Count
		}

		g := game.Game{Name: "x", Room: game.RoomOf(
			act("close", (*game.RoomContext).Close), game.OnClose(func(s *counter, _ *game.RoomContext) { onClose(s) }))}
		if who.Player != "" {
			g.PlayerParts = game.OutliveRoom
			g.Player = game.PlayerOf(
				act("close", (*game.PlayerContext).Close), game.OnClose(func(s *counter, _ *game.PlayerContext) { onClose(s) }))
		}

		w := gametest.New(t, g)
		w.Player("ann").OK("x:", "close", nil)
		w.Crash(who)
		if w.State(who) == nil {
			t.Fatalf("%v is deleted although OnClose panicked", who)
		}

		isBroken = false
		w.Advance(time.Minute)
		if w.State(who) != nil || closed != 1 {
			t.Errorf("%v: state = %x, count seen by OnClose = %d; want no state and 1", who, w.State(who), closed)
		}
	}
}

func TestOnSession(t *testing.T) {
	var heard []string
	w := gametest.New(t, game.Game{Name: "x", Player: game.PlayerOf(game.OnSession(func(s *counter, c *game.PlayerContext, isOnline bool) {
		s.Count++
		heard = append(heard, fmt.Sprint(c.Topic(), " ", s.Count, " ", isOnline, " ", c.HasSession()))
		if isOnline {
			c.Push("bonus", s.Count)
		}
	}))})

	ann := w.Player("ann")
	ann.Drop()
	ann.Resume() // the same session
	wantPushes(t, ann, "bonus 1")
	ann.End()
	ann.Resume()
	ann.Drop()
	w.Advance(2 * time.Minute)

	if want := []string{"x: 1 true true", "x: 2 false false", "x: 3 true true", "x: 4 false false"}; !slices.Equal(heard, want) {
		t.Errorf("OnSession calls = %q, want %q", heard, want)
	}
}

func TestPlayerPart_NotifiedOfEveryMembershipEnd(t *testing.T) {
	left := 0
	w := gametest.New(t, game.Game{
		Name:        "x",
		Room:        game.RoomOf(act("expel", func(c *game.RoomContext) { c.Remove("ann") })),
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(game.OnLeave(func(_ *counter, c *game.PlayerContext) {
			left++
			if c.IsMember() {
				t.Error("IsMember = true in OnLeave, want false")
			}
		})),
	})

	ann := w.Player("ann")
	for i, end := range []func(){
		func() { ann.OK("x:", "leave", nil) },
		func() { ann.OK("x:", "expel", nil) },
		func() { w.Player("bob").OK("x:", "expel", nil) },
		ann.End,
	} {
		ann.OK("x:", "join", nil)
		end()
		if left != i+1 {
			t.Fatalf("OnLeave ran %d times, want %d", left, i+1)
		}
	}
}

func TestFind(t *testing.T) {
	w := gametest.New(t, game.Game{Name: "x", Player: game.PlayerOf(
		act("find", func(c *game.PlayerContext) { monitor.Find(c, "bob") }),
		monitor.OnFound(func(_ *counter, c *game.PlayerContext, player string, isConnected bool, err error) {
			c.Push(player, []bool{err == nil, isConnected})
		}),
	)})

	ann := w.Player("ann")
	bob := w.Player("bob")
	for _, change := range []func(){bob.Resume, bob.Drop, bob.End} {
		change()
		ann.OK("x:", "find", nil)
	}
	wantPushes(t, ann, "bob [true,true]", "bob [true,false]", "bob [false,false]")
}

func TestRand_FollowsSeed(t *testing.T) {
	roll := func(seed uint64) int64 {
		w := gametest.New(t, game.Game{Name: "x", Room: game.RoomOf(
			game.On("roll", func(s *counter, c *game.RoomContext, _ game.None) (counter, error) {
				return counter{c.Rand().IntN(1e9)}, nil
			}, game.Anyone),
		)})
		w.Seed(seed)
		return w.Player("ann").OK("x:", "roll", nil).Int("count")
	}

	if first, again, other := roll(7), roll(7), roll(8); first != again || first == other {
		t.Errorf("seeds 7, 7 and 8 rolled %d, %d and %d; want only the first two equal", first, again, other)
	}
}

func TestCatchUp_LimitedToOncePerSecond(t *testing.T) {
	requests := 0
	w := gametest.New(t, game.Game{
		Name: "x",
		Room: game.RoomOf(act("add", func(*game.RoomContext) {}), crowd.Standing(func(s counter, _ *game.RoomContext) counter {
			requests++
			return s
		})),
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(
			game.On("get", func(_ *counter, c *game.PlayerContext, _ game.None) (counter, error) {
				if crowd.CatchUp(c) {
					return counter{-1}, nil
				}
				return counter{crowd.ReadStanding[counter](c).Count + int(c.Age().Seconds())}, nil
			}),
		),
	})

	ann := w.Player("ann")
	ann.SetLag(100 * time.Second) // the repeated call must keep its age
	var got []int64
	for _, pause := range []time.Duration{0, 0, 999 * time.Millisecond, time.Millisecond} {
		w.Advance(pause)
		ann.OK("x:", "add", nil)
		got = append(got, ann.OK("x:", "get", nil).Int("count"))
	}

	if want := []int64{101, 101, 101, 104}; !slices.Equal(got, want) || requests != 2 {
		t.Errorf("counts = %v with %d requests, want %v with 2", got, requests, want)
	}
}

func TestPeek_LeavesRoundOpen(t *testing.T) {
	w := gametest.New(t, game.Game{
		Name:        "x",
		PlayerParts: game.OutliveRoom,
		Player:      game.PlayerOf(act("vote", func(c *game.PlayerContext) { c.Push("counts", crowd.Add(c, "r", 3, 2)) })),
		Room: game.RoomOf(
			act("peek", func(c *game.RoomContext) { crowd.RoundOf(c, "r").Peek() }),
			act("collect", func(c *game.RoomContext) { crowd.RoundOf(c, "r").Collect() }),
			crowd.OnTally(func(_ *counter, c *game.RoomContext, t crowd.Tally) {
				c.Broadcast(t.Round, []any{t.Slots[3], t.IsFinal})
			}),
		),
	})

	ann := w.Player("ann")
	for _, event := range []string{"join", "vote", "peek", "vote", "collect", "vote"} {
		ann.OK("x:", event, nil)
	}
	wantPushes(t, ann, "counts true", "r [2,false]", "counts true", "r [4,true]", "counts false")
}

func TestTask_AfterCrash(t *testing.T) {
	for _, again := range []bool{false, true} {
		tries := 0
		task := &game.Task[int, int]{Name: "double", MaxAttempts: 2, Backoff: time.Second, RestartOnFailover: again,
			Run: func(_ context.Context, n int) (int, error) {
				tries++
				if tries == 1 {
					return 0, errors.New("not yet")
				}
				return 2 * n, nil
			}}

		w := gametest.New(t, game.Game{Name: "x", Room: game.RoomOf(
			act("start", func(c *game.RoomContext) { _, _ = task.Start(c, 21), task.Start(c, 5); task.Stop(c, 5) }),
			game.OnResult(task, func(_ *counter, c *game.RoomContext, in, out int, err error) {
				c.Broadcast("done", []any{in, out, err == nil})
			}),
		)})

		ann := w.Player("ann")
		ann.OK("x:", "join", nil)
		ann.OK("x:", "start", nil)
		w.Crash(game.Address{Topic: "x:"})
		w.Advance(time.Minute)
		wantPushes(t, ann, map[bool]string{false: "done [21,0,false]", true: "done [21,42,true]"}[again])
	}
}

// An action fails if its result has no handler. Otherwise the result would be dropped silently.
func TestAction_FailsWithoutHandler(t *testing.T) {
	task := &game.Task[int, int]{Name: "t"}
	for name, action := range map[string]func(c *game.RoomContext){
		"Collect": func(c *game.RoomContext) { crowd.RoundOf(c, "r").Collect() },
		"Monitor": func(c *game.RoomContext) { _, _ = monitor.Watch(c, game.Address{Player: "bob"}) },
		"Ask":     func(c *game.RoomContext) { c.Ask(game.Address{Topic: "x:other"}, "q", nil) },
		"Start":   func(c *game.RoomContext) { _ = task.Start(c, 1) },
	} {
		w := gametest.New(t, game.Game{Name: "x", Room: game.RoomOf(act("do", action))})
		if code, _ := w.Player("ann").Call("x:", "do", nil); code != protocol.CodeInternal {
			t.Errorf("%s without a result handler = %s, want internal", name, code)
		}
	}
}
