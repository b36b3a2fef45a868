package sim

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// These scenarios are the rare moments of a cluster's life in which rule 8 was broken once.

const annKey = envelope.PlayerPrefix + "ann"

func (c *client) deposit() {
	c.call("bank:", "deposit", part.NewMap().Int("amount", 1).Payload(), 1, nil)
}

func (c *client) hasReplies() bool { return len(c.open) == 0 }

// readsBalance makes that call, and returns a function that reports whether it has its reply.
func (c *client) readsBalance() func() bool {
	c.call("bank:", "balance", nil, 0, nil)
	read := c.open[len(c.open)-1]
	return func() bool { return !slices.Contains(c.open, read) }
}

// holdCopiesBack lets no node catch up, or compare its files, until the returned function is called.
func (w *world) holdCopiesBack() (release func()) {
	w.drops = func(e *envelope.Envelope) bool { return e.Kind == envelope.Sync }
	return func() { w.drops = nil }
}

func (w *world) expect(limit time.Duration, what string, happens func() bool) {
	if !w.run(limit, happens) {
		w.fail("timed out after %v waiting for %s", limit, what)
	}
}

func (w *world) expectNever(limit time.Duration, what string, happens func() bool) {
	if w.run(limit, happens) {
		w.fail("%s", what)
	}
}

// After a restore the first node has everything alone. Players log in, read their restored accounts, chat and leave memory again.
func TestSimRestore_OnlyDurableWorkWaits(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		release := w.holdCopiesBack()
		w.configure(3, 0, true, "files")
		payer, reader := w.addClient("payer"), w.addClient("reader")
		reader.open, reader.ref = nil, 0
		w.slots, w.disks = make([]*node, 1), []*disk{w.newDisk()}
		w.restoreBackup(w.disks[0])
		w.start(0)
		w.addNode()
		w.addNode()

		reader.call(lobby, "join", nil, 0, nil)
		reader.call("bank:", "balance", nil, 0, nil)
		reader.say()
		w.expect(10*time.Second, "the reader's replies", reader.hasReplies)
		if reader.balance != reader.want || len(reader.said) != 1 {
			w.fail("the reader has the balance %d, and has said %d lines, want %d and 1", reader.balance, len(reader.said), reader.want)
		}

		visitor := w.addPhone("absent1", "bank:", 0)
		w.callAll("balance", nil, visitor)
		visitor.leave(true)
		w.expect(30*time.Second, "a player who has left to leave memory", func() bool {
			return !slices.Contains(w.keysInMemory(), envelope.PlayerPrefix+visitor.name)
		})
		w.expectNever(5*time.Second, "a deposit is acknowledged on one disk", payer.hasReplies)
		w.expect(time.Second, "a read beside the deposit that waits", payer.readsBalance())
		release()
	})
}

// A single node keeps accepting payments while others join it, also if it wants two copies from the start.
func TestSimGrowth_KeepsAcceptingDeposits(t *testing.T) {
	for _, copies := range []int{0, 2} {
		seeds(t, 1, 20, func(w *world) {
			release := w.holdCopiesBack()
			w.startNodes(1, copies, true, "files")
			ann := w.addClient("ann")
			w.expect(10*time.Second, "a deposit on one node", ann.hasReplies)
			w.cfg.Expect = 3
			w.addNode()
			w.addNode()
			w.expect(10*time.Second, "three members", func() bool { return len(w.newestTable().Members) == 3 })
			w.run(5*time.Second, nil)

			ann.deposit()
			w.expect(time.Second, "a deposit while the others catch up", ann.hasReplies)
			release()
		})
	}
}

// One of three disks is lost and given up. The other two accept payments, and neither does so alone.
func TestSimLostNode_LowersNothing(t *testing.T) {
	for _, removal := range []consensus.Event{consensus.Forget{Name: "n3"}, consensus.Decommission{Name: "n3"}} {
		seeds(t, 1, 20, func(w *world) {
			w.buildCluster(3, 0, true, "files")
			ann := w.addClient("ann")
			w.settle()
			w.replaceDisk(w.slots[2])
			w.run(time.Second, nil)
			w.slots[0].Submit(removal)
			w.expect(10*time.Second, "two members", func() bool { return len(w.newestTable().Members) == 2 })
			ann.deposit()
			w.expect(10*time.Second, "a deposit on two nodes", ann.hasReplies)

			w.nodesExcept(w.leader())[0].kill(false)
			ann.deposit()
			w.expectNever(10*time.Second, "a deposit is acknowledged on one disk", ann.hasReplies)
		})
	}
}

