//go:build integration

package faults

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"gamed/internal/cli/subprocess"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestNodeName_Duplicate starts a second node with the name of a running one. The new node must exit with a clear message, and the cluster
// must not notice it.
func TestNodeName_Duplicate(t *testing.T) {
	w := build(t, 3, 1, cluster.NodesOptions{})
	before := w.nodes.FetchViews(t.Context(), "a")[0]
	twin := testkit.StartNodes(t, cluster.NodesOptions{Count: -1, Lab: w.lab})
	w.refused(twin, "b", cluster.StartOptions{Host: "d"}, "b", 2)
	after := w.nodes.FetchViews(t.Context(), "a")[0]
	if after.Hash != before.Hash || after.Ready != "" {
		t.Errorf("table hash = %s before and %s after, readiness error = %q, want the same hash and no error",
			before.Hash, after.Hash, after.Ready)
	}
}

// TestRestart_Elsewhere kills a node and starts it under the same name on another machine. It must be in the cluster within 5 s.
func TestRestart_Elsewhere(t *testing.T) {
	tier.Require(t, tier.Full)
	w := build(t, 3, 1, cluster.NodesOptions{})
	w.under(workload{savers: 40}, func(ctx context.Context) error {
		if _, err := w.nodes.Kill("b"); err != nil {
			return err
		}
		at := time.Now()
		if err := w.nodes.Start(ctx, "b", cluster.StartOptions{Host: "d"}); err != nil {
			return err
		}
		if _, err := w.nodes.Await(ctx, 5*time.Second, cluster.CheckSameTable, "a", "b", "c"); err != nil {
			return err
		}
		w.note("rejoined after %v", time.Since(at))
		return w.whole(ctx, at)
	})
}

// refused starts a node that must exit by itself, with an exit code (0: any but 0) and a text in its log.
func (w *world) refused(nodes *cluster.Nodes, name string, with cluster.StartOptions, text string, want int) {
	w.t.Helper()
	err := nodes.Start(w.t.Context(), name, with)
	exit, hasEnded := errors.AsType[*subprocess.ExitError](err)
	if !hasEnded {
		w.must(err)
		p := nodes.Process(name)
		_, _ = nodes.ExpectExit(name) // fails only when it has exited already
		testkit.Await(w.t, name+" exits", func() bool { return !p.IsAlive() })
		exit = &subprocess.ExitError{Code: p.ExitCode(), Log: p.Log()}
	}

	isRightCode := exit.Code == want || want == 0
	if exit.Code <= 0 || !isRightCode || !strings.Contains(exit.Log, text) {
		w.t.Errorf("%s: want the expected exit code and %q in the log, got %v", name, text, exit)
	}
}
