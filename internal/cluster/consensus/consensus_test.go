package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
)

var withFiles = Config{Store: store.InFiles, HasDir: true}

func TestBootstrap_WaitsForExpectedNodes(t *testing.T) {
	w := newWorld(t, Config{Expect: 3})
	first := w.start("n2", "", nil)
	w.start("n3", "", nil)
	w.never(time.Minute, "two of three expected nodes serve", first.serves)
	w.start("n1", "", nil)
	w.within(time.Second, "the cluster to form", w.serves)
	if !first.table.Settled || len(first.table.Voters()) != 3 {
		t.Errorf("first table has members %+v, want a settled table with 3 voters", first.table.Members)
	}
}

func TestVoters_ScaleAndSpanZones(t *testing.T) {
	w := newWorld(t, Config{})
	first := w.form("a", "a")[0]
	for _, want := range []int{3, 3, 5, 5, 5} {
		w.start(fmt.Sprint("n", len(w.nodes)+1), []string{"a", "a", "a", "a", "b", "b", "c"}[len(w.nodes)], nil)
		w.within(10*time.Second, "the table to settle after a join", w.isSettled)
		if got := len(first.table.Voters()); got != want {
			t.Errorf("%d nodes have %d voters, want %d", len(w.nodes), got, want)
		}
	}

	w.kill(slices.Clone(w.nodes[:4])...)
	w.within(time.Second, "the cluster to serve without its largest zone", w.serves)
}

func TestDeadNode_WithDirectoryStaysMember(t *testing.T) {
	for _, cfg := range []Config{withFiles, {}} {
		w := newWorld(t, cfg)
		nodes := w.form("", "", "", "")
		dead := nodes[slices.IndexFunc(nodes, func(n *node) bool { return !n.table.Member(n.member).Voter })]
		w.kill(dead)
		hasLeft := func() bool { return w.nodes[0].table.Member(dead.member) == nil }
		if cfg.HasDir {
			w.never(removeSilentAfter+time.Minute, "the dead node was removed without a decommission", hasLeft)
			w.step(w.nodes[0], Decommission{Name: dead.cfg.Self.Name})
		}
		w.within(removeSilentAfter+time.Minute, "the dead node to be removed from the table", hasLeft)
	}
}

func TestDeadLeader_ReplacedImmediately(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.leaderID() == n.member })])
	w.within(200*time.Millisecond, "new owners", w.serves)
}

// The leader dies, and the voter whose turn is first hangs. Only the third has noticed that, so it counts as many voters before itself as
// the second. They campaign at the same moment, and neither can win without the other's vote. Only chance may repeat that.
func TestElection_SplitVoteDoesNotRepeat(t *testing.T) {
	const seeds = 12
	runsByElections := map[uint64]int{}
	for seed := range uint64(seeds) {
		w := newWorld(t, Config{Store: store.InMemory, Random: rand.NewPCG(seed, 0).Uint64})
		leader, followers := w.formFiveVoters()
		slices.SortFunc(followers, func(a, b *node) int { return cmp.Compare(a.member, b.member) })
		hung, third := followers[0], followers[2]
		term := third.election.term

		w.nodes = slices.DeleteFunc(w.nodes, func(n *node) bool { return n == hung })
		w.step(third, LinkDown{ID: hung.cfg.Self})
		w.kill(leader)

		w.within(5*time.Second, "a new leader", func() bool { return third.leaderID() != 0 && third.leaderID() != leader.member })
		runsByElections[third.Machine.log.node.BasicStatus().GetTerm()-term]++
	}

	if runsByElections[2] <= seeds/2 {
		t.Errorf("runs by their number of elections = %v, want 2 elections in most", runsByElections)
	}
}

func (w *world) formFiveVoters() (leader *node, followers []*node) {
	w.t.Helper()
	nodes := w.form("", "", "", "", "")
	w.within(time.Minute, "five voters", func() bool { return len(nodes[0].table.Voters()) == 5 && w.isSettled() })
	leader = nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.leaderID() == n.member })]
	return leader, slices.DeleteFunc(nodes, func(n *node) bool { return n == leader })
}

