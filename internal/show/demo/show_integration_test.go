//go:build integration

package demo

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/cli/subprocess"
	"gamed/internal/testkit"
)

func TestShowRun_HostsShow(t *testing.T) {
	t.Parallel()
	a := oneNode(t)
	file := filepath.Join(t.TempDir(), "show.json")
	if err := os.WriteFile(file, []byte(`{"questions":[{"text":"First?","choices":["yes","no"],"answer":0,"seconds":5},
		{"text":"Second?","choices":["yes","no"],"answer":1,"seconds":5}],"prize":10,"pause":0.1}`), 0o600); err != nil {
		t.Fatal(err)
	}

	ann := newTerminal()
	r, in := io.Pipe()
	ann.Stdin = r
	played := make(chan int, 1)
	go func() { played <- ann.run("play", "--addr", a.Players, "--as", "ann", "--join", "trivia:friday") }()

	host := newTerminal()
	hosted := make(chan int, 1)
	go func() {
		hosted <- host.run("show", "run", "--addr", a.Players, "friday", file, "--wait-players", "1", "--prize", "100", "-o", "json")
	}()
	testkit.Await(t, "the first question", ann.has("First?"))
	say(t, in, "answer 1")
	testkit.Await(t, "the second question", ann.has("Second?"))
	say(t, in, "answer 2")

	if code := <-hosted; code != exitOK {
		t.Errorf("show run: exit code = %d, want 0: %s", code, host.err.String())
	}

	say(t, in, "balance")
	testkit.Await(t, "the prize", ann.has(`{"balance":100}`))
	for _, want := range []string{"Right! You are still in trivia:friday", "The show is over: 1 winner, 100 each: ann"} {
		testkit.Await(t, want, ann.has(want)) // bye drops the pushes that are not printed yet
	}

	say(t, in, "bye")
	if code := <-played; code != exitOK {
		t.Errorf("play: exit code = %d, want 0: %s", code, ann.err.String())
	}

	in.Close()
	var events []string
	for line := range strings.Lines(host.out.String()) {
		var l struct{ Event string }
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			t.Fatalf("decoding output line %q: %v", line, err)
		}
		events = append(events, l.Event)
		if l.Event == "winners" && !strings.Contains(line, `"names":["ann"]`) {
			t.Errorf("winners = %s, want only ann", line)
		}
	}

	if got := strings.Join(events, " "); got != "question result question result winners" {
		t.Errorf("the host's events = %s, want question result question result winners", got)
	}
}

func TestShowRun_TimesOutWithoutPlayers(t *testing.T) {
	t.Parallel()
	a := oneNode(t)
	host := newTerminal()
	host.Stdin = strings.NewReader(`[{"text":"x?","choices":["a","b"],"answer":0}]`)
	if code := host.run("show", "run", "--addr", a.Players, "friday", "-", "--wait-players", "1", "--wait-timeout",
		"500ms"); code != exitFinding ||
		!strings.Contains(host.err.String(), "fewer than 1 player came within 500ms") {
		t.Errorf("exit code = %d, stderr = %q; want 1 and a timeout waiting for players", code, host.err.String())
	}
}

// oneNode runs a node until the test ends.
func oneNode(t *testing.T) *subprocess.Process {
	t.Helper()
	p := testkit.Serve(t, exec.Command("gamed"))
	testkit.Await(t, "the node to be healthy", func() bool { return newTerminal().run("health", "--admin", p.Admin) == exitOK })
	return p
}

// gamed runs a command and returns its exit code and output.
func gamed(t *testing.T, args ...string) (code int, out, errs string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "gamed", args...)
	var stdout, stderr buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	_ = cmd.Run() // the exit code reports whether it failed
	return cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()
}
