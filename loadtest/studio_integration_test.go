//go:build integration

package loadtest_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// buildStudio builds testdata/studio in a module of its own, which cannot import our internal packages.
func buildStudio(t *testing.T) (binary string) {
	root, err := filepath.Abs("..")
	testkit.Must(t, err)
	dir := t.TempDir()
	testkit.Must(t, os.CopyFS(dir, os.DirFS("testdata/studio")))

	for _, name := range []string{"go.mod", "go.sum"} {
		text, err := os.ReadFile(filepath.Join(root, name))
		testkit.Must(t, err)
		if name == "go.mod" {
			_, rest, _ := strings.Cut(string(text), "\n")
			text = fmt.Appendf(nil, "module studio\n%s\nrequire gamed v0.0.0\nreplace gamed => %q\n", rest, root)
		}
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}

	build := exec.CommandContext(t.Context(), "go", "build", "-o", "studio")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return filepath.Join(dir, "studio")
}

// The kinds of frames that a faulty server spoils. A frame has four bytes of length, and then an array that begins with its kind.
const (
	replyFrame = 4
	pushFrame  = 5
	kindAt     = 5
)

// spoiler gets the n-th frame of a kind on a connection, counted from 1, and the one before it. It returns the frames to send instead.
type spoiler func(n int, frame, previous []byte) [][]byte

// startFaultyServer returns the address of a proxy that spoils one kind of the frames which the node at addr sends.
func startFaultyServer(t *testing.T, addr string, kind byte, spoil spoiler) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(func() { l.Close() })
	running.Go(func() {
		for player, err := l.Accept(); err == nil; player, err = l.Accept() {
			node, err := net.Dial("tcp", addr)
			if err != nil {
				t.Error(err)
				return
			}

			running.Go(func() {
				defer node.Close()
				_, _ = io.Copy(node, player) // it ends with the connection
			})
			running.Go(func() {
				defer player.Close()
				copyFrames(player, node, kind, spoil)
			})
		}
	})
	return l.Addr().String()
}

func copyFrames(to io.Writer, from io.Reader, kind byte, spoil spoiler) {
	var previous []byte
	for n := 0; ; {
		var length [4]byte
		if _, err := io.ReadFull(from, length[:]); err != nil {
			return
		}
		frame := append(length[:], make([]byte, binary.BigEndian.Uint32(length[:]))...)
		if _, err := io.ReadFull(from, frame[4:]); err != nil {
			return
		}

		frames := net.Buffers{frame}
		if frame[kindAt] == kind {
			n++
			frames = spoil(n, frame, previous)
			previous = frame
		}
		if _, err := frames.WriteTo(to); err != nil {
			return
		}
	}
}

func delayAll(_ int, frame, _ []byte) [][]byte {
	time.Sleep(30 * time.Millisecond)
	return [][]byte{frame}
}

func doubleAll(_ int, frame, _ []byte) [][]byte { return [][]byte{frame, frame} }

func doubleAfterFifth(n int, frame, _ []byte) [][]byte {
	if n > 5 {
		return [][]byte{frame, frame}
	}
	return [][]byte{frame}
}

func dropThird(n int, frame, _ []byte) [][]byte {
	if n == 3 {
		return nil
	}
	return [][]byte{frame}
}

// dropFirstMark drops the reply {"marked":1} to a player's first mark.
func dropFirstMark(_ int, frame, _ []byte) [][]byte {
	if bytes.HasSuffix(frame, []byte("marked\x01")) {
		return nil
	}
	return [][]byte{frame}
}

func swapThirdAndFourth(n int, frame, previous []byte) [][]byte {
	if n == 4 {
		return [][]byte{frame, previous}
	}
	return dropThird(n, frame, previous)
}

// loadRun is one command line of the studio's load test, and what it must say.
type loadRun struct {
	args    string
	code    int
	verdict string // a regular expression
}

// check runs the command. Its JSON report must agree with the exit code.
func (want loadRun) check(t *testing.T, studio string, more ...string) {
	t.Helper()
	var text strings.Builder
	cmd := exec.CommandContext(t.Context(), studio, append(strings.Fields("load "+want.args+" --json --seed 1"), more...)...)
	cmd.Stderr = &text
	out, _ := cmd.Output() // the exit code is checked below

	code := cmd.ProcessState.ExitCode()
	if code != want.code || !regexp.MustCompile(`(?m)^verdict +`+want.verdict).MatchString(text.String()) {
		t.Errorf("load %s: exit code = %d, want %d and the verdict %q\n%s", want.args, code, want.code, want.verdict, &text)
	}

	var r struct{ OK bool }
	if err := json.Unmarshal(out, &r); err != nil || r.OK != (code == 0) {
		t.Errorf("load %s: JSON has ok = %v (%v) with the exit code %d", want.args, r.OK, err, code)
	}
}

