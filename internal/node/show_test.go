//go:build integration

package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"gamed/games/trivia"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// A network partition begins during a show. Both sides may continue it, or neither if its state is unreachable.
// Soon after the network has healed, the show ends, and the announced winners have their prizes.
func TestShow_NetworkPartition(t *testing.T) {
	t.Parallel()
	for _, n := range []int{2, 3} {
		for _, split := range []time.Duration{0, 6 * time.Second} { // a single question, or the whole show
			t.Run(fmt.Sprint(n, " nodes, for ", split), func(t *testing.T) {
				t.Parallel()
				nodes := startCluster(t, n, playsOn)
				one := nodes[:1]
				rest := nodes[1:]
				players := []*gambler{dial(t, "ann", nodes[0]), dial(t, "bob", nodes[n-1]), dial(t, "cat", nodes[0])}

				show := trivia.Show{Prize: 100, Pause: 1}
				for range 2 {
					show.Questions = append(show.Questions, trivia.Question{Text: "?", Choices: []string{"a", "b"}, Seconds: 4})
				}

				players[0].call("trivia:split", "open", show.Payload())
				for _, p := range players {
					p.call("trivia:split", "join", nil)
				}

				filled(t, nodes)
				players[0].call("trivia:split", "start", nil)
				cut(true, one, rest)
				answering(t, players)
				apart(t, one, rest)
				<-time.After(split)
				cut(false, one, rest)
				whole(t, nodes)
				testkit.Await(t, "the end of the show", func() bool {
					f := players[0].call("trivia:split", "join", nil)
					return f.Text("phase") == "over"
				})
				names, share := players[0].winners()
				t.Logf("%q won %d each", names, share)

				for _, name := range names {
					if got := balance(t, name, nodes[0]); got < share {
						t.Errorf("balance of %s = %d, want at least %d", name, got, share)
					}
				}
			})
		}
	}
}

// answering makes the players answer each question correctly until the test ends.
func answering(t *testing.T, players []*gambler) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	t.Cleanup(cancel)

	for _, p := range players {
		wg.Go(func() {
			for answered := int64(0); ctx.Err() == nil; <-time.After(20 * time.Millisecond) {
				if f := p.last("question"); f.Has("q") && f.Int("q") > answered {
					_, _ = p.Call(ctx, "trivia:split", "answer", part.NewMap().Int("q", f.Int("q")).Int("choice", 0)) // on one side this may come too late
					answered = f.Int("q")
				}
			}
		})
	}
}

// last returns the last push of an event, or an empty one.
func (p *gambler) last(event string) (f part.Fields) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.pushes {
		if x.Event == event {
			f = x.Payload.Fields()
		}
	}
	return f
}

// winners returns the names and the share that were announced to the player.
func (p *gambler) winners() (names []string, share int64) {
	f := p.last("winners")
	for _, b := range f.List("names") {
		c := wire.NewCursor(b)
		name, _ := c.Text()
		names = append(names, string(name))
	}
	return names, f.Int("share")
}
