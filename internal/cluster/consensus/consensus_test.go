package consensus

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

func TestDeadNode_WithDirectoryStaysMember(t *testing.T) {
	for _, cfg := range []Config{withFiles, {}} {
		w := newWorld(t, cfg)
		nodes := w.form("", "", "", "")
		dead := nodes[slices.IndexFunc(nodes, func(n *node) bool { return !n.table.Member(n.member).Voter })]
		w.kill(dead)
		hasLeft := func() bool { return w.nodes[0].table.Member(dead.member) == nil }
		if cfg.HasDir {
			w.never(removeSilentAfter+time.Minute, "it leaves the table unasked", hasLeft)
			w.step(w.nodes[0], Decommission{Name: dead.cfg.Self.Name})
		}
		w.within(removeSilentAfter+time.Minute, "it to leave the table", hasLeft)
	}
}

func TestDeadLeader_ReplacedImmediately(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.leaderID() == n.member })])
	w.within(200*time.Millisecond, "new owners", w.serves)
}

func TestRecovery(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	last := nodes[2]
	old := nodes[2].table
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
	w.start("n2", "", nil)
	if len(last.Status().Problems) == 0 && !errors.Is(stranger.ended, ErrOtherCluster) {
		t.Errorf("nothing names the stranger: %v", stranger.ended)
	}
}

// One node is away while the others go on. After a restart of all, it must not serve by its old table.
func TestStaleNode_WaitsForMajority(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes[0])
	w.within(10*time.Second, "copies on two nodes", w.isSettled)
	w.kill(nodes[1:]...)
	behind := w.start("n1", "", nodes[0].log)
	w.start("blank", "", nil)
	w.never(time.Minute, "an old directory and a blank one make a cluster", behind.serves)
	w.start("n2", "", nodes[1].log)
	w.within(warmHolderWait+time.Second, "a majority", w.serves) // n3 may still have the partitions in memory

	if slices.Contains(behind.table.Owner[:], uint16(slices.Index(behind.table.Nodes, behind.cfg.Self))) {
		t.Error("the node that is behind owns partitions before it is filled")
	}
}

func TestClaim(t *testing.T) {
	cfg := Config{Store: store.InDatabase}
	w := newWorld(t, cfg)
	second := newWorld(t, cfg)
	w.database = storetest.NewDatabase()
	second.database = w.database
	second.cfg.Expect = 1
	old := w.form("", "", "")[0]

	intruder := second.start("other", "", nil)
	for range 60 {
		w.never(time.Second, "the cluster loses its database", func() bool { return !w.serves() })
		second.never(time.Second, "a second cluster takes the database", intruder.serves)
	}

	second.within(store.ClaimTimeout+2*time.Second, "the claim of a cluster that stands still", intruder.serves)
	w.within(10*time.Second, "the old cluster to end", func() bool { return errors.Is(old.ended, ErrOtherCluster) })
}

// Of two nodes the voter is lost, and the other one is recovered. The voter's old disk is its own majority, and lists more members.
func TestStaleDisk_DoesNotStopSuccessor(t *testing.T) {
	for _, recoveries := range []int{1, 2} {
		w := newWorld(t, withFiles)
		nodes := w.form("", "")
		voter := nodes[0]
		last := nodes[1]
		w.kill(voter)
		w.within(5*time.Second, "the lease to end", func() bool { return !last.serves() })
		w.step(last, Recover{})
		w.within(time.Second, "the recovery", w.serves)

		if recoveries == 2 { // the clusters no longer know that they are related
			last.table.Parent++
		}

		old := w.start("n1", "", voter.log)
		w.never(time.Minute, "the recovered node stops, or the old disk serves", func() bool {
			return !last.serves() || recoveries == 1 && old.serves()
		})
		if !errors.Is(old.ended, ErrOtherCluster) && len(last.Status().Problems) == 0 {
			t.Error("nothing names the stranger")
		}
	}
}

// A node that was away is linked with most voters of its old table. But the vote has moved on, and the new voters are lost.
func TestStaleNode_DoesNotBlockRecovery(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "", "")
	w.within(10*time.Second, "the voters", w.isSettled)
	voters := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return !n.Machine.log.isVoter(n.member) })
	away := voters[0]
	survivor := voters[1]
	w.kill(away)
	w.within(20*time.Second, "the vote to move", func() bool { return w.isSettled() && !survivor.Machine.log.isVoter(away.member) })
	w.kill(slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == survivor })...)
	behind := w.start(away.cfg.Self.Name, "", away.log)
	w.within(5*time.Second, "the lease to end", func() bool { return !survivor.serves() })
	w.never(10*time.Second, "a minority serves", w.serves)

	if behind.Status().HasQuorum {
		t.Error("gamed recover would be refused")
	}

	w.step(behind, Recover{})
	w.within(5*time.Second, "the recovery", w.serves)
}

