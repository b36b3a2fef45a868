package consensus

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// checkDisks fails the test unless the table wants so many copies, and each partition requires so many disks.
func checkDisks(t *testing.T, when string, table *shard.Table, copies, disks int) {
	t.Helper()
	other := slices.IndexFunc(table.Assignments[:], func(a shard.Assignment) bool { return a.RequiredDisks() != disks })
	if table.WantCopies != copies || other >= 0 {
		t.Errorf("%s: copies = %d, first partition that does not require %d disks = %d; want %d and none", when, table.WantCopies, disks,
			other, copies)
	}
}

func (w *world) awaitMembers(count int) *shard.Table {
	w.t.Helper()
	w.within(20*time.Second, "the members", func() bool { return w.isSettled() && len(w.nodes[0].table.Members) == count })
	return w.nodes[0].table
}

func TestCopies_StayWhenNodesAreLost(t *testing.T) {
	for _, removal := range []Event{Forget{Name: "n3"}, Decommission{Name: "n3"}} {
		w := newWorld(t, withFiles)
		nodes := w.form("", "", "")
		w.kill(nodes[2])
		w.within(10*time.Second, "two nodes", w.serves)
		w.step(nodes[0], removal)
		checkDisks(t, "with two survivors", w.awaitMembers(2), 2, 2)
	}
}

func TestCopies_FallWhenRunningNodeIsDecommissioned(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "", "")
	w.step(nodes[0], Decommission{Name: "n4"})
	w.within(10*time.Second, "the handover", func() bool { return !holdsAnyPartition(nodes[0].table, nodes[3].member) })

	w.kill(nodes[2]) // n4 has not been switched off yet
	w.within(10*time.Second, "the failover", w.serves)
	w.step(nodes[0], Forget{Name: "n3"})
	checkDisks(t, "after a loss that follows a decommission", w.awaitMembers(3), 2, 2)

	w.kill(nodes[3])
	third := w.start("n5", "", nil)
	w.within(20*time.Second, "a third member", func() bool { return w.isSettled() && len(nodes[0].table.Members) == 3 })
	w.step(nodes[0], Decommission{Name: "n5"})
	w.within(10*time.Second, "the handover", func() bool { return !holdsAnyPartition(nodes[0].table, third.member) })
	w.kill(third)
	checkDisks(t, "after shrinking to two", w.awaitMembers(2), 1, 1)

	w.start("n6", "", nil)
	checkDisks(t, "with three again", w.awaitMembers(3), 2, 2)
}

func TestCopies_RecoveryOntoOneNodeNeedsOneDisk(t *testing.T) {
	for copies, want := range map[int]int{0: 1, 2: 2} {
		cfg := withFiles
		cfg.Copies = copies
		w := newWorld(t, cfg)
		nodes := w.form("", "", "")
		w.kill(nodes[:2]...)
		w.run(time.Second, func() bool { return false })
		w.step(nodes[2], Recover{})
		checkDisks(t, "after the recovery", w.awaitMembers(1), want, 1)
	}
}

// Clients may have seen pushes that the spare has not, so the partition's streams must jump.
func TestTable_MarksRollbackToSpare(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "", "", "")
	w.within(10*time.Second, "the table to settle", w.isSettled)
	var holders []*node
	for _, r := range nodes[0].table.Assignments[0].Replicas {
		holders = append(holders, nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.member == r.Member })])
	}
	line := func() *shard.Assignment { return &w.nodes[0].table.Assignments[0] }

	w.isStuck = func(uint16) bool { return true }
	w.kill(holders[2])
	w.within(10*time.Second, "one copy", func() bool { return line().Count(shard.Copy) == 1 })
	w.start(holders[2].cfg.Self.Name, "", holders[2].log)
	w.run(time.Second, func() bool { return false })
	before := w.nodes[0].table.Term

	w.kill(holders[:2]...)
	w.run(time.Second, func() bool { return false })
	for _, lost := range holders[:2] {
		w.step(w.nodes[0], Forget{Name: lost.cfg.Self.Name})
	}
	w.within(10*time.Second, "a new owner", func() bool { return ownerOf(line().Replicas) == holders[2].member })
	if got := line().HistoryTerm(); got <= before {
		t.Errorf("HistoryTerm = %d, want a table after %d", got, before)
	}
}

