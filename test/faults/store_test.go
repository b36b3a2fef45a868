package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/entity/part"
	"gamed/internal/store"
	"gamed/internal/store/storetest"
	"gamed/loadtest/cluster"
	"gamed/test/testkit"
)

// stored is a cluster with a store.
type stored struct {
	*world
	dir     string              // has a directory for each node
	db      *storetest.Postgres // nil: the nodes have files
	balance int64               // of each sleeper
}

// withStore starts nodes with "bolt" or "postgres". Idle players leave their memory as soon as possible.
func withStore(t *testing.T, kind string, count, spare int, args ...string) *stored {
	t.Helper()
	t.Parallel()
	s := &stored{dir: t.TempDir()}
	where := []string{"--data-dir", filepath.Join(s.dir, "{node}")}
	if kind == "postgres" {
		s.db = storetest.StartPostgres(t)
		where = []string{"--store", s.db.SocketURL(t)}
	}
	s.world = alone(t, count, spare, cluster.NodesOptions{AtOnce: true, Args: slices.Concat(where, args, []string{"--idle", "1s", "--new-connections-per-address", "off"})})
	return s
}

func bothStores(t *testing.T, f func(t *testing.T, kind string)) {
	t.Parallel()
	for _, kind := range []string{"bolt", "postgres"} {
		t.Run(kind, func(t *testing.T) { f(t, kind) })
	}
}

func (w *world) must(err error) {
	w.t.Helper()
	testkit.Must(w.t, err)
}

// await waits until f has no complaint.
func (w *world) await(f func() error) error { return cluster.Poll(w.t.Context(), time.Minute, f) }

// says waits until gamed check reports a text, or until it does not any more.
func (w *world) says(text string, want bool) error {
	return w.await(func() error {
		var v admin.Verdict
		err := w.nodes.Get(w.t.Context(), w.nodes.Alive()[0], "/api/v1/verdict", &v)
		if err == nil && strings.Contains(fmt.Sprint(v.Findings), text) != want {
			err = fmt.Errorf("want %q: %t; the findings are %v", text, want, v.Findings)
		}
		return err
	})
}