// A deposit is only on the disk of the last member. That node restarts, and must not take the deposit in its files for acknowledged.
func TestSimLastMember_ShowsNoUnacknowledgedDeposit(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.startNodes(2, 2, true, "files")
		ann := w.addClient("ann")
		w.expect(10*time.Second, "the first deposit", ann.hasReplies)
		last := w.leader()
		other := w.nodesExcept(last)[0]
		w.replaceDisk(other)
		ann.deposit()
		w.run(time.Second, nil)
		last.Submit(consensus.Forget{Name: other.id.Name})
		w.expect(10*time.Second, "one member", func() bool { return len(w.newestTable().Members) == 1 })

		last.kill(false)
		w.start(last.slot)
		w.expectNever(15*time.Second, "a deposit is acknowledged on one disk", ann.hasReplies)
		w.grow()
	})
}

// A deposit is only on the disk of a holder that crashes. The other two are given up, so the partition goes on from that disk. A former
// copy has by then read the deposit into memory, because the owner had the same version.
func TestSimRollback_ShowsNoUnacknowledgedDeposit(t *testing.T) {
	for _, role := range []shard.Role{shard.Owner, shard.Copy} {
		t.Run(role.String(), func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) { w.rollBackToDiskOf(role) })
		})
	}
}

func (w *world) rollBackToDiskOf(role shard.Role) {
	w.buildCluster(5, 0, true, "files")
	ann := w.addClient("ann")
	w.settle()
	table, partition := w.newestTable(), shard.PartitionOf(annKey)
	last := w.nodeNamed(table.NodesWithRole(role, partition)[0].Name)
	lost := slices.DeleteFunc(w.nodesExcept(last), func(n *node) bool { return !table.Roles(n.id)[partition].IsHolder() })

	for _, n := range lost {
		w.disks[n.slot].files.SetSlow(time.Minute)
	}
	ann.deposit()
	w.run(300*time.Millisecond, nil)
	w.drops = func(e *envelope.Envelope) bool { return e.Kind == envelope.Replicate }
	last.kill(false)
	w.run(500*time.Millisecond, nil)
	w.start(last.slot)
	w.run(1500*time.Millisecond, nil)

	for _, n := range lost {
		w.replaceDisk(n)
	}
	w.run(3*time.Second, nil)
	for _, n := range lost {
		w.slots[last.slot].Submit(consensus.Forget{Name: n.id.Name})
	}
	w.expect(10*time.Second, "a rollback", func() bool { return w.newestTable().Assignments[partition].RollbackTerm != 0 })
	w.expectNever(10*time.Second, "a deposit is acknowledged on one disk", ann.hasReplies)
	w.drops = nil
	w.expect(time.Minute, "the deposit, with a second disk", ann.hasReplies)
}

// cutPowerWithBadBlock leaves Ann's open deposit only on the disk of her owner, and then damages her record there.
func (w *world) cutPowerWithBadBlock(isHidden bool) {
	owner := w.ownerOf(annKey)
	for _, n := range w.nodesExcept(owner) {
		w.disks[n.slot].files.SetSlow(time.Second)
	}
	w.run(300*time.Millisecond, nil)
	w.do("cut-power")
	w.do("mend")
	w.damage(owner, annKey, isHidden)
}

func (w *world) damage(n *node, key string, isHidden bool) {
	d := w.disks[n.slot]
	d.isSpoiled = true
	d.lostAt = w.now()
	d.files.HidesDamage = isHidden
	d.files.Damage(func(stored string) bool { return stored == key })
}

// The owner cannot read a version that was never acknowledged. The other disks have the one before it, or none for a new player.
func TestSimBadBlock_TakesLastAcknowledgedVersion(t *testing.T) {
	for _, c := range []struct {
		copies          int
		isHidden, isNew bool
	}{{isHidden: true}, {}, {isHidden: true, isNew: true}, {copies: 1, isHidden: true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.buildCluster(3, c.copies, true, "files")
				ann := w.addClient("ann")
				ann.isVisitor = true // the power cut may undo her login
				if !c.isNew {
					w.settle()
					w.run(2*time.Second, nil)
					ann.deposit()
				}
				w.cutPowerWithBadBlock(c.isHidden)
			})
		})
	}
}