// The leader dies at the end of a change from five voters to three, which one of the other two has not seen. So each counts different
// voters before itself, and neither can win without the other's vote.
func TestElection_VoterHasMissedEndOfChange(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, Config{Store: store.InMemory, Random: rand.NewPCG(seed, 0).Uint64})
			leader, followers := w.formFiveVoters()

			var behind *node
			for _, n := range followers {
				n.dropsMessage = func() bool {
					log := n.Machine.log
					hasLastEntry := log.isJointConfig() && log.lastIndex() > log.applied
					if behind == nil && hasLastEntry && slices.Contains(log.conf.GetVoters(), uint64(n.member)) {
						behind = n
					}
					return behind == n
				}
			}
			w.step(followers[0], Drain{On: true})
			w.within(time.Second, "the change of voters", func() bool { return behind != nil })
			behind.dropsMessage = nil
			w.kill(leader)

			w.within(5*time.Second, "a new leader", func() bool { return behind.leaderID() != 0 && behind.leaderID() != leader.member })
		})
	}
}

// The only voter adds two more, and fails when only a learner knows that the change has ended. Until they know it, the two need its vote.
func TestElection_LearnerKnowsEndOfChange(t *testing.T) {
	faults := map[string]func(w *world, leader *node){
		"killed": func(w *world, leader *node) { w.kill(leader) },
		"stuck disk": func(w *world, leader *node) { // its links stay up
			leader.isDiskStuck = true
			w.within(5*time.Second, "a stuck save", leader.isLogSaveStuck)
		},
	}
	for name, fail := range faults {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, withFiles)
			first := w.form("")[0]
			for _, name := range []string{"n2", "n3", "n4"} {
				n := w.start(name, "", nil)
				n.dropsMessage = func() bool {
					log := n.Machine.log
					return log != nil && log.isJointConfig() && log.lastIndex() > log.applied && log.isVoter(n.member)
				}
			}
			knowsEnd := func(n *node) bool { return len(n.table.Voters()) == 3 && !n.Machine.log.isJointConfig() }
			w.within(5*time.Second, "the change of voters", func() bool { return slices.ContainsFunc(w.nodes[1:], knowsEnd) })

			fail(w, first)
			for _, n := range w.nodes {
				n.dropsMessage = nil
			}
			leads := func(n *node) bool { return n != first && n.leaderID() == n.member }
			w.within(5*time.Second, "a new leader", func() bool { return slices.ContainsFunc(w.nodes, leads) })
		})
	}
}

func TestRecovery(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	last := nodes[2]
	old := nodes[2].table
	w.kill(nodes[:2]...)
	w.within(time.Second, "the lease to expire", func() bool { return !last.serves() })
	w.never(time.Minute, "a minority serves", last.serves)
	w.step(last, Recover{})
	w.within(time.Second, "the recovery", w.serves)

	if last.table.Cluster == old.Cluster || last.table.Term <= old.Term {
		t.Errorf("after recovery: cluster = %s, term = %d; want a new cluster id and a higher term", last.table.Cluster, last.table.Term)
	}

	stranger := w.start("n1", "", nodes[0].log)
	w.never(10*time.Second, "a node that the recovery removed serves", stranger.serves)
	w.start("n2", "", nil)
	if len(last.Status().Problems) == 0 && !errors.Is(stranger.ended, ErrOtherCluster) {
		t.Errorf("removed node's exit error = %v, want ErrOtherCluster or a problem in the survivor's status", stranger.ended)
	}
}

