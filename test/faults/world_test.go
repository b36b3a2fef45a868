//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// Promised time limits of the whole cluster.
const (
	meshLimit   = 5 * time.Second  // from a heal until all nodes are linked to each other
	singleLimit = 15 * time.Second // from a heal until all have one table with one owner for each partition
	fullLimit   = 45 * time.Second // from a heal until every partition has its copy, and all nodes accept players
)

// world is a cluster in a network of its own.
type world struct {
	t     testing.TB
	lab   *netlab.Lab
	nodes *cluster.Nodes
	began time.Time
	logs  string // folder for the logs, or ""

	disks     map[string]disk // by node; nil: a power cut only kills the process
	entrances []string        // the nodes to which sleepers connect; nil: all that run

	isAvailable bool // the nodes have --policy available
	hasTills    bool // the nodes run the test binary, which has the game till

	mu    sync.Mutex   // guards lossy
	lossy []check.Span // times in which changes that are not durable may be lost
}

// get reads any page of a node's admin port, see admin.Client.Do.
func (w *world) get(ctx context.Context, node, path string, into any) error {
	return w.nodes.Admin(node).Do(ctx, http.MethodGet, path, into)
}

// build starts a cluster that runs until the test ends. The network has spare hosts for nodes that start later.
func build(t *testing.T, count, spare int, o cluster.NodesOptions) *world {
	t.Helper()
	queue(t)
	return alone(t, count, spare, o)
}

// alone is build for a test that must not run in parallel with others of this package.
func alone(t *testing.T, count, spare int, o cluster.NodesOptions) *world {
	t.Helper()
	o.Lab = newLab(t, cluster.HostNames(count+spare)...)
	return run(t, count, o)
}

var checkLab = sync.OnceValue(netlab.Check)

// newLab creates a private network that lasts until the test ends. That needs root.
func newLab(t testing.TB, hosts ...string) *netlab.Lab {
	t.Helper()
	if missing := checkLab(); missing != nil {
		t.Fatal(missing)
	}

	lab, err := netlab.New(t.Context(), hosts...)
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := lab.Close(); err != nil {
			t.Error(err)
		}
	})
	return lab
}

// run starts a cluster on loopback, unless o names a lab. On loopback the server's limits for one source address do not apply.
func run(t testing.TB, count int, o cluster.NodesOptions) *world {
	t.Helper()
	w := &world{t: t, began: time.Now(), lab: o.Lab}
	o.Count = count
	w.isAvailable = slices.Contains(o.Args, "available")
	if dir := tier.ArtifactDir(t); dir != "" {
		o.LogDir = dir
		w.logs = o.LogDir
	}
	w.nodes = testkit.StartNodes(t, o)
	return w
}

// site returns the site of a scenario on this cluster.
func (w *world) site(players int, pause time.Duration, trouble func(context.Context) error) scenario.Site {
	return scenario.Site{Nodes: w.nodes, Players: players, Pause: pause, Duration: time.Second, Seed: tier.Seed(w.t), InjectFaults: trouble}
}

// until returns a fault injector that does nothing, and lasts until a channel is closed.
func until(over <-chan struct{}) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-over:
		case <-ctx.Done():
		}
		return ctx.Err()
	}
}

// note adds an entry to the timeline.
func (w *world) note(format string, args ...any) {
	w.t.Helper()
	w.t.Logf("%s %7.2f s  %s", time.Now().Format(clock), time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

// mayLose records that changes which are not durable may be lost from now until the cluster is healthy again. That includes the changes
// of the last moments, which no disk has yet.
func (w *world) mayLose() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lossy = append(w.lossy, check.Span{From: time.Now().Add(-3 * time.Second), To: time.Now().Add(time.Hour)})
}

// cut replaces the cuts in the network. Under the policy available, a node may then keep playing in memory.
func (w *world) cut(cuts ...netlab.Cut) error {
	if w.isAvailable {
		w.mayLose()
	}
	return w.lab.Cut(cuts...)
}

// split cuts the groups off from each other. how is "silence" or "reset".
func (w *world) split(how string, groups ...[]string) error {
	w.note("split %v by %s", groups, how)
	cuts := netlab.Split(groups...)
	for i := range cuts {
		cuts[i].IsReset = how == "reset"
	}
	return w.cut(cuts...)
}

// leader returns Raft's leader, and the other running nodes.
func (w *world) leader() (leader string, others []string) {
	w.t.Helper()
	err := w.await(func() error {
		s := w.nodes.FetchViews(w.t.Context(), w.nodes.Alive()[0])[0]
		leader = s.Leader
		if !slices.Contains(w.nodes.Alive(), leader) {
			return errors.Join(s.Err, fmt.Errorf("node %s: Leader = %q, want a running node", s.Node, leader))
		}
		return nil
	})

	w.must(err)
	return leader, without(w.nodes.Alive(), leader)
}

// without returns the names except some.
func without(names []string, some ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(some, name) })
}

