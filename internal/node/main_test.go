//go:build integration

package node

import (
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/games"
	"gamed/internal/cli/catalog"
	"gamed/internal/config"
	processes "gamed/internal/loadtest/cluster"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// size returns the first number, or the second in the full tier.
func size(usual, full int) int { return tier.Pick(usual, usual, full) }

func TestMain(m *testing.M) { testkit.Main(m, 8) } // the parallel tests mostly wait

// running is a node in a test.
type running struct {
	*Node
	name string
	stop context.CancelFunc
	done chan error
}

// start runs a node on free loopback ports until the test ends.
func start(t testing.TB, name string, change func(*config.Config)) *running {
	t.Helper()
	level := slog.LevelError + 4
	if os.Getenv("GAMED_TEST_LOG") != "" {
		level = slog.LevelDebug
	}
	return startTelling(t, name, slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}), change)
}

// startTelling is start with a handler for the node's log.
func startTelling(t testing.TB, name string, log slog.Handler, change func(*config.Config)) *running {
	t.Helper()
	cfg := config.Default()
	cfg.Node = name

	// Tests run in parallel. A node may get the port of another test's dead node, and must not be drawn into that cluster.
	test, _, _ := strings.Cut(t.Name(), "/")
	cfg.Cluster = fmt.Sprintf("test-%x", crc32.ChecksumIEEE([]byte(test)))
	cfg.Listen = "127.0.0.1:0"
	cfg.Mesh = "127.0.0.1:0"
	cfg.Gossip = "127.0.0.1:0"
	cfg.Admin = "127.0.0.1:0"
	cfg.RateLimit = 0
	cfg.DrainTimeout = testkit.Timeout / 2

	if change != nil {
		change(&cfg)
	}

	log = teeErrors{Handler: log, errors: slog.NewTextHandler(diskChecker{t: t}, nil)}
	n, err := New(Options{Config: cfg, Games: catalog.Of(games.With(monitorGame(), vigil(), gifts(), alarmClock())...), Version: "test",
		Log: slog.New(log).With("node", name)})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	r := &running{Node: n, name: name, stop: cancel, done: make(chan error, 1)}
	go func() { r.done <- n.Run(ctx); close(r.done) }()

	t.Cleanup(func() {
		n.Kill()
		cancel()
		select {
		case <-r.done:
		case <-time.After(testkit.Timeout):
			t.Errorf("node %s did not exit", name)
		}
	})
	return r
}

// diskChecker reads a node's log.
type diskChecker struct{ t testing.TB }

func (c diskChecker) Write(line []byte) (int, error) {
	testkit.CheckDisks(c.t, processes.DamageIn(string(line)))
	return len(line), nil
}

// startCluster runs n nodes and waits until they have the same table.
func startCluster(t testing.TB, n int, change func(*config.Config)) []*running {
	t.Helper()
	var nodes []*running
	for i := range n {
		nodes = append(nodes, start(t, "n"+strconv.Itoa(i+1), func(c *config.Config) {
			c.Expect = n
			if i > 0 {
				c.Join = []string{nodes[0].Addrs().Gossip}
			}
			if change != nil {
				change(c)
			}
		}))
	}

	testkit.Await(t, "all nodes to agree on a table", func() bool { return agreed(nodes, n) })
	return nodes
}

func agreed(nodes []*running, members int) bool {
	hash := nodes[0].router.Table().Hash()
	for _, n := range nodes {
		t := n.router.Table()
		if t.Hash() != hash || len(t.Nodes) != members || !t.Settled {
			return false
		}
	}
	return true
}

func firstCopy(t *shard.Table, partition uint16) (id shard.NodeID, ok bool) {
	if copies := t.CopiesOf(partition); len(copies) > 0 {
		return copies[0], true
	}
	return id, false
}

// teeErrors also passes errors to a second handler. slog.MultiHandler would drop the audit records, which bypass the level.
type teeErrors struct {
	slog.Handler
	errors slog.Handler
}

func (h teeErrors) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || h.Handler.Enabled(ctx, level)
}

func (h teeErrors) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelError {
		_ = h.errors.Handle(ctx, r) // diskChecker never fails
	}
	return h.Handler.Handle(ctx, r)
}

func (h teeErrors) WithAttrs(attrs []slog.Attr) slog.Handler {
	return teeErrors{Handler: h.Handler.WithAttrs(attrs), errors: h.errors.WithAttrs(attrs)}
}