// The recovered cluster loses its majority too, before one survivor has its first table. That survivor may have the only state.
func TestRecovery_TwiceKeepsSlowSurvivor(t *testing.T) {
	w := newWorld(t, Config{Store: store.InMemory})
	nodes := w.form("", "", "", "", "")
	w.within(time.Minute, "five voters", func() bool { return len(nodes[0].table.Voters()) == 5 && w.isSettled() })
	replace := func(lost ...*node) (blank []*node) {
		w.kill(lost...)
		for _, n := range lost {
			blank = append(blank, w.start(n.cfg.Self.Name, "", nil))
		}
		return blank
	}

	slow, member := nodes[1], nodes[1].member
	slow.dropsMessage = func() bool { return true }
	blank := replace(nodes[2:]...)
	w.within(5*time.Second, "the first recovery", func() bool { return blank[0].table.Parent == slow.table.Cluster })
	replace(nodes[0], blank[1], blank[2])
	slow.dropsMessage = nil

	w.within(10*time.Second, "the second recovery", w.serves)
	if slow.member != member {
		t.Error("the slow survivor has dropped its state")
	}
}

// A copy is taken out, and its owner dies before another one has caught up. The former copy must not take the only state away in a drain.
func TestDrain_WaitsWhileSpareHasOnlyState(t *testing.T) {
	w := newWorld(t, Config{Store: store.InMemory})
	nodes := w.form("", "", "", "", "")
	w.within(time.Minute, "five voters", func() bool { return len(nodes[0].table.Voters()) == 5 && w.isSettled() })
	owner, spare := nodes[3], nodes[4]
	w.isStuck = func(uint16) bool { return true }
	w.kill(spare)
	w.within(10*time.Second, "the copy to be taken out", func() bool { return !holdsAnyPartition(nodes[0].table, spare.member) })

	w.kill(owner)
	w.step(spare, LinkDown{ID: owner.cfg.Self})
	w.link(spare)
	w.isStuck = nil
	w.step(spare, Drain{On: true})
	w.never(10*time.Second, "the end of the drain", func() bool { return spare.Status().IsDrainComplete })

	w.start(owner.cfg.Self.Name, "", nil)
	w.within(time.Minute, "the end of the drain", func() bool { return spare.Status().IsDrainComplete })
}

// The leader is dead, and another voter's disk hangs. That voter must tell the operator the way out, and that way must work.
func TestRecovery_AfterVoterWithHungDiskIsStopped(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.within(time.Minute, "three voters", func() bool { return len(nodes[0].table.Voters()) == 3 && w.isSettled() })
	hung, healthy := nodes[1], nodes[2]
	hung.isDiskStuck = true
	w.kill(nodes[0])
	w.run(10*time.Second, func() bool { return false })

	if s := healthy.Status(); !s.HasQuorum || s.Leader != "" {
		t.Fatalf("status = %+v, want a majority without a leader", s)
	}
	if problems := hung.Status().Problems; len(problems) != 1 || !strings.Contains(problems[0], "Repair its disk, or stop it") {
		t.Errorf("problems = %q, want the way out", problems)
	}

	w.kill(hung)
	w.step(healthy, Recover{})
	w.within(10*time.Second, "the recovery", w.serves)
}

// Without a table of the new cluster, a survivor cannot save its vote. It keeps its member id through a crash, so it could vote twice.
func TestRecovery_SurvivorVotesOnlyWithTable(t *testing.T) {
	w := newWorld(t, Config{Store: store.InMemory})
	nodes := w.form("", "", "", "", "")
	w.within(time.Minute, "five voters", func() bool { return len(nodes[0].table.Voters()) == 5 && w.isSettled() })

	slow := nodes[1]
	slow.dropsMessage = func() bool { return true }
	w.kill(nodes[2:]...)
	for _, n := range nodes[2:] {
		w.start(n.cfg.Self.Name, "", nil)
	}
	w.run(2*time.Second, func() bool { return false })
	if table := nodes[0].table; table.Parent != slow.table.Cluster || table.Member(slow.member).Voter {
		t.Fatalf("members = %+v, want a recovered cluster in which %s has no vote", table.Members, slow.cfg.Self.Name)
	}

	slow.dropsMessage = nil
	w.within(time.Minute, "five voters again", func() bool { return len(nodes[0].table.Voters()) == 5 })
}

