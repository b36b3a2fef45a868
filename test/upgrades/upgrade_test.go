//go:build integration

package upgrades

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/cli"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func TestPredecessor_UpgradeAndRollback(t *testing.T) {
	old, next := buildReleases(t)
	t.Run("files", func(t *testing.T) {
		t.Parallel()
		upgradeAndRollBack(t, old, next, "--data-dir="+filepath.Join(t.TempDir(), "{node}"))
	})
	t.Run("postgres", func(t *testing.T) {
		t.Parallel()
		upgradeAndRollBack(t, old, next, "--store="+storetest.StartPostgres(t).URL(t))
	})
	t.Run("finished show", func(t *testing.T) { exportAfterRollback(t, old, next) })
	t.Run("old hub", func(t *testing.T) { playWithIsland(t, old, next) })
	t.Run("new hub", func(t *testing.T) { playWithIsland(t, next, old) })
}

// upgradeAndRollBack takes three nodes to the new release and back. Each step happens in a show of its own, while deposits, chat and a
// match continue through all steps. Every node owns a third of the partitions, so the crash of a leader is also that of an owner.
func upgradeAndRollBack(t *testing.T, old, next release, storeFlag string) {
	c := startCluster(t, old, storeFlag)
	call(t, c.addrs, "saver", "bank:", "deposit", map[string]any{"amount": savings})
	defer c.startLoad()()

	steps := []struct {
		name string
		do   func()
	}{
		{"upgrade a minority", func() { c.restart(c.nodeOf(old), next) }},
		{"crash an old leader, and upgrade it", func() { c.crash(c.electLeaderOf(old), next) }},
		{"crash a new leader", func() { c.crash(c.electLeaderOf(next), next) }},
		{"check and back up with both releases", func() {
			c.checkMixIsReported(old, next)
			c.checkMixIsReported(next, old)
			c.checkBackup(old, next)
			c.checkBackup(next, old)
		}},
		{"upgrade the last node", func() { c.restart(c.nodeOf(old), next) }},
		{"roll back a minority", func() { c.restart(c.nodeOf(next), old) }},
		{"crash a new leader, and roll it back", func() { c.crash(c.electLeaderOf(next), old) }},
		{"roll back the last node", func() { c.restart(c.nodeOf(next), old) }},
	}

	wantRings := map[string]int{}
	for i, step := range steps {
		t.Log(time.Now().Format(time.TimeOnly), step.name)
		for n, seconds := range timerDelays(i, len(steps)) {
			name := fmt.Sprintf("sleeper-%d-%d", i, n)
			call(t, c.addrs, name, "alarm:", "set", map[string]any{"seconds": seconds})
			wantRings[name] = 1
		}

		c.duringShow(scenario.ShowOptions{
			Kind:      []string{trivia.Points, trivia.Elimination}[i%2],
			Branches:  []int{0, 4, 4}[i%3],
			Questions: 2,
			Seconds:   3,
		}, step.do)
	}

	testkit.Must(t, wait.Poll(t.Context(), testkit.Timeout, func() error {
		var got struct{ Rings map[string]int }
		testkit.Must(t, call(t, c.addrs, "watcher", "rings:", "get", nil).Decode(&got))
		if !maps.Equal(got.Rings, wantRings) {
			return fmt.Errorf("fired timers = %v, want %v", got.Rings, wantRings)
		}
		return nil
	}))
}

// timerDelays returns the seconds of the timers to set before a step. One becomes due in about each of the remaining steps. The first
// steps also set timers of more than a minute, because only those let a node evict the player.
func timerDelays(step, steps int) (seconds []int) {
	for later := range steps - step {
		seconds = append(seconds, 3+7*later)
	}
	if step < 3 {
		seconds = append(seconds, 65, 65, 66, 66, 67, 67)
	}
	return seconds
}

// call makes one call in a session of its own, so the player is absent afterwards.
func call(t *testing.T, addrs []string, player, topic, event string, payload any) client.Payload {
	t.Helper()
	c, err := client.Dial(t.Context(), addrs, client.Options{Name: player, DialTimeout: testkit.Timeout, CallTimeout: testkit.Timeout})
	testkit.Must(t, err)
	defer c.Close()

	reply, err := c.Call(t.Context(), topic, event, payload)
	testkit.Must(t, err)
	return reply
}