// Two nodes die together, and one of them starts once without its volume. The other one's disk is lost.
func TestBlankNode_DoesNotAbandonFiles(t *testing.T) {
	w := newWorld(t, withFiles)
	w.cfg.Copies = 1 // so some partitions are on these two alone
	nodes := w.form("", "", "", "", "")
	w.within(10*time.Second, "the voters", w.isSettled)
	w.kill(nodes[0], nodes[2])
	blank := w.start("n1", "", nil)
	w.never(2*warmHolderWait, "the directory is given up", func() bool { return nodes[1].table.Member(nodes[0].member) == nil })
	w.kill(blank)
	w.start("n1", "", nodes[0].log)
	w.within(5*time.Second, "the partitions to start from its files", w.serves)
}

func TestVolumesThatAreMixedUp(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes...)
	first := w.start("n1", "", nodes[1].log)
	w.start("n2", "", nodes[0].log)
	w.within(warmHolderWait+5*time.Second, "all partitions", w.serves)
	if first.table.MemberByName("n1").ID != nodes[1].member || first.table.MemberByName("n2").ID != nodes[0].member {
		t.Errorf("members %+v", first.table.Members)
	}
}

func TestDirectory_CloneIsRejected(t *testing.T) {
	for count := 1; count <= 3; count++ {
		w := newWorld(t, withFiles)
		for _, original := range w.form(make([]string, count)...) {
			clone := w.start("clone", "", original.log)
			w.never(10*time.Second, "the clone serves, or the original stops", func() bool { return clone.serves() || !original.serves() })
			if clone.ended == nil {
				t.Fatalf("of %d nodes, the clone of %s goes on", count, original.cfg.Self.Name)
			}
		}
	}
}

func TestLog_CorruptIsRejected(t *testing.T) {
	log := newWorld(t, withFiles).form("")[0].log
	clear(log[len(log)/2:][:512])
	if _, _, err := ReadLog(log); err == nil {
		t.Error("a block of zeros is taken for partitions without holders")
	}
}

// databaseWith returns a new database with a claim.
func databaseWith(t *testing.T, claim store.Claim) store.Database {
	db := storetest.NewDatabase()
	if _, err := db.SwapClaim(t.Context(), store.Claim{}, claim); err != nil {
		t.Fatal(err)
	}
	return db
}

func TestDatabase_CloneIsRejected(t *testing.T) {
	for _, hasDir := range []bool{false, true} {
		w := newWorld(t, Config{Store: store.InDatabase, HasDir: hasDir})
		w.database = storetest.NewDatabase()
		nodes := w.form("", "", "")
		w.kill(nodes[2])
		w.within(10*time.Second, "two nodes", w.isSettled)
		claim, _ := w.database.Claim(t.Context())
		w.database = databaseWith(t, claim) // it is as new as a copy can be
		moved := w.start("n3", "", nodes[2].log)
		w.never(10*time.Second, "the node on the copy serves, or another one stops", func() bool { return moved.serves() || !nodes[0].serves() })
		if !errors.Is(moved.ended, ErrOtherCluster) {
			t.Errorf("it ended with %v", moved.ended)
		}
		w.database = nodes[0].database
		w.start("n3", "", moved.log)
		w.within(time.Second, "the node on the right database", w.serves)
	}
}

