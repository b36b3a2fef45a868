package game_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

// loggingTest collects what gametest logs.
type loggingTest struct {
	testing.TB
	log strings.Builder
}

func (l *loggingTest) Logf(format string, args ...any) { fmt.Fprintf(&l.log, format+"\n", args...) }

func TestTask_ExposesOnlyRefusalText(t *testing.T) {
	for want, failure := range map[string]error{
		"the task failed": errors.New("GET /verify?key=SECRET"),
		"unknown receipt": fmt.Errorf("key=SECRET: %w", game.Refuse(protocol.CodeForbidden, "unknown receipt")),
	} {
		var got error
		verify := &game.Task[int, int]{Name: "verify", Run: func(context.Context, int) (int, error) { return 0, failure }}
		buy := func(_ *int, c *game.PlayerContext, _ game.None) (game.None, error) {
			return game.None{}, verify.Start(c, 1)
		}
		verified := func(_ *int, _ *game.PlayerContext, _, _ int, err error) { got = err }

		logged := &loggingTest{TB: t}
		w := gametest.New(logged, game.Game{Name: "shop", Player: game.PlayerOf(game.On("buy", buy), game.OnResult(verify, verified))})
		w.Player("ann").OK("shop:", "buy", nil)
		if fmt.Sprint(got) != want || !strings.Contains(logged.log.String(), "a task failed") {
			t.Errorf("OnResult got %q, want %q; the log has %q", got, want, logged.log.String())
		}
	}
}

func TestLog_NamesTheHandler(t *testing.T) {
	logged := &loggingTest{TB: t}
	w := gametest.New(logged, game.Game{Name: "paint", Room: game.RoomOf(
		game.On("dot", func(_ *int, c *game.RoomContext, _ game.None) (game.None, error) {
			c.Log().Debug("painted", "dots", 1)
			c.After("dry", time.Second)
			return game.None{}, nil
		}, game.Anyone),
		game.OnTimer("dry", func(_ *int, c *game.RoomContext) { c.Log().Info("dried") }))})
	w.Player("ann").OK("paint:cat", "dot", nil)
	w.Advance(time.Second)

	want := "level=DEBUG msg=painted game=paint topic=paint:cat player=ann event=dot dots=1\n" +
		"level=INFO msg=dried game=paint topic=paint:cat event=dry\n"
	if got := logged.log.String(); got != want {
		t.Errorf("log =\n%swant\n%s", got, want)
	}
}
