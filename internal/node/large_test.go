//go:build integration

package node

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// crowded returns the state of a chat room with many disconnected members.
func crowded(members int) state.Sections {
	s := state.Sections{"v": {1}, "g": wire.AppendMap(nil, 0), "o": wire.AppendUint(nil, 0)}
	for i := range members {
		b := wire.AppendStr(nil, fmt.Sprintf("%032x", i))
		b = wire.AppendStr(b, "")
		for _, n := range []uint64{0, 0, 0, uint64(i + 1), 1} { // boot, conn, joined, place, ref of the join
			b = wire.AppendUint(b, n)
		}
		s[fmt.Sprintf("m/member-%06d", i)] = b
	}
	return s
}

// membersOf returns how many members a node's copy of a room has; 0 if there is no copy.
func membersOf(n *running, room string) (count int) {
	key := chatKey(strings.TrimPrefix(room, "chat:"))
	whole, ok := n.core.Partitions.Peek(key)
	if !ok {
		return 0
	}

	for name := range whole {
		if strings.HasPrefix(name, "m/") {
			count++
		}
	}
	return count
}

// A room with 100,000 members (8 MB) is copied in chunks. A player who joins meanwhile gets a reply only when the copy has all
// members. The room survives the death of its owner, and it can move. All that needs memory for only a few copies of the room.
func TestRoom_HundredThousandMembers(t *testing.T) {
	const members = 100_000
	nodes := startCluster(t, 3, nil)
	id := named(t, chatKey, nodes[1], nil)
	room, partition := "chat:"+id, shard.PartitionOf(chatKey(id))
	ann := dial(t, named(t, playerKey, nodes[0], nil), nodes[0])
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	before := m.HeapAlloc

	peak := atomic.Uint64{}
	stop := make(chan struct{})
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				var m runtime.MemStats
				runtime.ReadMemStats(&m)
				peak.Store(max(peak.Load(), m.HeapAlloc))
			}
		}
	}()

	if err := nodes[1].core.Workers.Restore(chatKey(id), crowded(members)); err != nil {
		t.Fatal(err)
	}

	began := time.Now()
	ann.call(room, "join", nil)
	copyNode, _ := firstCopy(nodes[1].router.Table(), partition)
	for _, n := range nodes {
		if n.router.Self() == copyNode && membersOf(n, room) != members+1 {
			t.Fatalf("members in the copy after %s joined = %d, want %d", ann.Player(), membersOf(n, room), members+1)
		}
	}
	t.Logf("copied after %v", time.Since(began).Round(time.Millisecond))

	left := []*running{nodes[0], nodes[2]}
	nodes[1].Kill()
	began = time.Now()
	if f := ann.call(room, "who", nil); f.Int("count") != members+1 {
		t.Fatalf("members after the owner was killed = %d, want %d", f.Int("count"), members+1)
	}

	t.Logf("served again after %v", time.Since(began).Round(time.Millisecond))
	leftWith(t, left)

	heir := left[0]
	if o, _ := heir.router.Table().OwnerOf(partition); o != heir.router.Self() {
		heir = left[1]
	}

	began = time.Now()
	heir.cluster.SetDraining(true)
	testkit.Await(t, "the room to move", func() bool {
		o, ok := heir.router.Table().OwnerOf(partition)
		return ok && o != heir.router.Self()
	})
	if f := ann.call(room, "who", nil); f.Int("count") != members+1 {
		t.Fatalf("members after a move = %d, want %d", f.Int("count"), members+1)
	}

	t.Logf("moved after %v", time.Since(began).Round(time.Millisecond))
	close(stop)
	<-watched

	if grown := (peak.Load() - before) >> 20; grown > 400 {
		t.Fatalf("heap grew by %d MiB for a room of 8 MB, want at most 400", grown)
	} else {
		t.Logf("peak heap growth of all nodes: %d MiB", grown)
	}
	ann.wellTreated()
}

// BenchmarkSaveAMillionMembers reports the longest wait for the worker of a large room, while the room changes and is saved.
func BenchmarkSaveAMillionMembers(b *testing.B) {
	n, key := startCluster(b, 1, func(c *config.Config) { c.Store, c.DataDir = "files", b.TempDir() })[0], chatKey("large")
	loaded := make(chan error, 1)
	n.core.Partitions.Load(shard.PartitionOf(key), key, shard.LoadNormally, func(err error) { loaded <- err })
	visit := func() error {
		return n.core.Workers.WithEntitySync(key, time.Minute, func(*shard.Worker, shard.Entity) {})
	}
	if err := errors.Join(<-loaded, n.core.Workers.Restore(key, crowded(1_000_000)), visit()); err != nil {
		b.Fatal(err)
	}

	ann := dial(b, "ann", n)
	ann.call("chat:large", "join", nil)
	if err := n.core.StoreWriter.Flush(b.Context()); err != nil { // from now on every change is saved at once
		b.Fatal(err)
	}
	if f := ann.call("chat:large", "who", nil); f.Int("count") <= 1_000_000 {
		b.Fatalf("members = %d, want more than 1000000", f.Int("count"))
	}

	var longest time.Duration
	for b.Loop() {
		ann.call("chat:large", "say", part.NewMap().Text("text", "hi"))
		began := time.Now()
		if err := visit(); err != nil {
			b.Fatal(err)
		}
		longest = max(longest, time.Since(began))
	}
	b.ReportMetric(longest.Seconds()*1000, "longest-ms")
}
