//go:build integration

package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
)

// stored is a cluster with a store.
type stored struct {
	*world
	dir     string              // has a directory for each node
	db      *storetest.Postgres // nil: the nodes have files
	balance int64               // the expected balance of each sleeper
	binary  string              // the nodes' executable; "": gamed
}

// withStore starts nodes whose store is "memory" (none), "files", "postgres", or "both": a database, and data directories for Raft's log.
// Idle players are evicted from memory as soon as possible.
func withStore(t *testing.T, kind string, count, spare int, args ...string) *stored {
	t.Helper()
	queue(t)
	s := &stored{dir: t.TempDir()}
	s.start(t, kind, count, spare, args)
	return s
}

// withDisks is withStore for nodes that have a disk each. A power cut drops what they have not synced.
func withDisks(t *testing.T, kind string, count, spare int, args ...string) *stored {
	t.Helper()
	queue(t)
	s := &stored{dir: t.TempDir(), binary: itself(t)}
	disks := mountDisks(t, s.dir, cluster.HostNames(count+spare))
	s.start(t, kind, count, spare, args)
	s.disks = disks
	return s
}

// dataDir returns the data directory of a node. It is not the root of the node's disk, so that it can be deleted.
func (s *stored) dataDir(node string) string { return filepath.Join(s.dir, node, "data") }

func (s *stored) start(t *testing.T, kind string, count, spare int, args []string) {
	t.Helper()
	flags := []string{"--expect", fmt.Sprint(count), "--new-connections-per-address", "off"}
	if kind != "memory" {
		flags = append(flags, "--idle", "1s")
	}
	if kind == "files" || kind == "both" {
		flags = append(flags, "--data-dir", s.dataDir("{node}"))
	}
	if kind == "postgres" || kind == "both" {
		s.db = storetest.StartPostgres(t)
		flags = append(flags, "--store", socketURL(t, s.db))
	}

	s.world = alone(t, count, spare, cluster.NodesOptions{Binary: s.binary, AtOnce: true, Args: append(flags, args...)})
	s.hasTills = s.binary != ""
}

// loseDisks deletes the data directories of nodes that do not run.
func (s *stored) loseDisks(names ...string) (err error) {
	s.note("the disks of %v are lost", names)
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(s.dataDir(name)))
	}
	return err
}

// limitFileSize fails all writes of a node with "0", until it is called with "unlimited". It stands in for a read-only disk, because a
// mounted disk with an open file cannot be made read-only.
func (s *stored) limitFileSize(node, bytes string) error {
	return exec.Command("prlimit", "--pid", fmt.Sprint(s.nodes.Process(node).Pid()), "--fsize="+bytes+":").Run()
}

func bothStores(t *testing.T, f func(t *testing.T, kind string)) {
	t.Parallel()
	for _, kind := range []string{"files", "postgres"} {
		t.Run(kind, func(t *testing.T) { f(t, kind) })
	}
}

func (w *world) must(err error) {
	w.t.Helper()
	testkit.Must(w.t, err)
}

// await polls f until it returns nil, for up to a minute.
func (w *world) await(f func() error) error { return wait.Poll(w.t.Context(), time.Minute, f) }

// says waits until gamed check reports a text, or until it does not any more.
func (w *world) says(text string, want bool) error {
	return w.await(func() error {
		var v admin.Verdict
		err := w.get(w.t.Context(), w.nodes.Alive()[0], "/api/v1/verdict", &v)
		if err == nil && strings.Contains(fmt.Sprint(v.Findings), text) != want {
			err = fmt.Errorf("want %q: %t; the findings are %v", text, want, v.Findings)
		}
		return err
	})
}

// inMemory waits until all nodes together have exactly want entities in memory.
func (w *world) inMemory(want int) error {
	return w.await(func() error {
		sum := 0
		for _, name := range w.nodes.Alive() {
			var stats admin.Stats
			if err := w.get(w.t.Context(), name, "/api/v1/stats", &stats); err != nil {
				return err
			}
			sum += stats.Entities
		}
		if sum != want {
			return fmt.Errorf("%d entities are in memory, want %d", sum, want)
		}
		return nil
	})
}

// cutPower stops nodes at the same moment, so that none sees another one die.
func (w *world) cutPower(names ...string) (err error) {
	w.note("power cut of %v", names)
	for _, name := range names {
		err = errors.Join(err, w.nodes.Freeze(name))
	}
	for _, name := range names {
		_, failed := w.nodes.Kill(name)
		err = errors.Join(err, failed)
	}
	for _, name := range names {
		if d, hasDisk := w.disks[name]; hasDisk {
			err = errors.Join(err, d.dropUnsyncedWrites())
		}
	}
	return err
}

// terminate drains a node with SIGTERM. It must exit with exit code 0.
func (w *world) terminate(name string) error {
	code, took, err := w.nodes.Terminate(name, 70*time.Second)
	if err == nil && code != 0 {
		err = fmt.Errorf("%s: exit code = %d after %v, want 0", name, code, took)
	}
	return err
}

