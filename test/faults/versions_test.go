//go:build integration

package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/wait"
	internal "gamed/internal/cluster"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit/tier"
)

// TestTwoVersions runs nodes of different versions in one cluster, under load. They work together if both support a common version of the
// wire protocol. A node that supports none of the others' versions must stay out, and both sides must log the reason.
func TestTwoVersions(t *testing.T) {
	tier.Require(t, tier.Full) // builds gamed twice
	next := speaking(t, internal.WireMin, internal.WireMax+1)
	after := speaking(t, internal.WireMax+2, internal.WireMax+2)

	w := build(t, 2, 2, cluster.NodesOptions{})
	w.under(workload{savers: 40, pause: slow}, func(ctx context.Context) error {
		at := time.Now()
		if err := w.nodes.Start(ctx, "c", cluster.StartOptions{Binary: next}); err != nil {
			return err
		}
		if err := w.whole(ctx, at); err != nil {
			return err
		}
		w.note("a node that also supports a newer version has joined")
		return nil
	})

	names := w.nodes.Alive()
	before := w.nodes.FetchViews(t.Context(), "a")[0]
	if !slices.Contains(before.Owner, "c") {
		t.Error("the compatible node c owns no partition")
	}
	if err := w.nodes.Start(t.Context(), "d", cluster.StartOptions{Binary: after}); err != nil {
		t.Fatal(err)
	}

	refusals := func(node string) (lines []string) {
		text, _ := w.nodes.Logs(1000)
		_, text, _ = strings.Cut(text, "--- node "+node+"\n")
		text, _, _ = strings.Cut(text, "--- node ")
		for line := range strings.Lines(text) {
			if strings.Contains(line, "refused") && strings.Contains(line, "version") {
				lines = append(lines, line)
			}
		}
		return lines
	}

	if _, err := w.nodes.Await(t.Context(), 10*time.Second, func([]cluster.NodeView) error {
		for _, name := range []string{"a", "d"} {
			if len(refusals(name)) == 0 {
				return fmt.Errorf("%s has not logged the version mismatch", name)
			}
		}
		return nil
	}, "a"); err != nil {
		t.Fatal(err)
	}

	wait.Sleep(t.Context(), 2*time.Second)
	for _, s := range w.nodes.FetchViews(t.Context(), names...) {
		if s.Err != nil || s.Hash != before.Hash || s.Ready != "" || slices.Contains(s.Linked, "d") {
			t.Errorf("the incompatible node d affected the cluster: readiness error %q, table %s (was %s), linked to %v, error %v",
				s.Ready, s.Hash, before.Hash, s.Linked, s.Err)
		}
	}

	for _, name := range []string{"a", "d"} {
		if lines := refusals(name); len(lines) > 5 {
			t.Errorf("%s logged the version mismatch %d times, want at most 5", name, len(lines))
		} else {
			t.Log(strings.TrimSpace(lines[0]))
		}
	}
}

// speaking builds a gamed that supports other versions of the wire protocol.
func speaking(t *testing.T, low, high int) string {
	t.Helper()
	return buildEdited(t, []edit{
		{"internal/cluster/options.go", fmt.Sprintf("WireMin = %d\n", internal.WireMin), fmt.Sprintf("WireMin = %d\n", low)},
		{"internal/cluster/options.go", fmt.Sprintf("WireMax = %d\n", internal.WireMax), fmt.Sprintf("WireMax = %d\n", high)},
	})
}
