//go:build integration

package loadtest_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/internal/loadtest/command"
	"gamed/loadtest"
	"gamed/protocol"
)

type counter struct{ Count int }

func (c *counter) add(_ *game.PlayerContext, in struct{ By int }) (counter, error) {
	if in.By < 0 {
		return *c, errors.New("by: want no negative number")
	}
	c.Count += in.By
	return *c, nil
}

func (c *counter) crash(*game.PlayerContext, game.None) (game.None, error) {
	return game.None{}, game.Refuse(protocol.CodeInternal, "out of order")
}

// startServer returns the address of a node that has no game but counter.
func startServer(t *testing.T) string {
	counters := game.Game{Name: "counter", Player: game.PlayerOf(game.On("add", (*counter).add), game.On("crash", (*counter).crash))}
	n, err := gamed.New(gamed.Options{Games: []game.Game{counters}},
		"--listen=127.0.0.1:0", "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan error)
	go func() { done <- n.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	if err := n.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n.Addrs().Players
}

// Each scenario ignores its errors. The exit code must still report them.
func TestScenario_FailureNeverPasses(t *testing.T) {
	addr := startServer(t)
	up := map[string]int{"by": 1}
	down := map[string]int{"by": -1}
	type ctx = context.Context
	for name, c := range map[string]struct {
		turn func(ctx, *loadtest.Player)
		code int
		says string
	}{
		"healthy":      {func(c ctx, p *loadtest.Player) { p.Call(c, "counter:", "add", up) }, 0, "call counter add"},
		"healthy cast": {func(c ctx, p *loadtest.Player) { p.Cast(c, "counter:", "add", up) }, 0, "cast counter add"},
		"allowed":      {func(c ctx, p *loadtest.Player) { p.Call(c, "counter:", "add", down, protocol.CodeInvalid) }, 0, "PASSED"},
		"refused":      {func(c ctx, p *loadtest.Player) { p.Call(c, "counter:", "add", down) }, 1, "want no negative number"},
		"refused cast": {func(c ctx, p *loadtest.Player) { p.Cast(c, "counter:", "add", down) }, 1, "call_refused"},
		"no event":     {func(c ctx, p *loadtest.Player) { p.Cast(c, "counter:", "sub", up) }, 1, "no such event"},
		"internal":     {func(c ctx, p *loadtest.Player) { p.Call(c, "counter:", "crash", nil) }, 1, "out of order"},
		"no game":      {func(c ctx, p *loadtest.Player) { p.Call(c, "echo:", "say", nil) }, 2, `the server has no game "echo"`},
		"own check":    {func(_ ctx, p *loadtest.Player) { p.Check("sums", false, "1 is not 2") }, 1, "1 is not 2"},
		"panic":        {func(ctx, *loadtest.Player) { panic("a mistake") }, 1, "panic: a mistake"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play := func(ctx context.Context, p *loadtest.Player) error {
				p.Login(ctx, client.Options{})
				for turn := range p.Turns(ctx) {
					c.turn(turn, p)
				}
				return nil
			}

			scenario := command.ScenarioOf(loadtest.Scenario{Name: "count", Players: 5, Stages: "500ms:60", Play: play})
			program := command.Program{Name: "counter load", Scenarios: []command.Scenario{scenario}}
			var out strings.Builder
			code := program.Run(t.Context(), []string{"--addr", addr, "--seed", "1"}, nil, &out, &out)
			if code != c.code || !strings.Contains(out.String(), c.says) {
				t.Errorf("exit code %d, want %d and %q\n%s", code, c.code, c.says, &out)
			}
		})
	}
}
