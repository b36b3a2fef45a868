//go:build integration

package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// countWakeUps returns how often the nodes' threads have gone to sleep. Preemption by other processes does not count.
func countWakeUps(t *testing.T, nodes *cluster.Nodes) (sum int) {
	for _, name := range nodes.Names() {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", nodes.Process(name).Pid()))
		testkit.Must(t, err)
		for _, path := range threads {
			status, err := os.ReadFile(path)
			testkit.Must(t, err)

			_, rest, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
			count := 0
			_, err = fmt.Sscan(rest, &count)
			testkit.Must(t, err)
			sum += count
		}
	}
	return sum
}

// This covers the timers that the simulator does not run: listener, mesh, gossip and admin. A timer wakes a node in every window, and a
// disturbance does not, so one good window is enough.
func TestIdleNode_WakesRarely(t *testing.T) {
	const maxPerSecond, window, windows = 300, 3 * time.Second, 30
	tier.SkipUnderRace(t, "slower code needs more threads")
	t.Setenv("GOMAXPROCS", "2") // with more processors, Go wakes more threads for the same work
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: 3, Args: []string{"--data-dir", filepath.Join(t.TempDir(), "{node}")}})

	for range windows {
		began := time.Now()
		before := countWakeUps(t, nodes)
		time.Sleep(window)
		rate := float64(countWakeUps(t, nodes)-before) / time.Since(began).Seconds() / float64(len(nodes.Names()))
		t.Logf("%.0f wake-ups for each node and second", rate)
		if rate > 0 && rate <= maxPerSecond {
			return
		}
	}
	t.Errorf("an idle node always wakes more than %d times a second: run periodic work with wait.Ticks", maxPerSecond)
}