// A survivor gets the report of the recovered cluster before its first Raft message. Its own links have not changed for a long time.
func TestRecovery_SurvivorKeepsItsState(t *testing.T) {
	w := newWorld(t, Config{Store: store.InMemory})
	nodes := w.form("", "", "", "", "")
	w.within(10*time.Second, "the table to settle", w.isSettled)
	w.kill(nodes[2:]...)
	w.run(2*wrongClusterGrace, func() bool { return false })

	survivor := nodes[1]
	member := survivor.member
	w.step(nodes[0], Recover{})
	w.within(5*time.Second, "the recovery", w.serves)
	if survivor.member != member {
		t.Error("the survivor has dropped its state, and joined as a new member")
	}
}

// The recovered cluster removes a survivor that has got its first Raft message, but not its table.
func TestRecovery_RemovedSurvivorStopsWaiting(t *testing.T) {
	w := newWorld(t, Config{Store: store.InMemory})
	nodes := w.form("", "", "", "", "")
	w.within(10*time.Second, "the table to settle", w.isSettled)
	w.kill(nodes[2:]...)
	w.run(2*wrongClusterGrace, func() bool { return false })

	founder, survivor := nodes[0], nodes[1]
	member := survivor.member
	survivor.dropsMessage = func() bool { return survivor.joining != nil }
	w.step(founder, Recover{})
	w.within(time.Second, "the first message", func() bool { return survivor.joining != nil })
	survivor.dropsMessage = func() bool { return founder.table.Member(member) != nil }
	w.within(time.Minute, "the survivor's removal", func() bool {
		w.step(founder, Forget{Name: "n2"})
		return founder.table.Member(member) == nil
	})

	w.within(3*wrongClusterGrace, "the survivor to join as a new member", w.serves)
}

// One node is down while the others continue. After a full restart, it must not serve with its stale table.
func TestStaleNode_WaitsForMajority(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes[0])
	w.within(10*time.Second, "copies on two nodes", w.isSettled)
	w.kill(nodes[1:]...)
	behind := w.start("n1", "", nodes[0].log)
	w.start("blank", "", nil)
	w.never(time.Minute, "a stale directory and an empty one formed a cluster", behind.serves)
	w.start("n2", "", nodes[1].log)
	w.within(warmHolderWait+time.Second, "a majority", w.serves) // n3 may still have the partitions in memory

	if slices.Contains(behind.table.Owner[:], uint16(slices.Index(behind.table.Nodes, behind.cfg.Self))) {
		t.Error("the stale node owns partitions before it has caught up")
	}
}

func TestClaim_ExcludesSecondCluster(t *testing.T) {
	cfg := Config{Store: store.InDatabase}
	w := newWorld(t, cfg)
	second := newWorld(t, cfg)
	w.database = storetest.NewDatabase()
	second.database = w.database
	second.cfg.Expect = 1
	old := w.form("", "", "")[0]

	intruder := second.start("other", "", nil)
	for range 60 {
		w.never(time.Second, "the first cluster stopped serving", func() bool { return !w.serves() })
		second.never(time.Second, "a second cluster claimed a database that is in use", intruder.serves)
	}

	second.within(store.ClaimTimeout+2*time.Second, "the second cluster to take over the expired claim", intruder.serves)
	w.within(10*time.Second, "the old cluster to exit", func() bool { return errors.Is(old.ended, ErrOtherCluster) })
}

