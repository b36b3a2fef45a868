package sim

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/entity"
	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/wire"
	"gamed/test/sim/swarm"
)

// Random seeds of TestSimSwarm have found these faults. A seed's history changes with the code, so each has a small scenario of its own.

// newDrill starts a cluster for matches in plain rooms that use only the named verbs.
func (w *world) newDrill(kind string, verbs ...string) *tournament {
	w.games = swarm.Games()
	w.buildCluster(3, 0, true, kind)
	return &tournament{w: w, openings: []opening{byName}, endings: []swarm.Verb{swarm.Close}, thinkTime: step, verbs: verbsNamed(verbs...)}
}

func verbsNamed(names ...string) []swarm.Verb {
	return slices.DeleteFunc(slices.Clone(swarm.Verbs), func(v swarm.Verb) bool { return !slices.Contains(names, v.Name) })
}

// Entities without state move. Half of them then get their first change, which must be readable on every disk. The copies must drop the
// rest.
func TestSimMove_EntitiesWithoutState(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.idleTimeout = time.Minute
		w.newDrill("files")
		w.do("move 1")
		w.run(5*time.Second, nil)

		var watched struct{ Players []string }
		for i := range 60 {
			watched.Players = append(watched.Players, playerName(0, i))
		}
		phones := []*phone{w.addPhone("friend", swarm.Profile+":", 0)}
		for range 3 {
			w.callAll("watch", watched, phones[0])
			w.run(2*time.Second, nil)
			w.do("move 1")
		}
		w.run(3*time.Second, nil)

		for _, name := range watched.Players[:30] {
			phones = append(phones, w.addPhone(name, "bank:", 0))
		}
		w.callAll("deposit", struct{ Amount int }{Amount: 1}, phones[1:]...)
		for _, p := range phones {
			p.leave(true)
		}
		w.awaitIdle(0)
	})
}

// Players that are only watched have records without state. When a cluster continues after it has lost its majority, the survivor
// restarts its partitions with these records, and builds no entity that would evict them.
func TestSimLostMajority_EvictsWatchedPlayers(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.idleTimeout = time.Minute
		w.newDrill("database")
		var watched struct{ Players []string }
		for i := range 60 {
			watched.Players = append(watched.Players, playerName(0, i))
		}
		friend := w.addPhone("friend", swarm.Profile+":", 0)
		w.callAll("watch", watched, friend)
		friend.leave(true)
		w.run(time.Second, nil)

		w.do("kill 1")
		w.do("kill 2")
		w.endFaults()
		w.awaitIdle(0)
	})
}

// A task fails at once because its entity has too many. It is stopped before OnResult has run, so that must not run.
func TestSimTask_StoppedAfterItFailed(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.setBound(actor.MaxCalls, actor.MaxCalls.Min)
		w.newDrill("memory", "Task").addTable(1)
		w.finishScripts()
	})
}

// A player's owner dies while the room has all the outcomes that it may cache for her. Her retries wait for the standing, and must get it.
func TestSimFailover_WithFullLedger(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.setBound(outcome.MaxPerCaller, outcome.MaxPerCaller.Min)
		w.newDrill("memory")
		owner := w.nodesExcept(w.ownerOf(envelope.RoomKey(namedRoom(0))))[0]
		p := w.addPhone(w.nameOwnedBy("ann", owner), namedRoom(0), 0)
		p.connect(owner)
		w.callAll("join", nil, p)
		w.run(3*time.Second, nil)

		w.minDelay = 50 * time.Millisecond
		for id := range outcome.MaxPerCaller.Min {
			p.call(swarm.InRoom.Event(), swarm.Call{ID: id, Verb: "Audit"}, ignoreReply)
		}
		w.run(100*time.Millisecond, nil)
		w.do(fmt.Sprint("kill ", owner.slot+1))
		w.callAll("room_ledger", nil, p)
	})
}

// Each member gets the pushes of Send and To, or "state" on the socket that it has.
func TestSimSend_RepairedOnOpenSocket(t *testing.T) {
	for _, fault := range []string{"clog 1", "lose 1 2", "move 1", "kill 1"} {
		seeds(t, 1, 20, func(w *world) {
			drill := w.newDrill("memory", "Send", "To", "Broadcast")
			drill.openings = []opening{byName, byLobby} // with and without OnView
			drill.thinkTime = 200 * time.Millisecond
			for table := range uint64(12) {
				drill.addTable(table)
			}
			w.run(500*time.Millisecond, nil)
			sockets := map[*phone]*conn{}
			for _, m := range drill.matches {
				for _, p := range m.phones() {
					sockets[p] = p.conn
				}
			}

			w.do(fault)
			w.run(time.Minute, func() bool {
				for _, p := range w.phones {
					if k := sockets[p]; k != nil && !k.node.dead && p.conn != k && !p.hasLeft {
						w.fail("%s had to reconnect", p.name)
					}
				}
				return w.runningScripts == 0
			})
			w.finishScripts()
		})
	}
}

