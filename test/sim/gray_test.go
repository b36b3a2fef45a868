package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/cluster/health"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// grayFault makes a machine slow without stopping it. It survives restarts. The zero value is a healthy machine.
type grayFault struct {
	syncTime  time.Duration // added to each write of the files and of the Raft log
	distance  time.Duration // added to each frame from or to the machine
	isLossy   bool          // a fifth of its packets are lost
	isJittery bool          // its process stands still for 0.35 s in every 2 s
	lag       time.Duration // added to each envelope from or to the machine, but not to heartbeats
	isStarved bool          // its process runs for a quarter of the time

	messageCost   time.Duration // added to the CPU time of each message
	leakedPercent int           // of the memory limit
}

var grayFaults = map[string]grayFault{
	"disk":    {syncTime: 800 * time.Millisecond},
	"stalled": {syncTime: 1500 * time.Millisecond},
	"lossy":   {isLossy: true},
	"starved": {isStarved: true},
	"swamped": {isStarved: true, lag: 4 * time.Second},
	"jittery": {isJittery: true},
	"distant": {distance: 30 * time.Millisecond},
	"busy":    {messageCost: 3 * time.Millisecond},
	"healthy": {},
}

// slowingFaults are the gray faults that must cost a node its partitions.
var slowingFaults = []string{"disk", "stalled", "lossy", "starved"}

func (w *world) setGrayFault(slot int, name string) {
	fault, ok := grayFaults[name]
	if !ok {
		w.fail("no such gray fault: %s", name)
	}
	w.disks[slot].gray = fault
	w.disks[slot].files.SetSlow(fault.syncTime)
}

func (n *node) gray() grayFault { return n.w.disks[n.slot].gray }

// grayDelay returns the extra time of one frame from or to n. TCP retransmits with exponential backoff, and later frames wait.
func (n *node) grayDelay() time.Duration {
	delay := n.gray().distance
	for timeout := 200 * time.Millisecond; n.gray().isLossy && timeout < time.Second && n.w.noise.IntN(5) == 0; timeout *= 2 {
		delay += timeout
	}
	return delay
}

// throttle pauses a starved or jittery node when it has used up its time slice.
func (n *node) throttle() {
	const slice = 150 * time.Millisecond
	if n.gray().isStarved && n.runs() && n.w.now() >= n.wakes+slice {
		n.wakes = n.w.now() + 2*slice + time.Duration(n.w.noise.Int64N(int64(2*slice)))
	}
	if n.gray().isJittery && n.runs() && n.w.now()%(2*time.Second) < step {
		n.wakes = n.w.now() + 350*time.Millisecond
	}
}

// remainingProbation returns for how long a member that was unhealthy may still get no partitions, at most.
func (w *world) remainingProbation() (longest time.Duration) {
	for _, m := range w.newestTable().Members {
		if m.AilingCount > 0 {
			longest = max(longest, health.Probation(&m))
		}
	}
	return longest
}

// checkLiveness is the liveness invariant. Call it when a majority with two healthy disks is connected. 30 s later, durable calls must be
// fast for all clients of the healthy nodes.
func (w *world) checkLiveness() {
	const fast = 250 * time.Millisecond
	w.run(20*time.Second, nil)
	w.quiet = true
	w.run(10*time.Second, nil)

	for range 10 {
		deposits := map[*client]*call{}
		for _, c := range w.clients {
			if c.conn == nil || c.conn.node.gray() == (grayFault{}) {
				c.call("bank:", "deposit", part.NewMap().Int("amount", 1).Payload(), 1, nil)
				deposits[c] = c.open[len(c.open)-1]
			}
		}

		w.run(fast, nil)
		for _, c := range w.clients {
			if slices.Contains(c.open, deposits[c]) {
				w.fail("liveness: 30 s after the last fault, a deposit of %s takes longer than %v", c.name, fast)
				return
			}
		}
	}
	w.quiet = false
}