// inMemory waits until all nodes together have so many entities in memory.
func (w *world) inMemory(want int) error {
	return w.await(func() error {
		sum := 0
		for _, name := range w.nodes.Alive() {
			var stats admin.Stats
			if err := w.nodes.Get(w.t.Context(), name, "/api/v1/stats", &stats); err != nil {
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
	return err
}

func (w *world) powerOn(names ...string) error {
	at := time.Now()
	return errors.Join(w.nodes.StartAll(w.t.Context(), names...), w.whole(w.t.Context(), at))
}

// depositOnce logs in, deposits 1, logs out and returns the balance. It tries until ctx ends.
func (w *world) depositOnce(ctx context.Context, name, id string) (balance int64, err error) {
	err = cluster.Poll(ctx, time.Hour, func() error {
		balance, err = w.once(ctx, name, "deposit", part.NewMap().Int("amount", 1).Text("id", id))
		return err
	})
	return balance, err
}

// sleepers are players that come only before and after a fault, so the store alone has their accounts.
const sleepers = 60

// wake lets each sleeper deposit, and compares its balance.
func (s *stored) wake() error {
	ctx, stop := context.WithTimeout(s.t.Context(), time.Minute)
	defer stop()
	s.balance++
	errs := make([]error, sleepers)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() {
			has, err := s.depositOnce(ctx, fmt.Sprint("sleeper-", i), fmt.Sprint(s.balance))
			if errs[i] = err; err == nil && has != s.balance {
				errs[i] = fmt.Errorf("sleeper-%d has %d, want %d", i, has, s.balance)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// TestPowerCut kills all nodes while players deposit and transfer. The database dies with them, or one of the disks is lost for good.
func TestPowerCut(t *testing.T) {
	bothStores(t, func(t *testing.T, kind string) {
		s := withStore(t, kind, 3, 0, "--expect", "3")
		s.under(load{savers: 40, silent: true, calm: true}, func(ctx context.Context) error {
			guest := s.logIn(1)[0] // its session is a change that is not durable
			session := guest.Session()
			cluster.Sleep(ctx, time.Second)
			err := errors.Join(s.wake(), s.cutPower("a", "b", "c"), os.RemoveAll(filepath.Join(s.dir, "a")))
			if s.db != nil {
				s.db.Kill(t)
				s.db.Start(t)
			}
			err = errors.Join(err, s.powerOn("a", "b", "c"), s.wake())
			if _, failed := guest.Call(ctx, "echo:", "echo", nil); failed != nil || guest.Session() != session {
				t.Errorf("a session that was older than a second is lost: %v", failed)
			}
			return err
		})
	})
}

// TestIdleAccountsMoveWithTheirPartition replaces all nodes while no account is in memory. Later an old node starts first, with its old file.
func TestIdleAccountsMoveWithTheirPartition(t *testing.T) {
	s := withStore(t, "bolt", 2, 2, "--policy", "quorum", "--expect", "2") // under quorum no kept command holds an entity in memory
	s.must(s.wake())
	s.must(s.inMemory(0))
	s.must(s.powerOn("c", "d"))
	for _, name := range []string{"a", "b"} {
		if code, _, err := s.nodes.Terminate(name, time.Minute); code != 0 || err != nil {
			t.Fatalf("%s ended with %d, %v", name, code, err)
		}
	}
	s.must(s.wake())
	s.must(s.cutPower("c", "d"))
	s.must(s.powerOn("a", "b"))
	s.must(s.says("wait for node c or d", true))
	s.must(s.powerOn("d"))
	s.must(s.wake())
}

// TestAnOldFileComesBack: a node starts alone with a file that has missed changes, and believes it. The newer files win when they come.
func TestAnOldFileComesBack(t *testing.T) {
	inFull(t)
	s := withStore(t, "bolt", 3, 0)
	s.must(s.wake())
	s.must(s.cutPower("a"))
	s.must(s.wake())
	s.must(s.cutPower("b", "c"))
	s.must(s.nodes.Start(t.Context(), "a", cluster.Extra{Args: []string{"--expect", "1"}}))
	s.must(s.says("wait for node b or c", true))
	s.must(s.powerOn("b", "c"))
	s.must(s.says("partitions", false))
	s.must(s.wake())
}

// TestForgetALostDisk: two of three disks are lost. Their partitions wait until the operator has given up both.
func TestForgetALostDisk(t *testing.T) {
	s := withStore(t, "bolt", 3, 0, "--expect", "3")
	s.must(s.wake())
	s.must(errors.Join(s.cutPower("a", "b", "c"), os.RemoveAll(filepath.Join(s.dir, "b")), os.RemoveAll(filepath.Join(s.dir, "c"))))
	s.must(s.powerOn("a", "b", "c"))
	s.must(s.says("wait for node b or c", true))
	s.must(s.says("being read", false))
	s.must(s.nodes.Forget(t.Context(), "a", "b"))
	s.must(s.says("wait for node c,", true))
	s.must(s.nodes.Forget(t.Context(), "a", "c"))
	s.must(s.says("partitions", false))
	text := fmt.Sprint(s.wake())
	if empty := strings.Count(text, "has 1, want 2"); empty == 0 || empty > 2*sleepers/3 || empty != strings.Count(text, "\n")+1 {
		t.Errorf("about a third of the accounts should begin anew, and all should be served:\n%s", text)
	}
}

// TestPowerCutDuringASplit: the old accounts in the file of the node that was cut off must not undo the majority's deposits.
func TestPowerCutDuringASplit(t *testing.T) {
	inFull(t)
	s := withStore(t, "bolt", 3, 0, "--expect", "3")
	s.must(s.wake())
	s.must(s.split(true, []string{"a", "b"}, []string{"c"}))
	cluster.Sleep(t.Context(), 10*time.Second)
	s.must(errors.Join(s.cutPower("c"), s.wake(), s.cutPower("a", "b"), s.lab.Heal()))
	s.must(s.powerOn("a", "b", "c"))
	s.must(s.wake())
}

// TestACutOffNodeIsKilled: it leaves terms in the store that no table knows. They must neither block the others nor undo their changes.
func TestACutOffNodeIsKilled(t *testing.T) {
	inFull(t)
	bothStores(t, func(t *testing.T, kind string) {
		s := withStore(t, kind, 3, 0, "--expect", "3")
		s.must(s.wake())
		s.must(s.split(true, []string{"a", "b"}, []string{"c"}))
		cluster.Sleep(t.Context(), 10*time.Second)
		s.must(errors.Join(s.cutPower("c"), s.lab.Heal()))
		s.must(s.wake())
		s.must(s.powerOn("c"))
		s.must(s.inMemory(0))
		s.must(s.wake())
	})
}

// TestStoreUnderRandomFaults kills and stops any set of nodes, mostly before the cluster has recovered from the last time.
func TestStoreUnderRandomFaults(t *testing.T) {
	inFull(t)
	bothStores(t, func(t *testing.T, kind string) {
		s, r := withStore(t, kind, 4, 0, "--expect", "4"), random(t, 1)
		s.under(load{savers: 30, silent: true, pause: slow, calm: true}, func(ctx context.Context) error {
			err := s.wake()
			for round := 1; round <= 15 && err == nil; round++ {
				names := s.nodes.Names()
				r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
				names = names[:1+r.IntN(len(names))]
				if r.IntN(4) > 0 {
					err = s.cutPower(names...)
				} else {
					s.note("stop of %v", names)
					var all sync.WaitGroup
					for _, name := range names {
						all.Go(func() { _, _, _ = s.nodes.Terminate(name, 70*time.Second) }) // if it still runs, its start fails
					}
					all.Wait()
				}
				cluster.Sleep(ctx, time.Duration(r.IntN(1500))*time.Millisecond)
				err = errors.Join(err, s.nodes.StartAll(ctx, names...))
				if cluster.Sleep(ctx, time.Duration(r.IntN(3000))*time.Millisecond); round%3 == 0 {
					err = errors.Join(err, s.wake())
				}
			}
			return errors.Join(err, s.whole(ctx, time.Now()))
		})
	})
}

// TestDamagedRecords: the other file repairs them. If both are damaged, the players are refused and get no empty accounts.
func TestDamagedRecords(t *testing.T) {
	s := withStore(t, "bolt", 2, 0, "--expect", "2")
	damage := func(names ...string) {
		s.must(s.cutPower("a", "b"))
		for _, name := range names {
			file := filepath.Join(s.dir, name, store.BoltFile)
			b, err := os.ReadFile(file)
			s.must(errors.Join(err, os.WriteFile(file, bytes.ReplaceAll(b, []byte("p/bank"), []byte("p/bonk")), 0o600)))
		}
		s.must(s.powerOn("a", "b"))
	}
	s.must(s.wake())
	damage("a")
	s.must(s.wake())
	damage("a", "b")
	s.must(s.says("is damaged", true))
	ctx, stop := context.WithTimeout(t.Context(), time.Second)
	defer stop()
	if has, err := s.depositOnce(ctx, "sleeper-0", "last"); err == nil {
		t.Errorf("a damaged account is served with %d", has)
	}
}