// The minority runs its own copy of a room that is counting. Afterwards the real room must still get that node's sum.
func TestSimRound_ClosesAfterNetworkPartition(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.games = swarm.Games()
		w.buildCluster(2, 1, false, "database")
		w.run(2*time.Second, nil)
		drill := &tournament{w: w, openings: []opening{byName}, endings: []swarm.Verb{swarm.Close}, verbs: verbsNamed("Round")}
		for table := range uint64(6) {
			drill.addTable(table)
		}
		w.run(time.Second, nil)
		w.do("split 1|2")
		w.run(8*time.Second, nil)
		w.endFaults()
		w.finishScripts()
	})
}

// No caller learns that a timer's push is too large, so gamed check has to.
func TestSimTimer_UndoneIsReported(t *testing.T) {
	announce := func(_ *int, c *game.RoomContext) {
		c.Broadcast("ranking", struct{ Scores []int }{Scores: make([]int, 5000)})
	}
	begin := func(_ *int, c *game.RoomContext, _ game.None) (game.None, error) {
		c.After("end", time.Second)
		return game.None{}, nil
	}

	seeds(t, 1, 100, func(w *world) {
		w.games = []game.Game{{Name: "cup", Room: game.RoomOf(game.On("begin", begin, game.Anyone), game.OnTimer("end", announce))}}
		w.expectsDeadLetters = true
		w.buildCluster(1, 0, true, "memory")
		w.callAll("begin", nil, w.addPhone("host", "cup:final", 0))
		w.run(2*time.Second, nil)
		if got := w.slots[0].core.Symptoms.Current(time.Now()); len(got) != 1 || got[0].Kind != entity.UndoneHooks {
			w.fail("symptoms = %+v, want the undone hook", got)
		}
	})
}

// A new owner is cut off for a moment, and drops the sockets of a paused gateway. When the gateway has its link again, its table still
// names the owner before. No agreed table is ever without it.
func TestSimAudit_ReachesOwnerThatGatewayDoesNotKnow(t *testing.T) {
	seeds(t, 4, 20, func(w *world) {
		w.buildCluster(5, 1, false, "memory")
		w.addSilentSockets()
		w.run(2*time.Second, nil)
		w.do("pause 1 6500ms")
		w.run(1200*time.Millisecond, nil)
		w.do("pause 5 5200ms")
		w.run(1700*time.Millisecond, nil)
		w.do("pause 2 5400ms")
		w.run(7*time.Second, nil)
		w.endFaults()
	})
}

// Copies play on as owners while they are cut off. Then the same table holds again, and the real owner has nothing to replicate.
func TestSimCopy_DiscardsWhatItChangedWhileCutOff(t *testing.T) {
	seeds(t, 3, 20, func(w *world) {
		w.buildCluster(3, 2, false, "database")
		w.addSilentSockets()
		w.run(3*time.Second, nil)
		w.do("pause 2 5500ms")
		w.do("pause 3 5500ms")
		w.run(7*time.Second, nil)
		w.endFaults()
	})
}

// A copy that is cut off runs an idle room, and drops the sockets of the gateways that it cannot reach. They are still open afterwards.
func TestSimCopy_DiscardsSocketsThatItDroppedWhileCutOff(t *testing.T) {
	seeds(t, 3, 20, func(w *world) {
		w.buildCluster(3, 2, false, "database")
		owner := w.ownerOf(envelope.RoomKey(lobby))
		p := w.addPhone(w.nameOwnedBy("ann", owner), lobby, 0)
		p.connect(owner)
		w.callAll("join", nil, p)
		w.run(3*time.Second, nil)

		others := w.nodesExcept(owner)
		w.do(fmt.Sprintf("split %d|%d%d", others[0].slot+1, owner.slot+1, others[1].slot+1))
		if !w.run(10*time.Second, func() bool { return others[0].core.Router.Table().IsCutOff }) {
			w.fail("the copy has not noticed that it is cut off")
		}
		w.run(500*time.Millisecond, nil)
		w.endFaults()
		w.checkPersisted()
	})
}

// The room has executed a join, but its reply is lost, and the client resumes elsewhere before its player knows of the room. So the room's
// stream does not reach the new socket. The first message of the repair is lost too.
func TestSimJoin_RepairOfOldSocketIsRetried(t *testing.T) {
	isClose := func(e *envelope.Envelope) bool {
		return e.Kind == envelope.Out && bytes.Contains(e.Payload, []byte("does not reach"))
	}
	for name, c := range map[string]struct {
		killsGateway bool
		isLost       func(*envelope.Envelope) bool
	}{
		"query":  {killsGateway: true, isLost: func(e *envelope.Envelope) bool { return e.Kind == envelope.AskMember }},
		"goaway": {isLost: isClose},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.newDrill("memory")
				w.awaitFullMesh()
				roomOwner := w.ownerOf(envelope.RoomKey(namedRoom(0)))
				others := w.nodesExcept(roomOwner)
				owner, gateway := others[0], others[1]
				p := w.addPhone(w.nameOwnedBy("ann", owner), namedRoom(0), 0)
				p.connect(gateway)
				w.drops = func(e *envelope.Envelope) bool { return e.Kind == envelope.Reply }
				p.call("join", nil, ignoreReply)
				w.run(500*time.Millisecond, nil)
				if c.killsGateway {
					w.do(fmt.Sprint("kill ", gateway.slot+1))
				}
				p.disconnect(0)
				p.connect(roomOwner)
				w.run(400*time.Millisecond, nil)

				hasLost := false
				w.drops = func(e *envelope.Envelope) bool {
					isFirst := !hasLost && c.isLost(e)
					hasLost = hasLost || isFirst
					return isFirst
				}
				w.run(15*time.Second, nil)
				hasNote := false
				p.onPush = func(push wire.Push) { hasNote = hasNote || string(push.Event) == string(swarm.NotePush) }
				speaker := w.addPhone("bob", namedRoom(0), 0)
				w.callAll("join", nil, speaker)
				w.callAll(swarm.InBranch.Event(), swarm.Call{ID: 1, Verb: "Broadcast", Count: 1}, speaker)
				if !w.run(time.Second, func() bool { return hasNote }) || !hasLost {
					w.fail("a message was lost = %v, and the broadcast has arrived = %v; want both", hasLost, hasNote)
				}
			})
		})
	}
}