// A restored database has a lower counter, like one that went back. Only the second is the cluster's own.
func TestDatabase_LowerCounter(t *testing.T) {
	for _, isRestored := range []bool{false, true} {
		w := newWorld(t, Config{Store: store.InDatabase})
		w.database = storetest.NewDatabase()
		nodes := w.form("", "", "")
		claim, _ := w.database.Claim(t.Context())
		w.never(time.Minute, "the cluster stops", func() bool { return !w.serves() })

		if isRestored {
			claim.Cluster++
		}

		db := databaseWith(t, claim)
		for _, n := range nodes {
			n.database = db
		}

		hasEnded := w.run(10*time.Second, func() bool { return len(w.nodes) == 0 })
		if now, _ := db.Claim(t.Context()); hasEnded != isRestored || (now == claim) != isRestored {
			t.Errorf("restored: %v, the cluster has ended: %v, the claim is %+v", isRestored, hasEnded, now)
		}
	}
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

// A restarted node has no majority yet. Another cluster may end it only if its own --join leads there.
func TestForeignCluster_StopsOnlyJoiningNode(t *testing.T) {
	for _, isSeed := range []bool{false, true} {
		w := newWorld(t, withFiles)
		nodes := w.form("", "", "")
		w.kill(nodes...)
		first := w.start("n1", "", nodes[0].log)
		seen := StrangerSeen{ID: shard.NodeID{Name: "n2", Boot: 99 << 32},
			Report: &Report{Cluster: first.table.Cluster + 1, Stage: shard.Formed, Members: 3, HasMajority: true}}
		w.run(2*wrongClusterGrace, func() bool {
			w.step(first, seen)
			if isSeed {
				w.step(first, SeedIsStranger{})
			}
			return false
		})

		if errors.Is(first.ended, ErrOtherCluster) != isSeed || len(first.Status().Problems) != 1 {
			t.Errorf("--join leads there: %v. The node ends with %v, and reports %q", isSeed, first.ended, first.Status().Problems)
		}
	}
}

// Rule 9: a stop keeps the vote, and moves nothing to a fourth node.
func TestStop_KeepsMembership(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	for i, n := range nodes {
		w.step(n, Drain{On: true, IsStop: true})
		w.within(5*time.Second, "the handover", func() bool { return n.Status().IsDrainComplete })
		w.step(n, Leave{})
		w.run(100*time.Millisecond, func() bool { return false })
		w.kill(n)
		w.never(time.Minute, "a voter or a member is gone", func() bool {
			table := w.nodes[0].table
			return len(table.Voters()) != 3 || len(table.Members) != 3 || table.WantCopies != 2
		})

		w.start(fmt.Sprint("n", i+1), "", n.log)
		w.within(20*time.Second, "the node to be a copy again", w.isSettled)
	}
}

func TestDecommissionLowersTheNumberOfVoters(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes[2])
	w.within(10*time.Second, "two nodes", w.serves)
	w.step(nodes[0], Decommission{Name: "n3"})
	w.within(10*time.Second, "a cluster of two", func() bool {
		table := nodes[0].table
		return len(table.Members) == 2 && len(table.Voters()) == 1 && table.WantCopies == 1
	})
}

// Rule 10: a node whose store is behind holds nothing, keeps its vote, and is filled again after a good minute.
func TestSlowStore_LosesPartitions(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	slow := nodes[1]
	isHolder := func() bool { return holdsAnyPartition(nodes[0].table, slow.member) }
	w.step(slow, StoreHealth{Condition: store.Slow})
	w.never(4*time.Second, "a short delay costs partitions", func() bool { return !isHolder() })
	w.within(10*time.Second, "the others to take over", func() bool { return !isHolder() })
	if len(nodes[0].table.Voters()) != 3 {
		t.Error("it has lost its vote")
	}

	w.step(slow, StoreHealth{})
	w.never(time.Minute, "it is filled too early", isHolder)
	w.within(20*time.Second, "it to be filled again", isHolder)
}

func TestStoresThatAreAllSlowCostNothing(t *testing.T) {
	for _, condition := range []store.Condition{store.Slow, store.Failing} {
		w := newWorld(t, withFiles)
		nodes := w.form("", "", "")
		for _, n := range nodes {
			w.step(n, StoreHealth{Condition: condition})
		}
		term := nodes[0].table.Term
		w.never(time.Minute, "the table changes", func() bool { return nodes[0].table.Term != term })
	}
}

// A failed store blocks all durable calls, so slow nodes must take over from it, including one that is ailing already.
func TestHealth_FailedStoreLeavesBesideSlowOnes(t *testing.T) {
	for _, c := range []struct {
		size, slow int
		headStart  time.Duration // of the slow stores
	}{
		{size: 2, slow: 1},
		{size: 2, slow: 1, headStart: 15 * time.Second},
		{size: 3, slow: 1},
		{size: 3, slow: 1, headStart: 15 * time.Second},
		{size: 3, slow: 2},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			w := newWorld(t, withFiles)
			nodes := w.form(make([]string, c.size)...)
			for _, n := range nodes[1 : 1+c.slow] {
				w.step(n, StoreHealth{Condition: store.Slow})
			}
			w.run(c.headStart, func() bool { return false })

			w.step(nodes[0], StoreHealth{Condition: store.Failing})
			isHolder := func() bool { return holdsAnyPartition(nodes[1].table, nodes[0].member) }
			w.within(10*time.Second, "the slow nodes to take over", func() bool { return !isHolder() && w.isSettled() })
			term := nodes[1].table.Term
			w.never(20*time.Second, "the table changes again", func() bool { return nodes[1].table.Term != term })
		})
	}
}
