package agreement

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/storetest"
)

var withFiles = Config{Store: store.InFiles, HasDir: true}

func TestFounding(t *testing.T) {
	w := newWorld(t, Config{Expect: 3})
	first := w.start("n2", "", nil)
	w.start("n3", "", nil)
	w.never(time.Minute, "two of three expected nodes serve", first.serves)
	w.start("n1", "", nil)
	w.within(time.Second, "a cluster", w.serves)
	if !first.table.Settled || len(first.table.Voters()) != 3 {
		t.Errorf("the first table moves partitions, or lacks voters: %+v", first.table.Members)
	}
}

func TestVoters(t *testing.T) {
	w := newWorld(t, Config{})
	first := w.form("a", "a")[0]
	for _, want := range []int{3, 3, 5, 5, 5} {
		w.start(fmt.Sprint("n", len(w.nodes)+1), []string{"a", "a", "a", "a", "b", "b", "c"}[len(w.nodes)], nil)
		w.within(10*time.Second, "the new node", w.isSettled)
		if got := len(first.table.Voters()); got != want {
			t.Errorf("%d nodes have %d voters, want %d", len(w.nodes), got, want)
		}
	}
	w.kill(slices.Clone(w.nodes[:4])...)
	w.within(time.Second, "the cluster to survive its largest zone", w.serves)
}

func TestADeadLeaderIsReplacedAtOnce(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.leader() == n.member })])
	w.within(200*time.Millisecond, "new owners", w.serves)
}

func TestRecovery(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	last, old := nodes[2], nodes[2].table
	w.kill(nodes[:2]...)
	w.within(time.Second, "the lease to end", func() bool { return !last.serves() })
	w.never(time.Minute, "a minority serves", last.serves)
	w.step(last, Recover{})
	w.within(time.Second, "the recovery", w.serves)
	if last.table.Cluster == old.Cluster || last.table.Term <= old.Term {
		t.Errorf("cluster %s goes on with term %d", last.table.Cluster, last.table.Term)
	}
	stranger := w.start("n1", "", nodes[0].log)
	w.never(10*time.Second, "a node that was given up serves", stranger.serves)
	if w.start("n2", "", nil); len(last.Status().Problems) == 0 && !errors.Is(stranger.ended, ErrOtherCluster) {
		t.Errorf("nothing names the stranger: %v", stranger.ended)
	}
}

// One node is away while the others go on. After a restart of all, it must not serve by its old table.
func TestANodeThatIsBehindWaitsForAMajority(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes[0])
	w.within(10*time.Second, "copies on two nodes", w.isSettled)
	w.kill(nodes[1:]...)
	behind := w.start("n1", "", nodes[0].log)
	w.start("blank", "", nil)
	w.never(time.Minute, "an old directory and a blank one make a cluster", behind.serves)
	w.start("n2", "", nodes[1].log)
	w.within(warmWait+time.Second, "a majority", w.serves) // n3 may still have the partitions in memory
	if slices.Contains(behind.table.Owner[:], uint16(slices.Index(behind.table.Nodes, behind.cfg.Self))) {
		t.Error("the node that is behind owns partitions before it is filled")
	}
}

func TestClaim(t *testing.T) {
	cfg := Config{Store: store.InDatabase}
	w, second := newWorld(t, cfg), newWorld(t, cfg)
	w.database = storetest.NewDatabase()
	second.database, second.cfg.Expect = w.database, 1
	old := w.form("", "", "")[0]
	intruder := second.start("other", "", nil)
	for range 60 {
		w.never(time.Second, "the cluster loses its database", func() bool { return !w.serves() })
		second.never(time.Second, "a second cluster takes the database", intruder.serves)
	}
	second.within(store.StillFor+2*time.Second, "the claim of a cluster that stands still", intruder.serves)
	w.within(10*time.Second, "the old cluster to end", func() bool { return errors.Is(old.ended, ErrOtherCluster) })
}

// FuzzTable decodes any bytes. A table that is accepted survives being written again.
func FuzzTable(f *testing.F) {
	good := shard.TableOf(3, shard.NodeID{Name: "a", Boot: 1}, shard.NodeID{Name: "b", Boot: 2})
	good.Members[0].Voter = true
	if _, err := decodeTable(encodeTable(good)); err != nil {
		f.Fatal(err)
	}
	f.Add(encodeTable(good))
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		table, err := decodeTable(b)
		if err != nil {
			return
		}
		if again, err := decodeTable(encodeTable(table)); err != nil || again.Owner != table.Owner ||
			!slices.Equal(again.Members, table.Members) {
			t.Fatalf("it has changed: %v", err)
		}
	})
}