func TestSimGray_StaysLive(t *testing.T) {
	for name, story := range map[string]string{
		"crash after a slow disk":     "nodes 3 quorum files default\n0s gray 3 stalled\n12s gray 3 healthy\n24s kill 2",
		"stop after a slow disk":      "nodes 3 quorum files default\n0s gray 3 stalled\n12s gray 3 healthy\n24s stop 2",
		"ailing node is switched off": "nodes 5 quorum files default\n0s gray 3 stalled\n20s kill 3\n22s gray 2 stalled",
		"one slow disk after another": "nodes 3 quorum files default\n0s gray 3 disk\n20s gray 3 healthy\n20s gray 2 disk",
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.play(story)
				w.checkLiveness()
			})
		})
	}
}

func TestSimGray_SlowLeaderHandsOver(t *testing.T) {
	for _, fault := range slowingFaults {
		t.Run(fault, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.build(3, 0, true, "files")
				leader := w.slots[0].machine.Status().Leader
				w.do("gray " + leader[1:] + " " + fault)
				w.checkLiveness()

				observer := w.slots[(leader[1]-'0')%3].machine
				if observer.Status().Leader == leader || !observer.Table().MemberByName(leader).Voter {
					w.fail("the slow node %s still leads, or has lost its vote", leader)
				}
			})
		})
	}
}

func TestSimGray_NothingMovesWithoutOutlier(t *testing.T) {
	for _, faults := range []string{"disk disk disk", "lossy lossy lossy", "starved starved starved", "distant"} {
		t.Run(faults, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.build(3, 0, true, "files")
				for slot, fault := range strings.Fields(faults) {
					w.do(fmt.Sprint("gray ", slot+1, " ", fault))
				}

				owners := w.slots[0].machine.Table().OwnerTerm
				hasMoved := func() bool {
					table := w.slots[0].machine.Table()
					return table.OwnerTerm != owners || slices.ContainsFunc(table.Members, func(m shard.Member) bool { return m.IsAiling })
				}
				if w.run(30*time.Second, hasMoved) {
					w.fail("a node was marked unhealthy or partitions moved, want neither")
				}
			})
		})
	}
}

// All nodes are short of CPU, and one is much slower still. Moving its partitions would only add to the load of the others.
func TestSimGray_NothingMovesWhileOverloaded(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.build(3, 0, true, "files")
		for slot := range 3 {
			w.do(fmt.Sprint("gray ", slot+1, " starved"))
		}
		w.run(10*time.Second, nil)
		w.do("gray 3 swamped")

		isAnyAiling := func() bool {
			return slices.ContainsFunc(w.slots[0].machine.Table().Members, func(m shard.Member) bool { return m.IsAiling })
		}
		if w.run(30*time.Second, isAnyAiling) {
			w.fail("a node was marked unhealthy although the others have no spare CPU")
		}

		w.do("gray 1 healthy")
		w.do("gray 2 healthy")
		w.checkLiveness()
	})
}

// The short pauses of two nodes look like an overload. They must not protect a slow disk.
func TestSimGray_SlowDiskBesideJitter(t *testing.T) {
	for _, syncTime := range []time.Duration{800 * time.Millisecond, 3 * time.Second} {
		seeds(t, 1, 20, func(w *world) {
			w.buildCluster(3, 0, true, "files")
			w.do("gray 2 jittery")
			w.do("gray 3 jittery")
			w.run(20*time.Second, nil)
			w.disks[2].files.SetSlow(syncTime)
			if !w.run(25*time.Second, func() bool { return w.slots[0].machine.Table().MemberByName("n3").IsAiling }) {
				w.fail("a node whose disk needs %v for a sync is not marked unhealthy after 25 s", syncTime)
			}
		})
	}
}