// Forgetting the last copy must not make an earlier one look complete.
func TestTable_KnowsWhoHasMissedNothing(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "", "", "")
	w.within(10*time.Second, "the table to settle", w.isSettled)
	holders := w.nodes[0].table.Assignments[0].Replicas
	nodeOf := func(r shard.Replica) *node {
		return nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.member == r.Member })]
	}
	owner, first, second := nodeOf(holders[0]), nodeOf(holders[1]), nodeOf(holders[2])
	line := func() *shard.Assignment { return &owner.table.Assignments[0] }
	hasMissedNothing := func(n *node) bool {
		i := slices.IndexFunc(line().Replicas, isReplicaOf(n.member))
		return i >= 0 && line().HasMissedNothing(line().Replicas[i])
	}

	w.kill(first)
	w.within(10*time.Second, "one copy", func() bool { return line().Count(shard.Copy) == 1 })
	w.kill(second)
	w.within(10*time.Second, "a lone owner", func() bool { return !line().CanAcknowledge() })
	if hasMissedNothing(first) || !hasMissedNothing(second) {
		t.Errorf("HasMissedNothing = %v and %v, want it only for the copy that left last", hasMissedNothing(first), hasMissedNothing(second))
	}

	w.step(owner, Forget{Name: second.cfg.Self.Name})
	w.never(5*time.Second, "the copy that left first counts as complete", func() bool { return hasMissedNothing(first) })
}

// A leader of 0.5.0 drops the fields that it does not know. Its tables mean what they meant to it.
func TestTable_WithoutDiskRules(t *testing.T) {
	table := &shard.Table{Cluster: 1, Term: 9, WantCopies: 2, ImportedTerm: 1, Members: []shard.Member{
		{ID: 5, Node: shard.NodeID{Name: "a"}, Voter: true}, {ID: 6, Node: shard.NodeID{Name: "b"}}}}
	owner := shard.Replica{Member: 5, Role: shard.Owner}
	table.Assignments[0] = shard.Assignment{NeedsTwoDisks: true, LoneSince: 3, Replicas: []shard.Replica{owner}}
	table.Assignments[1] = shard.Assignment{Replicas: []shard.Replica{owner, {Member: 6, Role: shard.Spare, HeldUntil: 4}}}

	decoded, err := decodeTable(encodeTable(table))
	if err != nil || decoded.ImportedTerm != 1 || decoded.Assignments[0].CanAcknowledge() || decoded.Assignments[0].LoneSince != 3 {
		t.Fatalf("decodeTable = %+v, %v; want the fields that were encoded", decoded.Assignments[0], err)
	}

	var stored storedTable
	must(envelope.Unmarshal(encodeTable(table), &stored))
	stored.ImportedTerm, stored.TwoDisks, stored.LoneSince = 0, nil, nil
	old, err := decodeTable(envelope.Marshal(&stored))
	if err != nil || !old.Assignments[0].CanAcknowledge() || old.Assignments[1].CanAcknowledge() {
		t.Errorf("decodeTable = %+v, %v; want two disks only for the partition that has had a copy", old.Assignments[:2], err)
	}
}