// startLoad starts deposits, chat and a match, and returns when all are playing. finish ends them, and checks what the players saw.
func (c *mixedCluster) startLoad() (finish func()) {
	plays := []func(context.Context, scenario.Site) (*report.Report, error){
		func(ctx context.Context, s scenario.Site) (*report.Report, error) {
			return scenario.PlayBank(ctx, s, 0)
		},
		func(ctx context.Context, s scenario.Site) (*report.Report, error) {
			return scenario.PlayChat(ctx, s, 5, 0)
		},
		scenario.Duel().Play,
	}

	over := make(chan struct{})
	reports := make([]*report.Report, len(plays))
	errs := make([]error, len(plays))
	var starting, playing sync.WaitGroup
	for i, play := range plays {
		starting.Add(1)
		started := sync.OnceFunc(starting.Done)
		playing.Go(func() {
			defer started()
			reports[i], errs[i] = play(c.t.Context(), c.site(func() {
				started()
				<-over
			}))
		})
	}
	starting.Wait()

	return func() {
		close(over)
		playing.Wait()
		for i := range plays {
			testkit.Exact(c.t, reports[i], errs[i])
		}
	}
}

// duringShow plays a show for a prize, and calls step when the first question is open.
func (c *mixedCluster) duringShow(show scenario.ShowOptions, step func()) {
	r, err := scenario.PlayShow(c.t.Context(), c.site(step), show)
	testkit.Exact(c.t, r, err)
}

func (c *mixedCluster) site(meanwhile func()) scenario.Site {
	return scenario.Site{
		Nodes:    c.Nodes,
		Players:  tier.Pick(20, 20, 100),
		Seed:     tier.Seed(c.t),
		Duration: time.Second,
		Pause:    500 * time.Millisecond,
		InjectFaults: func(context.Context) error {
			meanwhile()
			return nil
		},
	}
}

// checkMixIsReported runs the commands of one release against a node of the other, while two nodes are new.
func (c *mixedCluster) checkMixIsReported(commands, node release) {
	admin := "--admin=" + c.Process(c.nodeOf(node)).Admin
	testkit.Must(c.t, wait.Poll(c.t.Context(), testkit.Timeout, func() error {
		if list := run(c.t, "", commands.binary, "node", "list", admin); strings.Count(list, " "+cli.Release) != 2 {
			return fmt.Errorf("node list printed:\n%s\nwant two nodes of release %s", list, cli.Release)
		}

		// A busy machine can cause other warnings, so the exit code does not count. "differ in --" means that a default has changed.
		out, _ := exec.CommandContext(c.t.Context(), commands.binary, "check", admin).CombinedOutput()
		if !strings.Contains(string(out), "differ in their version") || strings.Contains(string(out), "differ in --") {
			return fmt.Errorf("check printed:\n%s\nwant a note about the versions, and no warning about settings", out)
		}
		return nil
	}))
}

// savings is the balance of the player "saver", which every backup must have.
const savings = 700

// checkBackup takes a backup through a node of one release, and restores it with the other.
func (c *mixedCluster) checkBackup(writer, reader release) {
	t := c.t
	dir := t.TempDir()
	run(t, dir, writer.binary, "backup", "backup.gamed", "--admin", c.Process(c.nodeOf(writer)).Admin)
	run(t, dir, reader.binary, "restore", "backup.gamed", "--data-dir", "data")

	node := testkit.Serve(t, exec.Command(reader.binary), "--data-dir", filepath.Join(dir, "data"))
	account := call(t, []string{node.Players}, "saver", "bank:", "balance", nil).Fields()
	if got := account.Int("balance"); got != savings {
		t.Errorf("balance in the %s release's backup = %d, want %d", writer.name, got, savings)
	}
	testkit.Must(t, node.Kill())
}

// playWithIsland plays a show whose players are on an island of another release than the hub. The bridge has the island's release.
func playWithIsland(t *testing.T, hub, island release) {
	t.Parallel()
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Binary: island.binary, Count: -1})
	testkit.Must(t, nodes.Start(t.Context(), "a", cluster.StartOptions{Binary: hub.binary}))
	testkit.Must(t, nodes.AwaitHealthy(t.Context(), testkit.Timeout))

	show := scenario.Show()
	flags := pflag.NewFlagSet("show", pflag.ContinueOnError)
	show.Flags(flags)
	testkit.Must(t, flags.Parse([]string{"--islands=1", "--branches=2", "--questions=2", "--seconds=3"}))

	site := scenario.Site{Nodes: nodes, Players: 30, Seed: tier.Seed(t)}
	testkit.Must(t, show.Prepare(t.Context(), &site))
	r, err := show.Play(t.Context(), site)
	testkit.Exact(t, r, err)
}
