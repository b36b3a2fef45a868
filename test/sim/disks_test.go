package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
)

// spoilings lists the ways in which a disk is corrupted while its node is down.
var spoilings = []string{"loses", "damages", "empties", "goes-back"}

// spoilDisk kills a node and corrupts its stored entities. The Raft log stays intact.
func (w *world) spoilDisk(n *node, how string) {
	n.kill(true)
	d := w.disks[n.slot]
	d.isSpoiled = true
	d.lostAt = w.now()
	isChosen := func(string) bool { return w.rnd.IntN(2) == 0 }
	switch how {
	case "loses":
		d.files.LoseSilently(isChosen)
	case "damages":
		d.files.Damage(isChosen)
	case "empties":
		d.files.LoseAll()
	case "goes-back":
		d.restore()
	default:
		w.fail("unknown kind of disk corruption: %s", how)
	}
}

// checkDisk fails the run if a node reports damage although no disk was corrupted. It runs before each process ends.
func (n *node) checkDisk() {
	isSpoiled := slices.ContainsFunc(n.w.disks, func(d *disk) bool { return d.isSpoiled })
	for _, problem := range n.core.StoreWriter.Problems() {
		if strings.Contains(problem, "damaged") && !isSpoiled {
			n.w.fail("%s has a healthy disk, but reports: %s", n.id.Name, problem)
		}
	}
}

// TestSimOneBadDisk corrupts one disk repeatedly, among all other faults. With the default number of copies no coin may be lost.
func TestSimOneBadDisk(t *testing.T) {
	seeds(t, 4, 1, func(w *world) {
		nodes := 3 + w.rnd.IntN(2)
		menu := []string{"kill A", "kill A dark", "stop A", "pause", "split", "cut-power", "cut-power", "slow-disk A", "mend", "mend"}
		bad := 1 + w.rnd.IntN(nodes)
		for _, how := range spoilings {
			menu = append(menu, fmt.Sprint("spoil ", bad, " ", how))
		}

		w.build(nodes, 0, true, "files")
		w.makeFaults(menu, 14)
	})
}

// After a power cut, no in-memory copy can mask data that is missing from a disk.
func TestSimBadDisk_AfterPowerCut(t *testing.T) {
	for _, how := range spoilings {
		t.Run(how, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) { w.play("nodes 3 quorum files default\n2s cut-power\n2s spoil 2 " + how) })
		})
	}
}

// Two nodes die, and the deposits that follow are on few disks. Then one of those is lost.
func TestSimDeposit_NeverOnOneDisk(t *testing.T) {
	for _, bad := range []string{"1", "2"} {
		seeds(t, 1, 20, func(w *world) {
			w.play("nodes 3 quorum files default\n0s kill 3\n400ms cut-power\n400ms spoil " + bad + " empties\n1s start 1\n1s start 2\n" +
				"40s cut-power\n40s spoil " + bad + " empties")
		})
	}
}

// After a power cut three of five nodes run alone for a long time, and one of them has lost entities. The partitions that have their other
// replicas on the missing nodes must wait for those.
func TestSimBadDisk_WaitsForOtherReplicas(t *testing.T) {
	for _, bad := range []string{"1", "2", "3"} {
		seeds(t, 1, 20, func(w *world) {
			w.play("nodes 5 quorum files default\n2s cut-power\n2s spoil " + bad + " loses\n3s start 1\n3s start 2\n3s start 3\n50s start 4")
		})
	}
}

// A node that is down briefly keeps its partitions, so no other node has to catch up in its place.
func TestSimRestart_MovesNothing(t *testing.T) {
	for _, fault := range []string{"stop 3", "kill 3"} {
		seeds(t, 1, 20, func(w *world) {
			w.play("nodes 4 quorum files default")
			before := w.slots[0].machine.Table()
			w.do(fault)
			w.run(20*time.Second, nil)

			for partition, assignment := range w.slots[0].machine.Table().Assignments {
				for _, replica := range assignment.Replicas {
					isSame := func(r shard.Replica) bool { return r.Member == replica.Member }
					if !slices.ContainsFunc(before.Assignments[partition].Replicas, isSame) {
						w.fail("after %q, partition %d has a new replica: %+v", fault, partition, assignment.Replicas)
					}
				}
			}
		})
	}
}

// One of three nodes is drained, and another one dies. The drained one has to provide the second disk.
func TestSimDrainedNode_IsSecondDisk(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.play("nodes 3 quorum files default")
		w.slots[2].step(consensus.Drain{On: true})
		w.run(10*time.Second, nil)
		w.do("kill 2 dark")
		w.awaitDeposits(25 * time.Second)
		w.slots[2].step(consensus.Drain{})
	})
}

// A machine dies while another one is restarted gracefully. The two that are left must serve without an operator.
func TestSimRestart_WithCrash(t *testing.T) {
	for _, dead := range []string{"1", "2"} {
		seeds(t, 1, 20, func(w *world) {
			w.play("nodes 3 quorum files default\n0s stop 3\n8s kill " + dead + " dark\n10s start 3")
			w.awaitDeposits(45 * time.Second)
		})
	}
}

// A node with a slow disk loses its partitions, so that deposits continue.
func TestSimSlowDisk_DepositsContinue(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.play("nodes 3 quorum files default\n0s slow-disk 2")
		isOut := func() bool {
			return slices.ContainsFunc(w.slots[0].machine.Table().Members, func(m shard.Member) bool { return m.IsAiling })
		}
		if !w.run(20*time.Second, isOut) {
			w.fail("the node with the slow disk is not marked unhealthy after 20 s")
		}
		w.awaitDeposits(9 * time.Second)
	})
}

// awaitDeposits fails the run unless each client except the visitors has three more deposits acknowledged in time.
func (w *world) awaitDeposits(limit time.Duration) {
	before := map[*client]int64{}
	for _, c := range w.clients {
		before[c] = c.deposits
	}

	waits := func(c *client) bool { return !c.isVisitor && c.deposits < before[c]+3 }
	if !w.run(limit, func() bool { return !slices.ContainsFunc(w.clients, waits) }) {
		w.fail("timed out after %v waiting for three more deposits per client", limit)
	}
}