// A lone node admits a blank one, but their link breaks before the table arrives. The blank node then joins another lone node.
func TestLoneNode_YieldsUntilSomebodyHasJoined(t *testing.T) {
	w := newWorld(t, Config{Expect: 1})
	second := w.start("n2", "", nil)
	w.within(2*clusterSearchTime, "the second cluster", w.isSettled)
	w.nodes = nil
	first := w.start("n1", "", nil)
	w.within(2*clusterSearchTime, "the first cluster", w.isSettled)

	blank := w.start("n3", "", nil)
	blank.dropsMessage = func() bool { return true }
	w.within(time.Second, "the admission", func() bool { return len(first.table.Members) == 2 })
	blank.dropsMessage = nil

	link := func(a, b *node) {
		w.step(a, LinkUp{ID: b.cfg.Self})
		w.step(b, LinkUp{ID: a.cfg.Self})
	}
	w.nodes = []*node{second, blank}
	w.step(blank, LinkDown{ID: first.cfg.Self})
	link(second, blank)
	w.within(5*time.Second, "a cluster of two nodes", w.isSettled)

	w.nodes = append(w.nodes, first)
	link(first, second)
	link(first, blank)
	w.within(10*time.Second, "one cluster", w.serves)
}

// A two-node cluster loses its voter, and the other node is recovered. The voter's old disk is a majority alone, and lists more members.
func TestStaleDisk_DoesNotStopSuccessor(t *testing.T) {
	for _, recoveries := range []int{1, 2} {
		w := newWorld(t, withFiles)
		nodes := w.form("", "")
		voter := nodes[0]
		last := nodes[1]
		w.kill(voter)
		w.within(5*time.Second, "the lease to expire", func() bool { return !last.serves() })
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
			t.Error("the stale node did not exit with ErrOtherCluster, and Status reports no problem")
		}
	}
}

// A restarted node has links to most voters of its stale table. But the voters have changed since then, and the new ones are lost.
func TestStaleNode_DoesNotBlockRecovery(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "", "")
	w.within(10*time.Second, "the table to settle", w.isSettled)
	voters := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return !n.Machine.log.isVoter(n.member) })
	away := voters[0]
	survivor := voters[1]
	w.kill(away)
	w.within(20*time.Second, "a replacement voter", func() bool { return w.isSettled() && !survivor.Machine.log.isVoter(away.member) })
	w.kill(slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == survivor })...)
	behind := w.start(away.cfg.Self.Name, "", away.log)
	w.within(5*time.Second, "the lease to expire", func() bool { return !survivor.serves() })
	w.never(10*time.Second, "a minority serves", w.serves)

	if behind.Status().HasQuorum {
		t.Error("HasQuorum = true on the stale node, want false so that gamed cluster recover is accepted")
	}

	w.step(behind, Recover{})
	w.within(5*time.Second, "the recovery", w.serves)
}

// Two nodes die together, and one of them starts once without its volume. The other one's disk is lost.
func TestBlankNode_DoesNotAbandonFiles(t *testing.T) {
	w := newWorld(t, withFiles)
	w.cfg.Copies = 1 // so some partitions are on these two alone
	nodes := w.form("", "", "", "", "")
	w.within(10*time.Second, "the table to settle", w.isSettled)
	w.kill(nodes[0], nodes[2])
	blank := w.start("n1", "", nil)
	w.never(2*warmHolderWait, "n1's old member was removed", func() bool { return nodes[1].table.Member(nodes[0].member) == nil })
	w.kill(blank)
	w.start("n1", "", nodes[0].log)
	w.within(5*time.Second, "the partitions to be restored from n1's files", w.serves)
}

func TestDirectory_SwappedVolumesKeepMemberIDs(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes...)
	first := w.start("n1", "", nodes[1].log)
	w.start("n2", "", nodes[0].log)
	w.within(warmHolderWait+5*time.Second, "all partitions", w.serves)
	if first.table.MemberByName("n1").ID != nodes[1].member || first.table.MemberByName("n2").ID != nodes[0].member {
		t.Errorf("members = %+v, want n1 and n2 with swapped member ids", first.table.Members)
	}
}

