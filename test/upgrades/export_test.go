//go:build integration

package upgrades

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/testkit"
)

// exportAfterRollback lets the new release evict the players of a finished show. Both releases must still export and erase them.
func exportAfterRollback(t *testing.T, old, next release) {
	t.Parallel()
	c := startCluster(t, next, "--data-dir="+filepath.Join(t.TempDir(), "{node}"))
	admin := func() string { return "--admin=" + c.Process("a").Admin }
	var name string
	c.duringShow(scenario.ShowOptions{Kind: trivia.Points, Branches: 2, Questions: 1}, func() {
		name = regexp.MustCompile(`load-\w+`).FindString(run(t, "", next.binary, "room", "list", admin())) + "..2"
	})
	export := func(r release) []string {
		out, _ := exec.CommandContext(t.Context(), r.binary, "show", "export", "--name", name, "--addr", c.addrs[0]).Output()
		return slices.Sorted(strings.Lines(string(out))) // the comparison shows a failure
	}

	want := export(next)
	if players := c.site(nil).Players; len(want) != players+1 {
		t.Fatalf("export = %q, want a header and %d rows", want, players)
	}
	testkit.Await(t, "players are evicted", func() bool {
		alarms, err := c.SumMetric(t.Context(), "a", "gamed_replica_alarms", "")
		return err == nil && alarms >= 6 // the ten winners stay for two minutes, to detect a duplicate of their prize
	})
	if got := export(next); !slices.Equal(got, want) {
		t.Errorf("export after the eviction = %q, want %q", got, want)
	}

	for _, node := range c.Names() {
		c.restart(node, old)
	}
	testkit.Must(t, wait.Poll(t.Context(), testkit.Timeout, func() error { // the last owner is still loading the players
		if got := export(old); !slices.Equal(got, want) {
			return fmt.Errorf("export after the rollback = %q, want %q", got, want)
		}
		return nil
	}))

	erased, _, _ := strings.Cut(want[0], ",")
	run(t, "", old.binary, "player", "erase", erased, admin())
	if got := export(old); len(got) != len(want)-1 || strings.HasPrefix(got[0], erased+",") {
		t.Errorf("export after the erasure of %s = %q, want all other rows", erased, got)
	}
}