// After a power cut the owner cannot read Ann's acknowledged account, and a second disk has lost it. The third node replies late.
func TestSimBadBlock_WaitsForLateReply(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(3, 0, true, "files")
		w.addClient("ann")
		w.settle()
		owner := w.ownerOf(annKey)
		w.cutPowerWithBadBlock(true)
		forgetful, late := w.disks[w.nodesExcept(owner)[0].slot], w.disks[w.nodesExcept(owner)[1].slot]
		forgetful.isSpoiled = true
		forgetful.files.LoseSilently(func(key string) bool { return key == annKey })

		// Only reads of single entities fail, so the start compares all three disks.
		until := w.now() + 12*time.Second
		w.drops = func(e *envelope.Envelope) bool {
			isAnswer := e.Kind == envelope.Sync && bytes.Contains(e.Payload, late.files.Peek(annKey)[state.PlayerPartPrefix+"bank:"])
			return isAnswer && w.now() < until
		}
	})
}

// With one copy an owner acknowledges a deposit alone, and then cannot read it. The other disk is known to be older. Ann is rejected on
// every node, and her older account is kept.
func TestSimBadBlock_NeverServesOlderVersion(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		seeds(t, 1, 20, func(w *world) {
			w.buildCluster(2, 1, true, "files")
			ann := w.addClient("ann")
			w.settle()
			owner := w.leader()
			other := w.nodesExcept(owner)[0]
			other.kill(false)
			ann.deposit()
			w.expect(10*time.Second, "a deposit on one disk", ann.hasReplies)
			ann.leave()
			w.clients = nil
			w.expect(time.Minute, "Ann to leave memory", func() bool { return !slices.Contains(owner.keysInMemory(), annKey) })

			w.damage(owner, annKey, !restarts)
			w.disks[other.slot].isSpoiled = true // it will report the mark
			if restarts {
				owner.kill(false)
			}
			w.settle()
			w.checkRejected(w.slots[owner.slot])
			w.checkRejected(w.slots[other.slot])

			kept := store.Readable(w.disks[other.slot].files.Load(t.Context(), shard.PartitionOf(annKey), annKey, 0))
			if len(kept.Sections) == 0 {
				w.fail("the healthy disk has lost Ann's older account")
			}
		})
	}
}

// checkRejected checks that a node, as the owner of everything, does not serve Ann.
func (w *world) checkRejected(owner *node) {
	other := w.nodesExcept(owner)[0]
	other.cordon(true)
	w.expect(30*time.Second, "a handover", func() bool { return w.ownerOf(annKey) == owner })

	p := w.addPhone("ann", "bank:", 0)
	p.call("balance", nil, func(code protocol.Code, _ part.Payload) {
		if code == protocol.CodeOK {
			w.fail("%s serves an account that is known to be older", owner.id.Name)
		}
	})
	w.run(3*time.Second, nil)
	p.leave(false)
	other.cordon(false)
	w.settle()
}

// The leader makes a blank node a voter, and dies before that node has a table. The other two are a majority.
func TestSimElection_BlankVoterVotes(t *testing.T) {
	for _, kind := range []string{"files", "database"} {
		seeds(t, 2, 20, func(w *world) {
			w.buildCluster(3, 0, true, kind)
			w.awaitFullMesh()
			leader := w.leader()
			slot, survivor := w.nodesExcept(leader)[0].slot, w.nodesExcept(leader)[1]
			w.replaceDisk(w.slots[slot])
			w.run(2*time.Second, nil)

			w.setGrayFault(slot, "distant")
			w.start(slot)
			blank := w.slots[slot]
			w.dial(blank, survivor)
			w.expect(10*time.Second, "a new voter", func() bool { return leader.machine.Table().MemberOf(blank.id) != nil })
			w.run(70*time.Millisecond, nil)
			leader.kill(false)
			w.checkAfterBurst(true)
		})
	}
}

// A zone fails with the database's primary and Ann's owner. The standby lacks her last deposit, which no other node has seen there.
func TestSimDatabase_GoesBackWithOwner(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		w.idleTimeout = time.Hour
		w.buildCluster(3, 0, true, "database")
		ann := w.addClient("ann")
		w.settle()
		w.run(3*time.Second+200*time.Millisecond-w.now()%time.Second, nil) // the nodes have just looked at the database

		w.goBack = w.database.Backup()
		ann.deposit()
		w.expect(time.Second, "the deposit", ann.hasReplies)
		w.run(200*time.Millisecond, nil) // the copy learns that it is stored
		w.do("go-back")
		w.ownerOf(annKey).kill(false)
	})
}