// decommission removes a running node from the cluster permanently, and stops it.
func (w *world) decommission(name string) error {
	w.note("%s is decommissioned", name)
	if out, err := w.nodes.Command(name, "decommission", name).CombinedOutput(); err != nil {
		return fmt.Errorf("gamed node decommission %s: %w: %s", name, err, out)
	}
	return w.terminate(name)
}

// servesNobody tries for a while to read accounts on these nodes. No call may succeed.
func (w *world) servesNobody(names ...string) error {
	ctx, stop := context.WithTimeout(w.t.Context(), size(time.Second, 10*time.Second))
	defer stop()

	var tries errgroup.Group
	for i := range 12 {
		tries.Go(func() error {
			c, err := client.Dial(ctx, names, client.Options{Name: sleeper(i), Dialer: w.nodes.Dial, BackoffMax: 200 * time.Millisecond})
			if err != nil {
				return nil
			}
			defer c.Abort()
			if has, err := balanceOf(c.Call(ctx, "bank:", "balance", nil)); err == nil {
				return fmt.Errorf("node %s served %s a balance of %d, want an error", c.Node(), sleeper(i), has)
			}
			return nil
		})
	}
	return tries.Wait()
}

func (w *world) powerOn(names ...string) error {
	at := time.Now()
	return errors.Join(w.nodes.StartAll(w.t.Context(), names...), w.whole(w.t.Context(), at))
}

// depositOnce logs in, deposits 1, logs out and returns the balance. It retries until ctx is done.
func (w *world) depositOnce(ctx context.Context, name, id string) (balance int64, err error) {
	err = wait.Poll(ctx, time.Hour, func() error {
		balance, err = w.once(ctx, name, "deposit", part.NewMap().Int("amount", 1).Text("id", id))
		return err
	})
	return balance, err
}

// sleepers are players that log in only before and after a fault, so the store alone has their accounts.
const sleepers = 60

func sleeper(i int) string { return fmt.Sprint("sleeper-", i) }

// wake lets each sleeper deposit, and compares its balance.
func (s *stored) wake() error {
	ctx, stop := context.WithTimeout(s.t.Context(), time.Minute)
	defer stop()

	s.balance++
	errs := make([]error, sleepers)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() {
			has, err := s.depositOnce(ctx, sleeper(i), fmt.Sprint(s.balance))
			errs[i] = err
			if err == nil && has != s.balance {
				errs[i] = fmt.Errorf("balance of sleeper-%d = %d, want %d", i, has, s.balance)
			}
		})
	}

	all.Wait()
	return errors.Join(errs...)
}

// checkBalances compares the balance of each sleeper, and changes none.
func (s *stored) checkBalances() error {
	var all errgroup.Group
	for i := range sleepers {
		all.Go(func() error {
			var has int64
			err := s.await(func() (err error) {
				has, err = s.once(s.t.Context(), sleeper(i), "balance", nil)
				return err
			})
			if err == nil && has != s.balance {
				return fmt.Errorf("balance of %s = %d, want %d", sleeper(i), has, s.balance)
			}
			return err
		})
	}
	return all.Wait()
}

// TestMove_IncludesIdleAccounts replaces all nodes while no account is in memory. After a power cut the old nodes start first,
// with their old files.
func TestMove_IncludesIdleAccounts(t *testing.T) {
	s := withStore(t, "files", 2, 2)
	s.must(s.wake())
	s.must(s.inMemory(0))
	s.must(s.powerOn("c", "d"))
	s.must(errors.Join(s.decommission("a"), s.decommission("b")))
	s.must(s.wake())
	s.must(s.cutPower("c", "d"))
	s.must(s.nodes.StartAll(t.Context(), "a", "b"))
	s.must(s.servesNobody("a", "b"))
	s.must(s.powerOn("c", "d"))
	s.must(s.wake())
}

// TestDamagedFiles changes a byte in the middle of each file with entities on one node. The node must repair its files, and log the
// damage. No account may be rolled back, because the copies have them all.
func TestDamagedFiles(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	s.must(errors.Join(s.wake(), s.wake(), s.cutPower("a", "b", "c")))
	files, err := filepath.Glob(filepath.Join(s.dataDir("a"), "entities", "0*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no files to damage: %v", err)
	}
	s.nodes.ExpectDamage()

	for _, file := range files {
		b, err := os.ReadFile(file)
		s.must(err)
		if used := len(bytes.TrimRight(b, "\x00")); used > 0 {
			b[used/2] ^= 0xff
			s.must(os.WriteFile(file, b, 0o600))
		}
	}

	s.must(s.nodes.StartAll(t.Context(), "a", "b", "c"))
	if log := s.nodes.Process("a").Log(); !strings.Contains(log, "damaged") || strings.Contains(log, ".go:") {
		t.Error("the log must report the damaged files, without a source location")
	}
	s.must(s.wake())
}
