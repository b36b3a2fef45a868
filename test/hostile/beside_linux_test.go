//go:build integration

package hostile

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/slowlink"
	"gamed/internal/testkit/tier"
)

// TestChatFlood_BesideShow: one member sends as much as the limits allow, which is twice what a player with 512 kbit/s can read. That
// player must get each question at most a second after a fast one, and must win.
func TestChatFlood_BesideShow(t *testing.T) {
	const chat, show = "chat:hall", "trivia:hall"
	questions := tier.Pick(6, 6, 15)
	n := start(t)
	ctx := t.Context()

	var (
		mu      sync.Mutex
		came    = map[string][]time.Time{}
		winners atomic.Int64
		answers sync.WaitGroup
	)

	login := func(o client.Options, topics ...string) *client.Client {
		var me atomic.Pointer[client.Client]
		o.OnGap = func(g client.Gap) { t.Errorf("%s: unexpected gap %+v", o.Name, g) }
		o.OnPush = func(p client.Push) {
			switch f := p.Payload.Fields(); p.Event {
			case "question":
				mu.Lock()
				defer mu.Unlock()
				came[o.Name] = append(came[o.Name], time.Now())
				answer := part.NewMap().Int("q", f.Int("q")).Int("choice", 0)
				answers.Go(func() {
					if _, err := me.Load().Call(ctx, show, "answer", answer); err != nil {
						t.Errorf("%s: Call(answer): %v", o.Name, err)
					}
				})
			case "winners":
				winners.Store(1 + f.Int("count"))
			}
		}

		c, err := client.Dial(ctx, []string{n.Players}, o)
		testkit.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		me.Store(c)

		for _, topic := range topics {
			_, err := c.Join(ctx, topic)
			testkit.Must(t, err)
		}
		return c
	}

	flooder := login(client.Options{Name: "flooder"}, chat)
	fast := login(client.Options{Name: "fast"}, chat, show)
	slow := login(client.Options{Name: "slow", Dialer: slowlink.Dialer(64_000)}, chat, show)
	stop := every(t, time.Second/55, func() bool {
		_, err := flooder.Call(ctx, chat, "say", part.NewMap().Text("text", strings.Repeat("x", 2000)))
		return err == nil
	})
	seconds := tier.Pick(4, 4, 2) // a busy machine must not eliminate the slow player
	question := map[string]any{"text": "Which?", "choices": []string{"this", "that"}, "answer": 0, "seconds": seconds}
	_, err := fast.Call(ctx, show, "open", game.Encode(map[string]any{"questions": slices.Repeat([]any{question}, questions), "prize": 10,
		"pause": 0}))
	testkit.Must(t, err)
	_, err = fast.Call(ctx, show, "start", nil)
	testkit.Must(t, err)

	if !testkit.Within(testkit.Timeout, func() bool { return winners.Load() > 0 }) {
		t.Error("timed out waiting for the winners push")
	}

	stop()
	answers.Wait()
	mu.Lock()
	defer mu.Unlock()

	if len(came["slow"]) != questions || len(came["fast"]) != questions || winners.Load()-1 != 2 {
		t.Fatalf("questions = %d fast, %d slow, want all; winners = %d, want 2", len(came["fast"]), len(came["slow"]), winners.Load()-1)
	}

	var late []time.Duration
	for i, at := range came["slow"] {
		late = append(late, at.Sub(came["fast"][i]).Round(time.Millisecond))
	}

	t.Logf("%d connections; the questions came later by %v", slow.Stats().Connects, late)
	tier.CheckTime(t, "the delay of the slow player's questions", slices.Max(late), time.Second)
}