// The database goes back to before a recovery, and the new cluster loses its majority before its leader has repaired the claim.
func TestSimRecovery_TakesRolledBackClaim(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(2, 0, true, "database")
		w.goBack = w.database.Backup()
		for _, goesBack := range []bool{false, true} {
			if goesBack {
				w.do("go-back")
			}
			w.leader().kill(false)
			w.settle()
			w.run(2*time.Second, nil)
		}
	})
}

// A node joins a recovered cluster. Before it reads the claim again, the database goes back to before the recovery, and the leader dies.
func TestSimRecovery_NewcomerKnowsItsClaim(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		w.idleTimeout = time.Hour
		w.buildCluster(2, 0, true, "database")
		w.goBack = w.database.Backup()
		newcomer := w.leader()
		newcomer.kill(false)
		w.start(newcomer.slot)
		newcomer = w.slots[newcomer.slot]
		w.expect(10*time.Second, "the newcomer's first table", newcomer.isOpen)

		w.do("go-back")
		w.leader().kill(false)
		w.expectNever(6*time.Second, "the newcomer has exited", func() bool { return newcomer.dead })
	})
}

// The database goes back past two recoveries. One node of the last cluster has never been in the first.
func TestSimRecovery_KnowsAllEarlierClaims(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.idleTimeout = time.Hour
		w.buildCluster(2, 0, true, "database")
		w.goBack = w.database.Backup()
		for range 3 {
			w.leader().kill(false)
			w.settle()
		}

		w.do("go-back")
		w.expectNever(6*time.Second, "a node has exited", func() bool { return len(w.liveNodes()) < 2 })
	})
}

// Ann's copy has started after the database went back, so it cannot notice that. Her owner dies while it writes its memory again.
func TestSimDatabase_OwnerDiesWhileRewriting(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		w.idleTimeout = time.Hour
		w.buildCluster(3, 2, true, "database")
		ann := w.addClient("ann")
		w.settle()
		w.goBack = w.database.Backup()
		ann.deposit()
		w.expect(time.Second, "the deposit", ann.hasReplies)
		owner := w.ownerOf(annKey)
		ann.disconnect(0)
		ann.connect(owner) // so the restarts below do not change her state
		w.run(3*time.Second, nil)

		w.do("store-down 1")
		w.do("go-back")
		for _, n := range w.nodesExcept(owner) {
			n.kill(false)
			w.start(n.slot)
			w.run(4*time.Second, nil)
		}

		w.do("cure 1")
		lastBatch := func() store.Version {
			all, _ := w.database.LastBatches(t.Context()) // the database is up
			return all[shard.PartitionOf(annKey)]
		}
		before := lastBatch()
		w.database.SetSlow(100 * time.Millisecond)
		w.drops = func(e *envelope.Envelope) bool { return e.Kind == envelope.Replicate }
		w.run(2*time.Second, func() bool { return lastBatch() != before })
		owner.kill(false)
		w.drops = nil
	})
}

// The database goes back after Ann's new owner has checked it, and before that owner's first batch arrives.
func TestSimDatabase_GoesBackBeforeFirstBatch(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		w.idleTimeout = time.Hour
		w.buildCluster(2, 0, true, "database")
		ann := w.addClient("ann")
		w.settle()
		owner := w.ownerOf(annKey)
		w.run(2*time.Second, nil) // no other partition loses a batch, which would show the rollback
		w.goBack = w.database.Backup()
		ann.deposit()
		w.expect(time.Second, "the deposit", ann.hasReplies)
		ann.leave()
		ann.next = time.Hour
		w.quiet = false
		w.run(3*time.Second, nil)

		w.database.OnAccess = func(isWrite bool) {
			if isWrite && w.databaseLostAt == 0 {
				w.do("go-back")
			}
		}
		owner.kill(false)
		w.run(3*time.Second, nil)
	})
}

// The database goes back to before a recovery, just when the last node is told to stop. That node must still save its memory.
func TestSimDatabase_GoesBackDuringLastStop(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		w.idleTimeout = time.Hour
		w.buildCluster(2, 0, true, "database")
		ann := w.addClient("ann")
		w.settle()
		w.goBack = w.database.Backup()
		w.leader().kill(false)
		w.settle()
		ann.deposit()
		w.expect(5*time.Second, "the deposit", ann.hasReplies)

		last := w.leader()
		w.nodesExcept(last)[0].beginShutdown(false)
		w.run(5*time.Second, nil)
		w.do("go-back")
		w.goBack = nil
		last.beginShutdown(false)
		w.expect(5*time.Second, "the last node's exit", func() bool { return last.dead })
	})
}