// The load tool is tested as it tests gamed: from outside, against servers that do something wrong.
func TestLoadTool_CannotPassByAccident(t *testing.T) {
	t.Parallel()
	tier.SkipUnderRace(t, "it only watches other processes")
	studio := buildStudio(t)

	const exact, tooSlow = "PASSED: the results are exact", `FAILED: .*the p99 latency is \S+ m?s[a-z ]*, the limit is `
	for name, c := range map[string]struct {
		loadRun
		kind  byte
		spoil spoiler
	}{
		"healthy":                {loadRun: loadRun{"bingo --max-p99 1m --max-errors 100%", 0, exact}},
		"slow outside the turns": {loadRun: loadRun{"bingo --bug slow --max-p99 25ms", 1, tooSlow}},
		"slow to refuse":         {loadRun: loadRun{"bingo --max-p99 25ms --bug slow-refusal", 1, tooSlow}},
		"drops a change":         {loadRun: loadRun{"bingo --bug drop", 1, `FAILED: \d results? wrong`}},
		"doubles a change":       {loadRun: loadRun{"bingo --bug double", 1, `FAILED: \d results? wrong`}},
		"logins are samples":     {loadRun: loadRun{"visits --max-p99 1m --max-errors 100%", 0, "PASSED: all limits held"}},
		"slow to verify":         {loadRun: loadRun{"visits --bug slow-read --max-p99 25ms", 1, tooSlow}},
		"no samples":             {loadRun: loadRun{"idle", 1, "FAILED: there are no samples"}},
		"limit without samples":  {loadRun: loadRun{"idle --max-p99 1m", 1, "FAILED: --max-p99 has no samples"}},
		"unreadable": {loadRun: loadRun{"bingo --bug unreadable --max-errors 100% --max-lost 100 --timeout 5s", 1,
			`FAILED: 4 results could not be read. Not checked: "verify card read" in 4 of 4 cases`}},

		"slow replies":   {loadRun{"bingo --max-p99 25ms", 1, tooSlow}, replyFrame, delayAll},
		"drops a push":   {loadRun{"bingo", 1, `FAILED: \d results? lost`}, pushFrame, dropThird},
		"doubles pushes": {loadRun{"bingo", 1, `FAILED: \d+ results duplicated`}, pushFrame, doubleAll},
		"a repeated join explains duplicates": {loadRun{"bingo --bug rejoin --max-errors 100%", 0,
			`PASSED for what was checked. Not checked: the order of pushes in \d+ cases`}, pushFrame, doubleAfterFifth},
		"a repeated join explains no gap": {loadRun{"bingo --bug join-twice", 1, `FAILED: \d results? lost`},
			pushFrame, dropThird},
		"reorders pushes": {loadRun{"bingo", 1, `FAILED: \d results? lost, \d results? duplicated`}, pushFrame, swapThirdAndFourth},
		"drops a reply":   {loadRun{"late --timeout 3s", 1, "FAILED: .* of the calls failed"}, replyFrame, dropThird},
		"a failed call is slow": {loadRun{"late --timeout 3s --max-errors 100% --max-p99 2s", 1, tooSlow},
			replyFrame, dropThird},
		"a call outlives Play": {loadRun{"late --timeout 5s --max-errors 100% --max-p99 4s", 1,
			"FAILED: the p99 latency is .* with the calls before and after the stages"}, replyFrame, dropFirstMark},
		"an unknown outcome is not wrong": {loadRun{"bingo --timeout 3s --max-errors 100%", 1, `FAILED: \d results? in doubt`},
			replyFrame, dropFirstMark},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := testkit.Serve(t, exec.Command(studio)).Players // a slow handler would hold up the other cases
			if c.spoil != nil {
				addr = startFaultyServer(t, addr, c.kind, c.spoil)
			}
			c.check(t, studio, "--addr", addr)
		})
	}

	t.Run("not there", func(t *testing.T) {
		t.Parallel()
		page := filepath.Join(t.TempDir(), "report.html")
		testkit.Must(t, os.WriteFile(page, []byte("PASSED"), 0o600))
		loadRun{"bingo --addr 127.0.0.1:1", 3, "FAILED: nothing was checked"}.check(t, studio, "--html", page)
		if text, _ := os.ReadFile(page); strings.Contains(string(text), "PASSED") || !strings.Contains(string(text), "cannot connect") {
			t.Errorf("page = %.300s, want the reason for the failure instead of the earlier report", text)
		}
	})

	t.Run("roles", func(t *testing.T) {
		t.Parallel()
		checks := filepath.Join(t.TempDir(), "checks.jsonl")
		own := []string{"--secure", "--nodes=1"}
		loadRun{"bingo --generators 2 --max-errors 100% --save-checks " + checks, 0, exact}.check(t, studio, own...)

		// New nodes have no state, but only a host may ask for it.
		saved, err := os.ReadFile(checks)
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(checks, regexp.MustCompile(`("number"|"marks"):\d+`).ReplaceAll(saved, []byte("$1:0")), 0o600))
		loadRun{"verify --max-p99 1m " + checks, 0, exact}.check(t, studio, own...)
		loadRun{"verify --max-p99 1ns " + checks, 1, tooSlow}.check(t, studio, own...)

		loadRun{"bingo --host-role viewer", 1, `FAILED: .*\d+ calls rejected`}.check(t, studio, own...)
		loadRun{"bingo --host-role Host", 1, "FAILED: 2 players could not log in"}.check(t, studio, own...)
	})
}
