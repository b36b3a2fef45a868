//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/part"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// This file has the tests of rule 10: a node that answers heartbeats but makes no progress loses its partitions.

const (
	ailingLimit  = 30 * time.Second // from the fault until the other nodes serve everybody
	recoveryTime = time.Minute      // how long a slow node must stay healthy before it gets partitions again
	healthWindow = 10 * time.Second // the period that a node's health report covers
)

// TestSlowDisk_DepositsContinue makes each sync of one node of three take 2 s.
func TestSlowDisk_DepositsContinue(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	s.checkOthersTakeOver("c", func() (func(), error) { return s.slowDownSyncs("c", 2*time.Second) })
}

// TestHungDisk_DisconnectsPlayers blocks every sync on one of three nodes. That node cannot install the table that leaves it
// out. A player who is connected to it must still be served again, by another node.
func TestHungDisk_DisconnectsPlayers(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	player, err := client.Dial(t.Context(), []string{"c", "a", "b"}, client.Options{Name: "ann", Dialer: s.nodes.Dial})
	s.must(err)
	defer player.Abort()
	if player.Node() != "c" {
		t.Fatalf("Node = %s, want c", player.Node())
	}

	restore, err := s.slowDownSyncs("c", 10*time.Minute)
	s.must(err)
	defer restore()

	at := time.Now()
	s.must(s.await(func() error {
		_, err := player.Call(t.Context(), "bank:", "deposit", map[string]int{"amount": 1})
		return err
	}))
	tier.CheckTime(t, "a player of that node deposits again", time.Since(at), ailingLimit)
}

// TestMTUBlackhole_DepositsContinue drops the packets above 1,400 bytes that one node of three sends to the others, as a wrong MTU does.
func TestMTUBlackhole_DepositsContinue(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	ctx, stop := context.WithCancel(t.Context())
	var talkers sync.WaitGroup
	defer talkers.Wait()
	defer stop()

	s.checkOthersTakeOver("c", func() (func(), error) {
		for i := range 12 { // some of them live on c
			talkers.Go(func() { s.sendLongTexts(ctx, fmt.Sprint("talker-", i), "a", "b") })
		}
		restore := func() { s.must(s.lab.Cut()) }
		return restore, s.lab.Cut(netlab.Cut{From: "c", To: "a", LongerThan: 1400}, netlab.Cut{From: "c", To: "b", LongerThan: 1400})
	})
}

// TestMTUBlackhole_DetectedOnIdleLink has the same fault, but only the link between a and c carries long messages. Node b must
// still learn that its link to c is bad, because one witness is not enough.
func TestMTUBlackhole_DetectedOnIdleLink(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	s.must(errors.Join(s.wake(), s.inMemory(0))) // from here on the links are quiet
	ctx, stop := context.WithCancel(t.Context())
	var talkers sync.WaitGroup
	defer talkers.Wait()
	defer stop()

	name := "talker"
	s.must(s.await(func() error {
		name += "s"
		owner, _, err := s.nodes.Locate(ctx, playerKey(name))
		if owner != "c" {
			return errors.Join(err, errors.New("no talker lives on c"))
		}
		return nil
	}))

	s.must(s.lab.Cut(netlab.Cut{From: "c", To: "a", LongerThan: 1400}, netlab.Cut{From: "c", To: "b", LongerThan: 1400}))
	defer func() { s.must(s.lab.Cut()) }()
	talkers.Go(func() { s.sendLongTexts(ctx, name, "a") })

	at := time.Now()
	s.must(s.await(func() error { return s.checkOwnsNothing("c", "a") }))
	tier.CheckTime(t, "the others own everything", time.Since(at), ailingLimit)
}

// checkOwnsNothing returns an error unless the observer's table gives the node no partition.
func (w *world) checkOwnsNothing(node, observer string) error {
	view := w.nodes.FetchViews(w.t.Context(), observer)[0]
	if view.Err != nil || slices.Contains(view.Owner, node) {
		return errors.Join(view.Err, fmt.Errorf("node %s still owns partitions", node))
	}
	return nil
}

