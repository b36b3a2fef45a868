//go:build integration

package cli

import (
	"io"
	"log/slog"
	"strings"
	"testing"

	"gamed/games"
	"gamed/internal/cli/catalog"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
	"gamed/internal/node"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// oneNode runs a node in this process until the test ends.
func oneNode(t *testing.T) node.Addrs {
	t.Helper()
	tier.SkipUnderRace(t, "it runs a node in real time")
	cfg := config.Default()
	cfg.Node = "a"
	cfg.Listen = "127.0.0.1:0"
	cfg.Mesh = "127.0.0.1:0"
	cfg.Gossip = "127.0.0.1:0"
	cfg.Admin = "127.0.0.1:0"

	s, err := node.New(Program{Games: catalog.Of(games.All()...)}.NodeOptions(cfg, slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	go func() { done <- s.Run(t.Context()) }()
	t.Cleanup(func() { // the test's context is already canceled
		if err := <-done; err != nil {
			t.Error(err)
		}
	})

	testkit.Await(t, "the node to be ready", func() bool { ok, _ := s.Ready(); return ok })
	return s.Addrs()
}

func TestPlay_Interactive(t *testing.T) {
	a := oneNode(t)
	tm := newTerminal()
	r, in := io.Pipe()
	tm.Stdin = r
	code := make(chan int, 1)
	go func() { code <- tm.run("play", "--addr", a.Players, "--as", "ann") }()

	for _, line := range []string{"help", "say hi", "join", "join chat:lobby", "say hi there", "deposit 5", "balance",
		`call echo: anything {"a":[1,"b"]}`,
		"call", "dance", "answer 1", "join trivia:friday..2"} {
		say(t, in, line)
	}

	testkit.Await(t, "the push of ann's own message", tm.has("[chat:lobby] ann: hi there"))
	say(t, in, "bye")
	if c := <-code; c != cmdkit.ExitOK {
		t.Fatalf("exit code %d, want 0: %s", c, tm.err.String())
	}

	in.Close()
	out := tm.out.String()
	for _, want := range []string{"* connected to a", "deposit <amount>", "join a topic first", "join needs a topic", `"members":["ann"]`,
		`+ {"balance":5}`, `+ {"a":[1,"b"]}`, "call needs a topic", `unknown command "dance"`, `"phase":"lobby"`} {
		if !strings.Contains(out, want) {
			t.Errorf("output is missing %q:\n%s", want, out)
		}
	}
}

func TestPlay_ScriptReceivesPushes(t *testing.T) {
	a := oneNode(t)
	testkit.Await(t, "a push to be printed before play exits", func() bool {
		tm := newTerminal()
		tm.Stdin = strings.NewReader("join chat:lobby\nsay hi\n")
		if code := tm.run("play", "--addr", a.Players, "--as", "bob"); code != cmdkit.ExitOK {
			t.Fatalf("exit code %d, want 0: %s%s", code, tm.out.String(), tm.err.String())
		}
		return tm.has("[chat:lobby] bob: hi")()
	})
}
