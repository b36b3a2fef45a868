//go:build integration

package faults

import (
	"bytes"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
)

// onLoopback returns a cluster without nodes yet. A node joins only the nodes of its own cluster that are running.
func onLoopback(t *testing.T, args ...string) *stored {
	return &stored{world: run(t, -1, cluster.NodesOptions{Args: args})}
}

// grow starts nodes, one after the other.
func (s *stored) grow(names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.must(s.powerOn(name))
	}
}

// TestDisk_FromOtherCluster gives a node of the live cluster the disk of a test cluster, whose accounts have the same names and more money.
// The node must exit and log the reason. It does not matter whether the two clusters have the same name.
func TestDisk_FromOtherCluster(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"live", "test"} {
		t.Run("named "+name, func(t *testing.T) {
			alwaysOnly(t, name, "live")
			queue(t)
			disk := t.TempDir()
			other := onLoopback(t, "--cluster", name, "--data-dir", disk)
			other.grow("c")
			other.must(errors.Join(other.wake(), other.wake(), other.wake(), other.terminate("c")))
			live := onLoopback(t, "--cluster", "live", "--data-dir", filepath.Join(t.TempDir(), "{node}"))
			live.grow("a", "b")
			live.must(live.wake())
			live.refused(live.nodes, "c", cluster.StartOptions{Args: []string{"--data-dir", disk}}, "another cluster", 0)
			live.must(live.whole(t.Context(), time.Now()))
			live.must(live.wake())
		})
	}
}

// TestDisk_FromBeforeRestore restores a cluster from an export. That makes a new cluster, so the old disk must be rejected.
func TestDisk_FromBeforeRestore(t *testing.T) {
	queue(t)
	dir := t.TempDir()
	s := onLoopback(t, "--data-dir", filepath.Join(dir, "{node}"))
	s.grow("a")
	s.must(errors.Join(s.wake(), s.terminate("a")))
	backup, err := exec.Command(testkit.Gamed(t), "store", "export", "--data-dir", filepath.Join(dir, "a")).Output()
	s.must(err)
	s.grow("a")
	s.must(errors.Join(s.wake(), s.wake(), s.terminate("a")))

	restore := exec.Command(testkit.Gamed(t), "store", "import", "--data-dir", filepath.Join(dir, "b"))
	restore.Stdin = bytes.NewReader(backup)
	s.must(restore.Run())
	s.balance = 1
	s.grow("b", "c")
	s.refused(s.nodes, "a", cluster.StartOptions{}, "another cluster", 0)
	s.must(s.wake())
}

// TestDatabase_HasOneCluster: a second cluster must not use the database of a running one, and a node must not bring another database into
// a cluster.
func TestDatabase_HasOneCluster(t *testing.T) {
	queue(t)
	db := storetest.StartPostgres(t)
	ours := db.URL(t)
	theirs := db.URL(t)
	live := onLoopback(t, "--cluster", "live", "--store", ours)
	live.grow("a", "b")
	live.must(live.wake())

	test := onLoopback(t, "--cluster", "test", "--store", ours)
	test.refused(test.nodes, "x", cluster.StartOptions{}, "another cluster", 0)

	namesake := onLoopback(t, "--cluster", "live", "--store", theirs)
	namesake.grow("x")
	live.refused(live.nodes, "c", cluster.StartOptions{Args: []string{"--store", theirs}}, "another cluster", 0)
	live.refused(live.nodes, "d", cluster.StartOptions{Args: []string{"--store", db.URL(t)}}, "database", 0) // an empty one

	namesake.must(namesake.nodes.Start(t.Context(), "y", cluster.StartOptions{NoJoin: true, Args: []string{"--store", ours}}))
	namesake.must(namesake.servesNobody("y"))
	live.must(live.wake())
}

// TestDatabase_TakeoverStopsOldCluster pauses a whole cluster. After 15 s a new one of the same name may take its database. When the old
// one wakes up, it must acknowledge nothing, exit, and log the reason.
func TestDatabase_TakeoverStopsOldCluster(t *testing.T) {
	queue(t)
	url := storetest.StartPostgres(t).URL(t)
	old := onLoopback(t, "--store", url)
	next := onLoopback(t, "--store", url)
	old.grow("a")
	old.must(old.wake())
	next.must(next.nodes.Start(t.Context(), "b", cluster.StartOptions{}))

	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); { // longer than it takes a claim to expire
		next.must(next.servesNobody("b"))
	}

	old.must(old.nodes.Freeze("a"))
	next.balance = old.balance
	next.must(next.wake())
	old.must(old.nodes.Thaw("a"))

	for end := time.Now().Add(testkit.Deadline(10 * time.Second)); time.Now().Before(end) && old.nodes.Process("a").IsAlive(); {
		old.must(old.servesNobody("a"))
	}
	if p := old.nodes.Process("a"); p.IsAlive() || p.ExitCode() <= 0 || !strings.Contains(p.Log(), "another cluster") {
		t.Error("the old node did not exit with an error about another cluster")
	}
	next.must(next.wake())
}