func TestDirectory_CloneIsRejected(t *testing.T) {
	for count := 1; count <= 3; count++ {
		w := newWorld(t, withFiles)
		for _, original := range w.form(make([]string, count)...) {
			clone := w.start("clone", "", original.log)
			w.never(10*time.Second, "the clone serves, or the original stops", func() bool { return clone.serves() || !original.serves() })
			if clone.ended == nil {
				t.Fatalf("%d nodes: the clone of %s is still running, want it to exit", count, original.cfg.Self.Name)
			}
		}
	}
}

func TestLog_CorruptIsRejected(t *testing.T) {
	log := newWorld(t, withFiles).form("")[0].log
	clear(log[len(log)/2:][:512])
	if _, _, err := ReadLog(log); err == nil {
		t.Error("ReadLog = nil for a log with a zeroed block, want an error")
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
		w.database = databaseWith(t, claim) // the clone is fully up to date
		moved := w.start("n3", "", nodes[2].log)
		w.never(10*time.Second, "the clone's node serves, or n1 stops", func() bool { return moved.serves() || !nodes[0].serves() })
		if !errors.Is(moved.ended, ErrOtherCluster) {
			t.Errorf("exit error on the cloned database = %v, want ErrOtherCluster", moved.ended)
		}
		w.database = nodes[0].database
		w.start("n3", "", moved.log)
		w.within(time.Second, "the node to serve on the original database", w.serves)
	}
}

// A restored database has a lower counter, and so does one that has lost writes. Only the latter still belongs to the cluster.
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
			t.Errorf("restored %v: exited = %v, claim = %+v; want an exit and an unchanged claim only if restored", isRestored, hasEnded, now)
		}
	}
}

// A cluster without data directories may be recovered every day. Its table must not grow with that.
func TestClaim_TableKeepsLatestPredecessors(t *testing.T) {
	const last = 3 * maxPredecessors
	table := &shard.Table{Cluster: 1}
	for id := shard.ClusterID(2); id <= last; id++ {
		c := claimState{newCluster: id, replaced: store.Claim{Cluster: uint64(table.Cluster), Parent: uint64(table.Parent)}}
		table = &shard.Table{Cluster: id, Parent: table.Cluster, Predecessors: c.predecessorsOfNewCluster(table)}
	}

	if got := table.Predecessors; len(got) != maxPredecessors || got[0] != last-maxPredecessors || got[len(got)-1] != last-1 {
		t.Errorf("Predecessors = %v, want the %d clusters before %d", got, maxPredecessors, last)
	}
}

// FuzzTable decodes arbitrary bytes. An accepted table must survive a round trip.
func FuzzTable(base *testing.F) {
	f := tier.NewFuzzer(base)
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
			t.Fatalf("table changed in a round trip (err = %v)", err)
		}
	})
}

// A restarted node has no majority yet. Another cluster may make it exit only if its own --join points to that cluster.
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
			t.Errorf("seed %v: exit error = %v, problems = %q; want 1 problem, and an exit only for a seed",
				isSeed, first.ended, first.Status().Problems)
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
		w.never(time.Minute, "a graceful stop changed the voters, members or WantCopies", func() bool {
			table := w.nodes[0].table
			return len(table.Voters()) != 3 || len(table.Members) != 3 || table.WantCopies != 2
		})

		w.start(fmt.Sprint("n", i+1), "", n.log)
		w.within(20*time.Second, "the node to be a copy again", w.isSettled)
	}
}

func TestDecommission_ReducesVoters(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	w.kill(nodes[2])
	w.within(10*time.Second, "two nodes", w.serves)
	w.step(nodes[0], Decommission{Name: "n3"})
	w.within(10*time.Second, "a cluster of two", func() bool {
		table := nodes[0].table
		return len(table.Members) == 2 && len(table.Voters()) == 1
	})
}

