package cluster

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging"
	"gamed/internal/testkit/tier"
)

type contacted struct {
	mu    sync.Mutex
	addrs []string
	at    []time.Time
}

func newSeeds(t *testing.T, join ...string) (*seedJoiner, *contacted) {
	t.Helper()
	m := newMetrics(prometheus.NewRegistry(), func() uint64 { return 0 })
	c := &contacted{}
	s := &seedJoiner{join: join, self: []string{"10.0.0.1:7302"}, metrics: m, log: slog.New(slog.DiscardHandler),
		lookup: func(_ context.Context, host string) ([]string, error) {
			switch host {
			case "gamed":
				return []string{"10.0.0.3", "10.0.0.1", "10.0.0.2"}, nil
			case "both":
				return []string{"fd00::1", "10.0.0.9"}, nil
			}
			return nil, errors.New("no such host")
		},
		contact: func(a string) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.addrs = append(c.addrs, a)
			c.at = append(c.at, time.Now())
			if strings.HasPrefix(a, "10.0.0.66") {
				return errors.New("nobody there")
			}
			return nil
		}}

	s.view.Store(&seedView{isAlone: true})
	return s, c
}

func TestSeeds_ContactsUnlinkedNodes(t *testing.T) {
	s, c := newSeeds(t, "dns+gamed:7302", "both:1", "10.0.0.2:7302", "nowhere:1", "10.0.0.4:7302", "10.0.0.66:1")
	s.view.Store(&seedView{alive: map[string]bool{"10.0.0.4:7302": true}, lost: []string{"10.0.0.8:7302", "10.0.0.1:7302"}})
	s.contactUnlinkedNodes(t.Context())
	slices.Sort(c.addrs)
	// The node skips itself, live nodes and duplicates. For a plain host name it uses only IPv4 addresses.
	want := []string{"10.0.0.2:7302", "10.0.0.3:7302", "10.0.0.66:1", "10.0.0.8:7302", "10.0.0.9:1"}
	if !slices.Equal(c.addrs, want) {
		t.Errorf("contacted %v, want %v", c.addrs, want)
	}
}

// A node that is alone retries often at the start, later every 1 to 2 s, and never gives up.
func TestSeeds_RetriesForever(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		s, c := newSeeds(t, "10.0.0.66:1")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		begin := time.Now()
		go func() { defer close(done); s.run(ctx) }()
		time.Sleep(24 * time.Hour)
		cancel()
		<-done

		if d := c.at[8].Sub(begin); d > 8*375*time.Millisecond {
			t.Errorf("ninth attempt after %v, want at most 3 s", d)
		}

		for i := 1; i < len(c.at); i++ {
			gap := c.at[i].Sub(c.at[i-1])
			if gap > 2*time.Second || c.at[i-1].Sub(begin) > fastRetryPeriod && gap < time.Second {
				t.Fatalf("%v after the start: retry interval = %v, want at most 2 s, and at least 1 s after the fast retries",
					c.at[i].Sub(begin), gap)
			}
		}

		if len(c.at) < 24*3600/2 {
			t.Errorf("attempts in a day = %d, want at least one every 2 s", len(c.at))
		}
	})
}

func TestLogWriter(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var out bytes.Buffer
		w := &logWriter{log: logging.Throttle{To: slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))}}
		say := func(line string) string {
			out.Reset()
			_, _ = w.Write([]byte(line + "\n"))
			return out.String()
		}

		for line, level := range map[string]string{
			"[DEBUG] memberlist: a": "level=DEBUG", "[INFO] memberlist: b": "level=DEBUG", "[WARN] memberlist: c": "level=INFO",
			"[ERR] memberlist: d": "level=WARN", "[ERROR] memberlist: e": "level=WARN", "f": "level=INFO",
		} {
			text := line[len(line)-1:]
			if got := say(line); !strings.Contains(got, level) || !strings.Contains(got, "msg=gossip text=") || !strings.Contains(got, text) {
				t.Errorf("%q was logged as %q, want its text with %s", line, got, level)
			}
		}

		if say("[ERR] memberlist: x from=1.2.3.4:5") == "" || say("[ERR] memberlist: x from=1.2.3.4:6") != "" {
			t.Error("want the first error logged, and the same error from another port throttled")
		}

		time.Sleep(logging.ThrottleInterval)
		if say("[ERR] memberlist: x from=1.2.3.4:7") == "" {
			t.Error("the error is still throttled after ThrottleInterval")
		}
	})
}
