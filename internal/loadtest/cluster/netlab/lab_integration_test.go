//go:build integration

package netlab

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// lab creates a network for the test. That needs root, so the quick tier skips the test.
func lab(t *testing.T, hosts ...string) *Lab {
	t.Helper()
	if err := Check(); err != nil {
		t.Fatal(err)
	}

	l, err := New(t.Context(), hosts...)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		entries, err := os.ReadDir(runFolder)
		if err != nil {
			t.Error(err)
		}
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), l.prefix) {
				t.Errorf("namespace %s still exists after Close", e.Name())
			}
		}
	})
	return l
}

// answering starts a process on the host that greets every client that connects to its port. It returns the address.
func answering(t *testing.T, l *Lab, host string) string {
	t.Helper()
	if os.Getenv("NETLAB_ANSWER") != "" {
		t.Fatal("answering was called in the helper process")
	}

	addr := l.Addr(host) + ":7000"
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	cmd := l.Command(host, self, "-test.run=^TestAnswer$")
	cmd.Env = append(os.Environ(), "NETLAB_ANSWER="+addr)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	limit := time.After(time.Minute)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()

	for greeted(t.Context(), l, host, addr, time.Second) != nil {
		select {
		case <-tick.C:
		case <-limit:
			t.Fatalf("host %s is unreachable after a minute", host)
		}
	}
	return addr
}

func greeted(ctx context.Context, l *Lab, from, addr string, limit time.Duration) error {
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()

	c, err := l.Dial(ctx, from, addr)
	if err != nil {
		return err
	}
	defer c.Close()

	c.SetDeadline(time.Now().Add(limit))
	b, err := io.ReadAll(c)
	if err == nil && string(b) != "hello" {
		err = errors.New("another answer")
	}
	return err
}

// TestCuts checks that a cut drops its packets and no others, and that a heal removes it.
func TestCuts(t *testing.T) {
	l := lab(t, "a", "b", "c")
	at := map[string]string{"a": answering(t, l, "a"), "b": answering(t, l, "b"), "c": answering(t, l, "c")}
	for name, c := range map[string]struct {
		cuts []Cut
		dead string // pairs FROM-TO that cannot talk over TCP
	}{
		"whole":    {nil, ""},
		"split":    {Split([]string{"a"}, []string{"b", "c"}), "ab ba ac ca"},
		"reset":    {[]Cut{{From: "a", To: "b", IsReset: true}, {From: "b", To: "a", IsReset: true}}, "ab ba"},
		"three":    {Split([]string{"a"}, []string{"b"}, []string{"c"}), "ab ba ac ca bc cb"},
		"link":     {Link("b", "c", All), "bc cb"},
		"one way":  {[]Cut{{From: "a", To: "b"}}, "ab ba"}, // both fail, because a TCP handshake needs both directions
		"tcp":      {Link("a", "b", TCP), "ab ba"},
		"udp":      {Link("a", "b", UDP), ""},
		"all lost": {[]Cut{{From: "a", To: "b", Percent: 100}}, "ab ba"},
	} {
		if err := l.Cut(c.cuts...); err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		for _, from := range []string{"a", "b", "c", Outside} {
			for to, addr := range at {
				if from == to {
					continue
				}
				dead := strings.Contains(c.dead, from+to)
				limit := time.Minute
				if dead && !c.cuts[0].IsReset {
					limit = 150 * time.Millisecond
				}
				if err := greeted(t.Context(), l, from, addr, limit); dead != (err != nil) {
					t.Errorf("%s: connection from %s to %s: error = %v, want failure: %t", name, from, to, err, dead)
				} else if dead && errors.Is(err, syscall.ECONNREFUSED) != c.cuts[0].IsReset {
					t.Errorf("%s: connection from %s to %s: error = %v, want ECONNREFUSED: %t", name, from, to, err, c.cuts[0].IsReset)
				}
			}
		}
	}

	if err := l.Cut(); err != nil {
		t.Fatal(err)
	}
	if err := greeted(t.Context(), l, "a", at["b"], time.Minute); err != nil {
		t.Errorf("connection after removing all cuts: %v", err)
	}
}