// Rule 10: a node with a slow store loses its partitions but stays a voter. It catches up after it has been healthy for a minute.
func TestSlowStore_LosesPartitions(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	slow := nodes[1]
	isHolder := func() bool { return holdsAnyPartition(nodes[0].table, slow.member) }
	w.step(slow, StoreHealth{Condition: store.Slow})
	w.never(4*time.Second, "the node lost its partitions after a short delay", func() bool { return !isHolder() })
	w.within(10*time.Second, "the others to take over", func() bool { return !isHolder() })
	if len(nodes[0].table.Voters()) != 3 {
		t.Errorf("voters = %d with one slow store, want 3", len(nodes[0].table.Voters()))
	}

	w.step(slow, StoreHealth{})
	w.never(time.Minute, "the node got partitions back within its probation", isHolder)
	w.within(20*time.Second, "the node to get partitions back", isHolder)
}

func TestSlowStore_OnAllNodesMovesNothing(t *testing.T) {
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

func TestHealth_OverloadedClusterDropsOnlyBadStore(t *testing.T) {
	for name, c := range map[string]struct {
		condition    store.Condition
		neighbour    store.Condition
		isOverloaded bool
		wantsMove    bool
	}{
		"slow, overloaded":       {condition: store.Slow, isOverloaded: true, wantsMove: true},
		"two slow, overloaded":   {condition: store.Slow, neighbour: store.Slow, isOverloaded: true},
		"timing out, overloaded": {condition: store.TimingOut, isOverloaded: true, wantsMove: true},
		"slowest, overloaded":    {condition: store.TimingOut, neighbour: store.Slow, isOverloaded: true},
		"failing, overloaded":    {condition: store.Failing, isOverloaded: true, wantsMove: true},
		"timing out":             {condition: store.TimingOut, wantsMove: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, withFiles)
			nodes := w.form("", "", "")
			for _, n := range nodes {
				w.step(n, PeerHealth{IsOverloaded: c.isOverloaded})
			}

			w.step(nodes[1], StoreHealth{Condition: c.condition})
			w.step(nodes[2], StoreHealth{Condition: c.neighbour})
			hasMoved := func() bool { return !holdsAnyPartition(nodes[0].table, nodes[1].member) }
			if c.wantsMove {
				w.within(15*time.Second, "the others to take over", hasMoved)
			} else {
				w.never(time.Minute, "the node lost its partitions", hasMoved)
			}
		})
	}
}

func TestRebalance_SlowsDownInOverload(t *testing.T) {
	for name, c := range map[string]struct {
		entitiesPerPartition            int
		isOverloaded, drains, wantsSlow bool
	}{
		"many players, overloaded": {entitiesPerPartition: 100, isOverloaded: true, wantsSlow: true},
		"many players":             {entitiesPerPartition: 100},
		"few players, overloaded":  {entitiesPerPartition: 1, isOverloaded: true},
		"drain, overloaded":        {entitiesPerPartition: 100, isOverloaded: true, drains: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, withFiles)
			nodes := w.form("", "", "", "")
			for _, n := range nodes {
				w.step(n, PeerHealth{IsOverloaded: c.isOverloaded})
				w.step(n, Load{Entities: c.entitiesPerPartition})
			}

			isDone := func() bool { return len(nodes[0].table.Nodes) == 5 && w.isSettled() }
			if c.drains {
				w.step(nodes[3], Drain{On: true})
				isDone = func() bool { return !holdsAnyPartition(nodes[0].table, nodes[3].member) }
			} else {
				w.start("new", "", nil)
				w.within(2*time.Second, "the node to be admitted", func() bool { return len(nodes[0].table.Nodes) == 5 })
			}
			if isSlow := !w.run(10*time.Second, isDone); isSlow != c.wantsSlow {
				t.Errorf("still moving partitions after 10s = %v, want %v", isSlow, c.wantsSlow)
			}
			w.within(2*time.Minute, "the partitions to move", isDone)
		})
	}
}