// An operator replaces a slow disk. What the others have observed of the old process must not count as a relapse of the new one.
func TestSimGray_RestartEndsProbation(t *testing.T) {
	seeds(t, 1, 10, func(w *world) {
		w.buildCluster(3, 0, true, "files")
		member := func() *shard.Member { return w.slots[0].machine.Table().MemberByName("n3") }
		w.disks[2].files.SetSlow(800 * time.Millisecond)
		if !w.run(25*time.Second, func() bool { return member().IsAiling }) {
			w.fail("a node with a slow disk is not marked unhealthy after 25 s")
		}

		w.do("kill 3")
		w.disks[2].files.SetSlow(0)
		w.run(5*time.Second, nil)
		w.do("start 3")
		w.run(15*time.Second, nil)
		if m := member(); m.Presence != shard.Up || m.IsAiling || m.AilingCount != 1 {
			w.fail("the restarted member = %+v, want it up, healthy and without a relapse", *m)
		}
	})
}

// Gray faults overlap with crashes, restarts and drains. Then all nodes are repaired, and one becomes slow or crashes.
func TestSimGray_RandomFaults(t *testing.T) {
	seeds(t, 1, 2, func(w *world) {
		menu := []string{"kill A", "kill A dark", "stop A", "drain A", "gray A healthy"}
		for _, fault := range slowingFaults {
			menu = append(menu, "gray A "+fault)
		}
		w.build(3+w.rnd.IntN(3), 0, true, []string{"files", "files", "database+dirs"}[w.rnd.IntN(3)])
		w.mayMakeNodeOld()
		w.makeFaults(menu, 10)

		w.do("mend")
		for _, n := range w.slots {
			if n.draining {
				n.kill(false)
			}
			w.do(fmt.Sprint("start ", n.slot+1))
		}
		w.run(10*time.Second, nil)

		last := []string{"kill A dark", "gray A disk", "gray A lossy", "gray A starved"}
		w.makeFaults(last, 1)
		w.checkLiveness()
	})
}

// The operator drains an unhealthy node, as the runbook advises. Its disk recovers, and another node crashes.
func TestSimGray_DrainedSlowNodeIsSecondDisk(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.play("nodes 3 quorum files default\n0s gray 3 stalled\n12s gray 3 healthy")
		w.slots[2].step(consensus.Drain{On: true})
		w.run(5*time.Second, nil)
		w.do("kill 2")
		w.checkLiveness()
		w.slots[2].step(consensus.Drain{})
	})
}

func TestSimGray_StopWaitsForSlowNodeToCatchUp(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.play("nodes 3 quorum files default\n0s gray 3 disk\n25s stop 2")
		if !w.run(time.Minute, func() bool { return w.slots[1].dead }) {
			w.fail("node 2 has not stopped after a minute")
		}

		table := w.slots[0].machine.Table()
		isOnAilingNode := func(r shard.Replica) bool { return r.IsHolder() && table.Member(r.Member).IsAiling }
		if slices.ContainsFunc(table.Assignments[:], func(a shard.Assignment) bool { return !slices.ContainsFunc(a.Replicas, isOnAilingNode) }) {
			w.fail("node 2 stopped before the slow node caught up, leaving a partition with one holder")
		}
	})
}

// Only one node writes, so only that one notices that commits are slow.
func TestSimGray_SlowDatabaseMovesNothing(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(3, 0, true, "database")
		writer := w.addClient(w.nameOwnedBy("writer", w.ownerOf(envelope.RoomKey(lobby))))
		writer.call(lobby, "join", nil, 0, nil)
		w.settle()
		w.run(5*time.Second, nil)

		owners := w.slots[0].machine.Table().OwnerTerm
		w.database.SetSlow(1500 * time.Millisecond)
		for range 60 {
			writer.say()
			w.run(500*time.Millisecond, nil)
		}
		if w.slots[0].machine.Table().OwnerTerm != owners {
			w.fail("partitions moved because of a slow database, want no moves")
		}
		w.database.SetSlow(0)
	})
}
