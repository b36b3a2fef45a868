package game_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/protocol"
)

// errorCounter counts the errors that gametest reports for exceeded limits, and passes the others on.
type errorCounter struct {
	testing.TB
	count int
}

func (c *errorCounter) Errorf(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); strings.Contains(text, " bytes") {
		c.count++
	} else {
		c.Error(text)
	}
}

func expectingErrors(t *testing.T) testing.TB {
	c := &errorCounter{TB: t}
	t.Cleanup(func() {
		if c.count == 0 {
			t.Error("gametest has not reported the exceeded limit")
		}
	})
	return c
}

type askSize struct{ Count, Bytes int }

type askBlob struct{ Data []byte }

func askingGame(results map[string]int) game.Game {
	return game.Game{Name: "asking", Room: game.RoomOf(
		game.On("ask", func(_ *int, c *game.RoomContext, in askSize) (game.None, error) {
			for range in.Count {
				c.Ask(game.Address{Topic: "asking:b"}, "size", askBlob{Data: make([]byte, in.Bytes)})
			}
			return game.None{}, nil
		}),
		game.OnAsk("size", func(_ int, _ *game.RoomContext, in askBlob) (int, error) { return len(in.Data), nil }),
		game.OnReply("size", func(_ *int, _ *game.RoomContext, _ askBlob, _ int, err error) { results[fmt.Sprint(err)]++ }))}
}

func TestAsk_TooLargeIsRejectedAtSender(t *testing.T) {
	results := map[string]int{}
	w := gametest.New(expectingErrors(t), askingGame(results))
	ann := w.Player("ann")
	ann.OK("asking:a", "join", nil)
	code, reply := ann.Call("asking:a", "ask", askSize{Count: 1, Bytes: 5 << 20})
	if code != protocol.CodeInvalid || !strings.Contains(string(reply), "3 MiB") || len(results) > 0 {
		t.Errorf("ask = %s %q with the results %v, want invalid with the limit, and none", code, reply, results)
	}
}

func TestAsk_BeyondTheLimitSaysNotSent(t *testing.T) {
	results := map[string]int{}
	w := gametest.New(t, askingGame(results))
	ann := w.Player("ann")
	ann.OK("asking:a", "join", nil)
	ann.OK("asking:a", "ask", askSize{Count: 4100})
	w.Advance(time.Second)
	for err, count := range results {
		if len(results) != 2 || err != "<nil>" && (count != 4 || !strings.Contains(err, "not sent")) {
			t.Errorf("results = %v, want 4096 replies, and 4 errors that say not sent", results)
		}
	}
}

func TestTimer_FailingBacksOff(t *testing.T) {
	runs := 0
	w := gametest.New(expectingErrors(t), game.Game{Name: "failing", Room: game.RoomOf(
		game.OnCreate(func(_ *int, c *game.RoomContext) { c.After("end", time.Second) }),
		game.OnTimer("end", func(_ *int, c *game.RoomContext) {
			runs++
			c.Broadcast("ranking", make([]int, protocol.MaxValues))
		}))})
	w.Player("ann").OK("failing:a", "join", nil)
	w.Advance(time.Minute)
	if runs != 6 {
		t.Errorf("the timer ran %d times in a minute, want 6: after 1, 2, 4, 8, 16 and 32 s", runs)
	}
}

func TestStanding_TooLargeUndoesItsHandler(t *testing.T) {
	w := gametest.New(expectingErrors(t), game.Game{Name: "large", Room: game.RoomOf(
		crowd.Standing(func(size int, _ *game.RoomContext) askBlob { return askBlob{Data: make([]byte, size)} }),
		game.On("grow", func(size *int, c *game.RoomContext, in askSize) (game.None, error) {
			*size += in.Bytes
			crowd.PublishStanding(c)
			return game.None{}, nil
		}))})
	ann := w.Player("ann")
	ann.OK("large:a", "join", nil)
	ann.Refused(protocol.CodeInvalid, "large:a", "grow", askSize{Bytes: 5 << 20})
	ann.OK("large:a", "grow", askSize{Bytes: 400 << 10})
}

func TestTask_RefusesLargeArgument(t *testing.T) {
	task := &game.Task[[]byte, int]{Name: "count", Run: func(_ context.Context, b []byte) (int, error) { return len(b), nil }}
	ann := gametest.New(t, game.Game{Name: "x", Player: game.PlayerOf(
		game.On("start", func(_ *game.None, c *game.PlayerContext, bytes int) (game.None, error) {
			return game.None{}, task.Start(c, make([]byte, bytes))
		}),
		game.OnResult(task, func(*game.None, *game.PlayerContext, []byte, int, error) {}),
	)}).Player("ann")

	const headerBytes = 3
	ann.OK("x:", "start", 16<<10-headerBytes)
	ann.Refused(protocol.CodeInvalid, "x:", "start", 16<<10-headerBytes+1)
}