func TestRebalance_RestoresLastCopyInOverload(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := slices.Clone(w.form("", "", "", "", ""))
	for _, n := range nodes {
		w.step(n, PeerHealth{IsOverloaded: true})
		w.step(n, Load{Entities: 100})
	}

	isCopyMissing := func() bool {
		return slices.ContainsFunc(nodes[0].table.Assignments[:], func(a shard.Assignment) bool { return a.Count(shard.Copy) == 0 })
	}
	w.kill(nodes[3], nodes[4])
	w.within(10*time.Second, "the failover", isCopyMissing)
	w.within(2*time.Second, "a copy of each partition", func() bool { return !isCopyMissing() })
}

// A busy node handles reports late. Only one that was made after the deadline shows that a peer has missed it.
func TestTableLag_NeedsRecentReport(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	observer := nodes[0]
	p := observer.peers[nodes[1].cfg.Self]
	behind := *nodes[1].Report()
	behind.Table = 1
	isLagging := func(now, heartbeatSentAt time.Duration) bool {
		observer.Step(now, ReportReceived{From: p.id, Report: &behind, HeartbeatSentAt: heartbeatSentAt})
		return observer.isLaggingBehindTable(p)
	}

	late := w.now + maxTableLag + time.Second
	for now := w.now; now <= late; now += time.Second {
		if isLagging(now, w.now) {
			t.Fatalf("isLaggingBehindTable = true by a report that is %v old, want false", now-w.now)
		}
	}
	if !isLagging(late, late) {
		t.Error("isLaggingBehindTable = false by a report from after the deadline, want true")
	}
}

// A failed store blocks all durable calls, so slow nodes must take over from it, including one that is already marked unhealthy.
func TestHealth_FailedStoreLeavesBesideSlowOnes(t *testing.T) {
	for _, c := range []struct {
		size, slow int
		headStart  time.Duration // how long the stores are slow before the other one fails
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

// A member has missed a table, and has seen a later election than the peer that sends it. It must take the table, and stay free to vote.
func TestLog_TakesSnapshotFromPeer(t *testing.T) {
	w := newWorld(t, withFiles)
	nodes := w.form("", "", "")
	sender, receiver, candidate := nodes[0], nodes[1], nodes[2]
	_, behind, err := parseLog(receiver.Machine.log.toSavedLog().encode())
	must(err)
	w.start("n4", "", nil)
	w.within(5*time.Second, "a later table", func() bool { return sender.table.Term > behind.table.Term })

	request := &raftpb.Message{Type: raftpb.MsgVote.Enum(), From: new(uint64(candidate.member)), To: new(uint64(receiver.member)),
		Term: new(uint64(99))}
	must(behind.stepMessage(candidate.member, marshal(request)))
	must(behind.stepMessage(sender.member, marshal(sender.Machine.log.snapshotFor(receiver.member))))
	behind.drainReady()
	if got, want := behind.table.Term, sender.Machine.log.table.Term; got != want {
		t.Errorf("the table's term = %d, want %d", got, want)
	}
	if lead := behind.node.BasicStatus().Lead; lead != 0 {
		t.Errorf("the leader = %x, want none", lead)
	}
}

// A candidate has raised the term of a node that has no table yet, and has died. A node that has missed that election sends the table.
func TestLog_TakesFirstSnapshotFromEarlierTerm(t *testing.T) {
	const candidate = 2
	founder := newWorld(t, withFiles).form("", "")[0]
	full, sender := founder.Machine.log, founder.member
	receiver := founder.table.MemberByName("n2").ID
	empty, err := newRaftLog(full.cluster, 0, receiver, raft.NewMemoryStorage())
	must(err)

	request := &raftpb.Message{Type: raftpb.MsgVote.Enum(), From: new(uint64(candidate)), To: new(uint64(receiver)), Term: new(uint64(9))}
	snapshot := full.snapshotFor(receiver)
	snapshot.Context = nil // as from a leader
	must(errors.Join(empty.stepMessage(candidate, marshal(request)), empty.stepMessage(sender, marshal(snapshot))))
	if empty.drainReady(); empty.table.Term != full.table.Term {
		t.Errorf("the table's term = %d, want %d", empty.table.Term, full.table.Term)
	}
}