// A blank node can be a voter before it has a table. Two votes in one term could elect two leaders.
func TestJoin_KeepsVoteThroughBrokenLinks(t *testing.T) {
	m, err := New(Config{Self: shard.NodeID{Name: "blank"}, HasSeeds: true})
	must(err)

	isGranted := func(candidate shard.MemberID, name string) (is bool) {
		from := shard.NodeID{Name: name, Boot: 1 << 32}
		m.Step(0, LinkUp{ID: from})
		m.Step(0, ReportReceived{From: from, Report: &Report{Member: candidate, Cluster: 7}})
		request := &raftpb.Message{Type: raftpb.MsgVote.Enum(), From: new(uint64(candidate)), To: new(uint64(m.member)), Term: new(uint64(5)),
			LogTerm: new(uint64(4)), Index: new(uint64(9))}
		for _, a := range m.Step(0, MessageReceived{From: from, Raft: marshal(request), Cluster: 7}) {
			if sent, ok := a.(Send); ok {
				response := new(raftpb.Message)
				must(proto.Unmarshal(sent.Raft, response))
				is = !response.GetReject()
			}
		}
		m.Step(0, LinkDown{ID: from})
		return is
	}

	if first, second := isGranted(11, "a"), isGranted(13, "b"); !first || second {
		t.Errorf("votes in one term = %v and %v, want only the first", first, second)
	}
}

// The last table of a cluster makes a dead node its only voter. Two survivors get it at the same moment, and only one may recover.
func TestRecovery_WaitsForFreshReports(t *testing.T) {
	w := newWorld(t, Config{})
	nodes := w.form("", "", "", "", "")
	w.within(10*time.Second, "the table to settle", w.isSettled)
	w.kill(nodes[2:]...)
	for _, name := range []string{"n3", "n4", "n5"} {
		blank := w.start(name, "", nil)
		w.step(nodes[1], ReportReceived{From: blank.cfg.Self, Report: blank.Report(), HeartbeatSentAt: w.now})
	}
	for ; len(w.queue) > 0; w.queue = w.queue[1:] {
		w.queue[0]()
	}

	second, old := nodes[1], nodes[1].table.Cluster
	stale := nodes[0].Report()
	stale.Table--
	stale.HasMajority = false
	second.installedAt = w.now
	for after := time.Duration(0); after < time.Second; after += fastTickInterval {
		second.Step(w.now+after, ReportReceived{From: nodes[0].cfg.Self, Report: stale})
		second.Step(w.now+after, Tick{})
	}
	if second.table.Cluster != old {
		t.Error("a node has recovered the cluster, although its reports are older than its table")
	}
}

// After a restore, one partition never gets its second disk. The others get their third ones a few at a time.
func TestRestore_PrefersSecondDisks(t *testing.T) {
	cfg := withFiles
	cfg.Expect, cfg.Imported, cfg.ImportedTerm = 3, 1, 7
	w := newWorld(t, cfg)
	w.isStuck = func(partition uint16) bool { return partition == 0 }
	first := w.start("n1", "", nil)
	w.cfg.Imported = 0
	w.start("n2", "", nil)
	w.start("n3", "", nil)
	w.within(10*time.Second, "the restored cluster", w.serves)
	checkDisks(t, "after the restore", first.table, 2, 2)

	w.within(time.Minute, "all other copies", func() bool {
		complete, filling := 0, 0
		for _, a := range &first.table.Assignments {
			complete += boolToInt(a.Count(shard.Copy) == 2)
			filling += a.Count(shard.Copy) * a.Count(shard.Filling)
		}
		if filling > fillsBesideSecondDisks {
			t.Fatalf("%d third disks catch up beside a second one, want at most %d", filling, fillsBesideSecondDisks)
		}
		return complete == shard.Partitions-1
	})
}

// A process loses power, and its successor joins. One node's link to the dead process has not timed out yet, and that node may lead next.
func TestMembers_DeadProcessDoesNotReplaceSuccessor(t *testing.T) {
	w := newWorld(t, Config{})
	nodes := w.form("", "", "", "", "")
	dead := nodes[4]
	w.kill(dead)
	for _, n := range w.nodes {
		w.step(n, LinkUp{ID: dead.cfg.Self})
		w.step(n, ReportReceived{From: dead.cfg.Self, Report: dead.Report()})
	}
	w.run(100*time.Millisecond, func() bool { return false })

	successor := w.start("n5", "", nil)
	w.within(10*time.Second, "the successor to hold partitions", func() bool {
		return w.isSettled() && holdsAnyPartition(nodes[0].table, successor.member)
	})
}