// heal removes all cuts. It then waits for everything that is promised after a heal.
func (w *world) heal(ctx context.Context) error {
	if err := w.lab.Cut(); err != nil {
		return err
	}

	at := time.Now()
	w.note("healed")
	names := w.nodes.Alive()
	if err := wait.Poll(ctx, testkit.Timeout, func() error { return w.checkLinks(ctx, names) }); err != nil {
		return fmt.Errorf("full mesh: %w", err)
	}

	tier.CheckTime(w.t, "full mesh after the heal", time.Since(at), meshLimit)
	if _, err := w.nodes.Await(ctx, testkit.Timeout, cluster.CheckSameTable, names...); err != nil {
		return fmt.Errorf("one owner each: %w", err)
	}

	tier.CheckTime(w.t, "one owner each after the heal", time.Since(at), singleLimit)
	return w.whole(ctx, at)
}

// checkLinks checks that each of these nodes has a link to all of them. It reads the metrics. The list of members would come up to 2 s
// late, because it waits for the figures of a suspect node.
func (w *world) checkLinks(ctx context.Context, names []string) error {
	for _, name := range names {
		alive, err := w.nodes.SumMetric(ctx, name, "gamed_cluster_members", `state="alive"`)
		if err != nil {
			return err
		}
		if int(alive) != len(names) {
			return fmt.Errorf("node %s has %v living members, want %d", name, alive, len(names))
		}
	}
	return nil
}

// whole waits until the cluster is healthy again.
func (w *world) whole(ctx context.Context, since time.Time) error {
	if err := w.nodes.AwaitHealthy(ctx, testkit.Deadline(fullLimit)); err != nil {
		return err
	}

	w.note("healthy again after %v", time.Since(since))
	w.mu.Lock()
	defer w.mu.Unlock()

	for i, span := range w.lossy {
		if span.To.After(time.Now()) {
			w.lossy[i].To = time.Now()
		}
	}
	return nil
}

func (w *world) spans() []check.Span {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.lossy)
}

// workload describes what the players do during a fault.
type workload struct {
	savers int           // a short run has half as many
	pause  time.Duration // pause between a player's deposits; 0: a short one
	calm   bool          // the test breaks no connections
	silent bool          // nobody talks
}

// under runs trouble while players play. Then it checks their records. Every broken promise fails the test.
func (w *world) under(l workload, trouble func(context.Context) error) (bank *report.Report) {
	w.t.Helper()
	limited, stop := context.WithTimeout(w.t.Context(), 30*time.Minute+tier.SoakTime())
	defer stop()

	all, ctx := errgroup.WithContext(limited)
	over := make(chan struct{})
	site := func(players int, pause time.Duration) scenario.Site {
		s := w.site(players, pause, until(over))
		s.Lossy = w.spans
		return s
	}

	var chat, trade, ledger *report.Report
	all.Go(func() (err error) {
		if !l.silent {
			chat, err = scenario.PlayChat(ctx, site(size(18, 48), 0), 6, 0)
		}
		return err
	})

	all.Go(func() (err error) {
		trade, err = playTrade(ctx, site(8, slow))
		return err
	})
	all.Go(func() (err error) {
		ledger, err = playLedger(ctx, site(12, slow), w.isAvailable, w.hasTills)
		return err
	})
	all.Go(func() (err error) {
		savers := site(size(l.savers/2, l.savers), l.pause)
		breaks := 2 * time.Second
		if l.calm {
			breaks = 0
		}
		savers.InjectFaults = func(ctx context.Context) error {
			defer close(over)
			wait.Sleep(ctx, time.Second)
			err := trouble(ctx)
			wait.Sleep(ctx, time.Second)
			return err
		}
		bank, err = scenario.PlayBank(ctx, savers, breaks)
		return err
	})

	w.must(all.Wait())
	for _, r := range []*report.Report{bank, chat, trade, ledger} {
		if r != nil {
			testkit.Exact(w.t, r, nil)
		}
	}

	w.record(bank.Savers)
	return bank
}

// record writes the history of the players whose accounts are wrong.
func (w *world) record(savers []*check.SaverRecord) {
	var b strings.Builder
	for _, s := range savers {
		var due int64
		for _, d := range s.Deposits {
			due += d.Amount
		}
		if due == s.Balance {
			continue
		}
		fmt.Fprintf(&b, "%s has %d, acknowledged are %d\n", s.Name, s.Balance, due)
		due = 0
		for _, d := range s.Deposits {
			due += d.Amount
			fmt.Fprintf(&b, "  %s sent %s done %s amount %d told %d, all so far %d, at %s\n", d.ID,
				d.Sent.Format(clock), d.Done.Format(clock), d.Amount, d.Balance, due, d.Node)
		}
	}

	if w.logs != "" && b.Len() > 0 {
		if err := os.WriteFile(filepath.Join(w.logs, "accounts.txt"), []byte(b.String()), 0o644); err != nil {
			w.t.Error(err)
		}
	}
}