// The owner replicates a second login, and dies before its GOAWAY reaches the first socket, whose client only listens.
func TestSimAudit_FindsReplacedSocket(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(3, 0, true, "memory")
		gateway := w.slots[1]
		name := w.nameOwnedBy("ann", w.slots[0])
		w.drops = func(e *envelope.Envelope) bool { return e.Flags.Has(envelope.FlagClose) }
		for range 2 {
			gateway.core.Gateway.Hello(w.newConn(name, gateway), wire.Hello{})
			w.run(12*time.Second, nil)
		}
		w.do("kill 1")
		w.drops = nil
		w.run(time.Second, nil)
		w.checkSockets()
		w.endFaults()
	})
}

// A room starts from a store that lacks its last push. The next push has the same offset. Then the room moves.
func TestSimStartFromStore_ReusedOffsetIsNoDuplicate(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.games = swarm.Games()
		w.buildCluster(5, 1, true, "database")
		owner := w.ownerOf(envelope.RoomKey(namedRoom(0)))
		copies := owner.core.Router.Table().NodesWithRole(shard.Copy, shard.PartitionOf(envelope.RoomKey(namedRoom(0))))
		isHolder := func(n *node) bool { return n == owner || slices.Contains(copies, n.id) }
		survivors := slices.DeleteFunc(slices.Clone(w.slots), isHolder)
		addMember := func(name string, gateway *node) *phone {
			p := w.addPhone(w.nameOwnedBy(name, survivors[0]), namedRoom(0), 0)
			p.connect(gateway)
			w.callAll("join", nil, p)
			return p
		}
		offline, orphan, unlucky := addMember("offline", survivors[0]), addMember("orphan", owner), addMember("unlucky", survivors[0])
		late := []*phone{offline, orphan, unlucky}
		listeners := append([]*phone{addMember("online", survivors[0])}, late...)
		speaker := addMember("speaker", survivors[1])
		broadcast := func(id int) {
			w.callAll(swarm.InBranch.Event(), swarm.Call{ID: id, Verb: "Broadcast", Count: 1}, speaker)
		}
		broadcast(1)
		w.run(2*time.Second, nil)

		w.do("store-down 1")
		broadcast(2)
		w.run(100*time.Millisecond, nil)
		for _, p := range late {
			p.disconnect(time.Hour)
		}
		isInformed := map[*phone]bool{}
		for _, p := range listeners {
			p.onPush = func(push wire.Push) {
				isInformed[p] = isInformed[p] || string(push.Event) == string(swarm.NotePush) || string(push.Event) == "state"
			}
		}
		for _, n := range w.slots {
			if isHolder(n) {
				n.kill(false)
			}
		}
		w.do("mend")
		w.settle()

		broadcast(3)
		unlucky.ignoresInput = true // it resumes, but misses WELCOME
		unlucky.connect(survivors[0])
		w.run(time.Second, nil)
		unlucky.disconnect(time.Hour)
		unlucky.ignoresInput = false

		owner = w.ownerOf(envelope.RoomKey(namedRoom(0)))
		w.do(fmt.Sprint("move ", owner.slot+1))
		if !w.run(time.Minute, func() bool { return w.ownerOf(envelope.RoomKey(namedRoom(0))) != owner }) {
			w.fail("the room has not moved")
		}
		w.settle()
		for _, p := range late {
			p.retryAt = w.now()
		}
		w.run(5*time.Second, nil)
		for _, p := range listeners {
			if !isInformed[p] {
				w.fail("%s has got neither the new push nor the state", p.name)
			}
		}
	})
}

// Payments wait for the owner's slow disk. The copy has them on its own disk, restarts, and takes over. It must wait for a second disk too.
func TestSimRestart_KnowsWhichChangesAreDurable(t *testing.T) {
	seeds(t, 4, 20, func(w *world) {
		w.play(`nodes 3 quorum files default
			0s     kill 3
			2s     slow-disk 1
			4s     kill 2
			4.200s start 2
			4.300s move 1
			10s    mend`)
	})
}
