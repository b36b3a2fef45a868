//go:build integration

package faults

import (
	"errors"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit/tier"
)

// TestRestartNumbers stops one of three nodes that have a million idle accounts, and starts it again. What it receives then is compared
// with what it received when it caught up for the first time. The times are only reported: they are goals, not promises.
func TestRestartNumbers(t *testing.T) {
	tier.Require(t, tier.Full)
	const accounts = 1_000_000

	w := run(t, 1, cluster.NodesOptions{Args: []string{importSleepers(t, "files", accounts)}})
	w.must(errors.Join(w.nodes.StartAll(t.Context(), "b", "c"), w.nodes.AwaitHealthy(t.Context(), 15*time.Minute)))
	received := func() float64 {
		bytes, err := w.nodes.SumMetric(t.Context(), "c", "gamed_mesh_bytes_total", `direction="in"`)
		w.must(err)
		return bytes
	}
	filled := received()

	for range 2 {
		_, stopTime, err := w.nodes.Terminate("c", time.Minute)
		w.must(err)

		began := time.Now()
		w.must(errors.Join(w.nodes.StartAll(t.Context(), "c"), w.nodes.AwaitHealthy(t.Context(), 5*time.Minute)))
		share := 100 * received() / filled
		t.Logf("with %d accounts a node stops in %v, has its partitions again after %v, and receives %.2f %% of %.0f MB", accounts,
			stopTime.Round(10*time.Millisecond), time.Since(began).Round(100*time.Millisecond), share, filled/1e6)
		if share > 50 {
			t.Errorf("bytes received after the restart = %.0f%% of the first catch-up, want at most 50%%", share)
		}
	}
}
