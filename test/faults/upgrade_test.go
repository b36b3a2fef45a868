//go:build integration

package faults

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit/tier"
)

// TestRollingUpgrade replaces the nodes one after the other, under load, with a build that has a new kind of message and new fields.
// Then it rolls one node back. Old nodes must skip and count what they do not know, and keep their links.
func TestRollingUpgrade(t *testing.T) {
	tier.Require(t, tier.Full) // builds gamed again
	next := buildEdited(t, []edit{
		{"internal/envelope/kind.go", "\tkindCount //", "\tNovelty\n\tkindCount //"},
		{"internal/envelope/envelope.go", "textFields   = ", "textFields = 1 + "},
		{"internal/envelope/envelope.go", "e.Node.Name, e.Role}", "e.Node.Name, e.Role, `novelty`}"},
		{"internal/cluster/consensus/event.go", "type Message struct {", "type Message struct {\nNovelty [1]bool `msgpack:\"novelty\"`"},
		{"internal/cluster/mesh/frame.go", "return finishFrame(out, at), true", // the new kind follows every envelope
			"return finishFrame((&envelope.Envelope{Kind: envelope.Novelty}).Append(append(finishFrame(out, at), 0, 0, 0, 0)), len(out)), true"},
	})

	w := build(t, 3, 0, cluster.NodesOptions{})
	replace := func(ctx context.Context, name, binary string) error { // binary "": the old build
		if code, _, err := w.nodes.Terminate(name, time.Minute); err != nil || code != 0 {
			return fmt.Errorf("stop %s: exit code %d: %v", name, code, err)
		}
		at := time.Now()
		if err := w.nodes.Start(ctx, name, cluster.StartOptions{Binary: binary}); err != nil {
			return err
		}
		return w.whole(ctx, at)
	}

	w.under(workload{savers: 40, pause: slow, calm: true}, func(ctx context.Context) error {
		for _, step := range []struct{ node, binary, oldNode string }{{"a", next, "b"}, {"b", next, "c"}, {"c", next, ""}, {"a", "", "a"}} {
			if err := replace(ctx, step.node, step.binary); err != nil {
				return err
			}
			if step.oldNode != "" {
				w.checkSkipped(ctx, step.oldNode)
			}
		}
		return nil
	})
}

// checkSkipped fails the test unless an old node has counted what it skipped, and has closed no link for it.
func (w *world) checkSkipped(ctx context.Context, node string) {
	var page string
	if err := w.get(ctx, node, "/metrics", &page); err != nil {
		w.t.Error(err)
	}

	for series, mustRise := range map[string]bool{
		`gamed_mesh_unknown_total{what="kind"}`:             true,
		`gamed_mesh_unknown_total{what="field"}`:            true,
		`gamed_mesh_links_closed_total{reason="bad_frame"}`: false,
	} {
		_, rest, _ := strings.Cut(page, "\n"+series+" ")
		text, _, _ := strings.Cut(rest, "\n")
		if n, err := strconv.ParseFloat(text, 64); err != nil || n > 0 != mustRise {
			w.t.Errorf("node %s: %s = %q, want above zero: %t", node, series, text, mustRise)
		}
	}
}

// edit replaces a text that a source file has exactly once. The path begins at the root of the module.
type edit struct{ path, old, new string }

// buildEdited builds gamed from edited sources, and returns the binary. The files in the tree stay as they are.
func buildEdited(t *testing.T, edits []edit) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	dir := t.TempDir()
	copies := map[string]string{}
	for i, e := range edits {
		source, err := filepath.Abs(filepath.Join("../..", e.path))
		check(err)
		text, err := os.ReadFile(cmp.Or(copies[source], source))
		check(err)
		if n := strings.Count(string(text), e.old); n != 1 {
			t.Fatalf("%s has %q %d times: adapt the test's edit to the file", e.path, e.old, n)
		}
		copies[source] = filepath.Join(dir, strconv.Itoa(i)+".go")
		check(os.WriteFile(copies[source], []byte(strings.Replace(string(text), e.old, e.new, 1)), 0o600))
	}

	overlay, err := json.Marshal(map[string]any{"Replace": copies})
	check(err)
	check(os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600))
	binary, err := cluster.Build(t.Context(), dir, "-overlay", filepath.Join(dir, "overlay.json"))
	check(err)
	return binary
}