// sendLongTexts calls with texts that need more than one packet, until ctx is done. The calls may fail.
func (w *world) sendLongTexts(ctx context.Context, name string, nodes ...string) {
	c, err := client.Dial(ctx, nodes, client.Options{Name: name, Dialer: w.nodes.Dial})
	if err != nil {
		return
	}
	defer c.Abort()

	for wait.Sleep(ctx, 500*time.Millisecond) {
		_, _ = c.Call(ctx, "echo:", "echo", part.NewMap().Text("text", strings.Repeat("x", 2000)))
	}
}

// TestDatabaseOutage_DepositsContinue blackholes the database connections of one of three nodes.
func TestDatabaseOutage_DepositsContinue(t *testing.T) {
	queue(t)
	s := &stored{db: storetest.StartPostgres(t)}
	address, err := url.Parse(s.db.URL(t))
	testkit.Must(t, err)

	dir := t.TempDir()
	ways := map[string]*sync.RWMutex{}
	for _, name := range cluster.HostNames(3) {
		ways[name] = relayToDatabase(t, filepath.Join(dir, name, ".s.PGSQL."+address.Port()), address.Host)
	}

	store := address.String() + "&host=" + url.QueryEscape(dir+"/") + "{node}"
	s.world = alone(t, 3, 0, cluster.NodesOptions{AtOnce: true,
		Args: []string{"--expect", "3", "--new-connections-per-address", "off", "--idle", "1s", "--store", store}})
	s.checkOthersTakeOver("c", func() (func(), error) {
		ways["c"].Lock()
		return ways["c"].Unlock, nil
	})
}

// relayToDatabase passes the connections of a Unix socket on to a TCP address. No byte passes while the returned mutex is locked.
func relayToDatabase(t *testing.T, socket, address string) *sync.RWMutex {
	testkit.Must(t, os.MkdirAll(filepath.Dir(socket), 0o700))
	listener, err := net.Listen("unix", socket)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = listener.Close() })

	gate := &sync.RWMutex{}
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(gatedWriter{gate, to}, from)
		_ = errors.Join(to.Close(), from.Close())
	}
	go func() {
		for {
			node, err := listener.Accept()
			if err != nil {
				return
			}
			database, err := net.Dial("tcp", address)
			if err != nil {
				_ = node.Close()
				continue
			}
			go pass(database, node)
			go pass(node, database)
		}
	}()
	return gate
}

type gatedWriter struct {
	gate *sync.RWMutex
	to   io.Writer
}

func (w gatedWriter) Write(b []byte) (int, error) {
	w.gate.RLock()
	defer w.gate.RUnlock()
	return w.to.Write(b)
}

// checkOthersTakeOver injects a fault into one node while players deposit. The others must take its partitions in time, and then serve
// every account while the fault lasts. The full tier also waits until the repaired node owns partitions again.
func (s *stored) checkOthersTakeOver(victim string, begin func() (restore func(), err error)) {
	s.must(s.wake())
	others := without(s.nodes.Names(), victim)
	s.entrances = others
	restore, err := begin()
	s.must(err)
	restore = sync.OnceFunc(restore)
	defer restore()

	at := time.Now()
	s.must(s.await(func() error {
		s.must(s.wake()) // a node without work is not behind
		return s.checkOwnsNothing(victim, others[0])
	}))
	s.must(s.wake())
	tier.CheckTime(s.t, "the others serve everybody", time.Since(at), ailingLimit)

	at = time.Now()
	s.must(s.wake())
	tier.ReportTime(s.t, "a deposit of each player while the fault lasts", time.Since(at), 1900*time.Millisecond)

	restore()
	if tier.IsFull() {
		s.must(s.awaitOwner(victim))
		s.must(s.whole(s.t.Context(), time.Now()))
	}
	s.must(s.wake())
}

// awaitOwner waits until a node that may have been slow owns partitions.
func (w *world) awaitOwner(node string) error {
	return wait.Poll(w.t.Context(), recoveryTime+testkit.Deadline(fullLimit), func() error {
		view := w.nodes.FetchViews(w.t.Context(), node)[0]
		if !slices.Contains(view.Owner, node) {
			return errors.Join(view.Err, fmt.Errorf("node %s owns no partition", node))
		}
		return nil
	})
}
