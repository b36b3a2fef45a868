//go:build integration

package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// aimedSeeds runs a profile in the hunt, and a few of its seeds in the full tier.
func aimedSeeds(t *testing.T, profile func(w *world)) {
	tier.Require(t, tier.Full)
	seeds(t, 1, 20, profile)
}

// TestSimAimed has all faults that need no operator, in any cluster.
func TestSimAimed(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		nodes := pick(r, 2, 3, 3, 3, 4, 5)
		w.messageCost = pick(r, 0, 0, 100*time.Microsecond)
		w.buildAimed(layout{nodes: nodes, copies: min(pick(r, 0, 0, 1, 2), nodes-1), kind: pick(r, append(kinds, "files")...),
			isAvailable: r.IntN(4) == 0, members: pick(r, 2, 4, 8), visitors: pick(r, 2, 6)})
		if r.IntN(3) == 0 {
			w.addSilentSockets()
			w.addListeningMembers()
		}

		all := slices.Concat(processFaults, networkFaults, storeFaults, []string{"add", "gray A lossy", "sleep TIME", "panic A", "lag"})
		w.makeFaults(append(subset(r, all...), pick(r, "kill A", "kill A dark")), 10)
	})
}

// TestSimAimed_Streams lets the store fall behind what clients have seen, while they lose sockets. With more nodes than holders, a room or
// a player also starts from the store alone, and its clients' sockets stay open.
func TestSimAimed_Streams(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.buildAimed(layout{nodes: pick(r, 3, 4, 5), copies: 1, kind: pick(r, kinds[1:]...), isAvailable: r.IntN(4) == 0, members: 8})
		w.callOdds = 12

		losses := subset(r, "cut-power", "kill-holders A", "kill-holders A dark", "split")
		others := subset(r, "store-down A", "sleep TIME", "sleep 200ms", "move A", "kill A", "lose A B", "pause")
		w.makeFaults(slices.Concat(losses, others, []string{"cut-power", "sleep TIME"}), 6)
	})
}

// TestSimAimed_Disks has the default cluster with files. Its disks stall, so that durable changes wait through other faults.
func TestSimAimed_Disks(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.buildAimed(layout{beginning: pick(r, founded, founded, grown, restored), nodes: pick(r, 3, 3, 3, 4), kind: "files",
			members: pick(r, 2, 4), visitors: 4})

		others := subset(r, slices.Concat(processFaults, networkFaults, storeFaults)...)
		w.makeFaults(append(others, pick(r, "wipe A", "burn A"), "kill A", "kill A", "move A", "slow-disk A 2s", "slow-disk A 6s"), 10)
	})
}

// TestSimAimed_Stall has one disk that stalls through each burst. So durable changes stay unacknowledged while other nodes come and go.
func TestSimAimed_Stall(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.buildAimed(layout{nodes: 3, kind: "files", members: 2, visitors: 4})

		slot, stall := r.IntN(len(w.slots)), pick(r, 2*time.Second, 6*time.Second)
		w.actors = append(w.actors, func() {
			if w.aimer != nil && !w.disks[slot].isFailing {
				w.do(fmt.Sprint("slow-disk ", slot+1, " ", stall))
			}
		})
		w.makeFaults(append(subset(r, processFaults...), "kill A", "kill A", "move A"), 6)
	})
}

// TestSimAimed_BadDisk corrupts one disk again and again, while its node runs or is down.
func TestSimAimed_BadDisk(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.buildAimed(layout{nodes: pick(r, 3, 3, 4), kind: "files", members: 2, visitors: 6})

		bad := 1 + r.IntN(len(w.slots))
		damage := []string{fmt.Sprint("rot ", bad), pick(r, fmt.Sprint("rot ", bad), fmt.Sprint("spoil ", bad, " ", pick(r, spoilings...)))}
		others := subset(r, slices.Concat(processFaults, networkFaults, storeFaults)...)
		w.makeFaults(slices.Concat(damage, others, []string{"cut-power", "kill A", "slow-disk A TIME"}), 10)
	})
}

// TestSimAimed_Members has elections, joins and recoveries. It needs few players.
func TestSimAimed_Members(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.zones = pick(r, 0, 0, 3)
		w.buildAimed(layout{beginning: pick(r, founded, founded, grown), nodes: pick(r, 2, 3, 3, 4, 5), kind: pick(r, kinds...),
			isAvailable: r.IntN(4) == 0, members: 2})

		others := subset(r, slices.Concat(processFaults, networkFaults, []string{"add", "kill-zone A", "wipe A", "gray A distant"})...)
		w.makeFaults(append(others, "kill A", "kill A", "drain A"), 10)
	})
}

// TestSimAimed_Bridges cuts single links, and no detour replaces them. So a node can be cut off, and still reach some of the majority.
func TestSimAimed_Bridges(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.isDirect = true
		w.buildAimed(layout{nodes: pick(r, 3, 3, 4, 5), copies: 1, kind: pick(r, kinds...), isAvailable: r.IntN(4) > 0, members: 8})
		w.makeFaults(append(subset(r, "kill A", "drain A", "move A", "lose A B", "mute A B"), "cut A B", "cut A B"), 6)
	})
}

// TestSimSessions lets sessions expire. Their clients return during faults, and lose socket after socket. So a HELLO for the expired
// session may arrive after its successor has begun, which it must not end.
func TestSimSessions(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.sessionTTL = 2 * time.Second
		w.slow = step << r.IntN(5)
		w.buildCluster(3, 0, true, pick(r, kinds...))
		w.awaitFullMesh()

		var all []*listener
		for i := range 16 {
			l := w.addListener(fmt.Sprint("d", i), fmt.Sprint("den:", i%4), pick(r, w.slots...))
			l.change("join")
			l.expectSessionKept()
			all = append(all, l)
		}
		lossOdds, unstableUntil := 4<<r.IntN(5), time.Duration(0)
		w.actors = append(w.actors, func() {
			for _, l := range all {
				if w.now() < unstableUntil && w.noise.IntN(lossOdds) == 0 {
					l.disconnect(logUniform(w.noise, step, w.sessionTTL/4))
				}
			}
		})

		menu := subset(r, "pause", "lose A B", "clog A", "move A", "kill A", "kill A dark", "split", "mend")
		for range 4 {
			w.run(2*time.Second, nil)
			for _, l := range all {
				l.disconnect(2*w.sessionTTL + logUniform(r, step, time.Second))
			}
			w.run(2*w.sessionTTL, nil)
			unstableUntil = w.now() + 2*time.Second
			w.makeFaults(append(menu, "mend"), 2)
		}
		w.expectAgreement(all...)
	})
}

// expectSessionKept fails the run if a client that is its player's only one is replaced, or loses a session that cannot have expired.
// A start from the store may lose the newest sessions.
func (l *listener) expectSessionKept() {
	w, onWelcome := l.w, l.onWelcome
	welcomedAt := -w.sessionTTL
	l.onWelcome = func(welcome wire.Welcome) {
		if !welcome.Resumed && w.now() < welcomedAt+w.sessionTTL && !w.hasForkSince(welcomedAt) {
			w.fail("sessions: %s has lost a session that had not expired", l.name)
		}
		welcomedAt = w.now()
		onWelcome(welcome)
	}
	w.actors = append(w.actors, func() {
		if l.lastGoaway == protocol.CodeReplaced {
			w.fail("sessions: the only client of %s was replaced", l.name)
		}
	})
}

// TestSimAimed_Database has a database that is slow, has locked rows, and may go back.
func TestSimAimed_Database(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		goesBack := r.IntN(2) == 0
		menu := append(subset(r, slices.Concat(processFaults, networkFaults, storeFaults)...), "lock-rows A", "kill A", "move A")
		if goesBack {
			w.idleTimeout = time.Hour
		}

		w.buildAimed(layout{nodes: pick(r, 2, 3, 3, 4), kind: pick(r, "database", "database+dirs"), members: 4, visitors: 4})
		if goesBack {
			w.allowRollbacks()
			menu = append(menu, "go-back", "go-back")
		}
		w.makeFaults(menu, 8)
	})
}

// TestSimAimed_Calls rejects, drops and delays the calls between entities, and restarts entities while the store is behind.
func TestSimAimed_Calls(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.buildAimed(layout{nodes: 3, kind: pick(r, kinds...), members: 8})
		w.callOdds = 12
		w.makeFaults(append(subset(r, "lose A B", "move A", "slow-disk A TIME", "store-down A"), "lag", "clog A", "swallow A", "panic A"), 8)
	})
}

// TestSimAimed_Alarms damages one disk while entities that wait for a timer are evicted.
func TestSimAimed_Alarms(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.readTime = pick(r, 0, step, 4*step)
		dueAt := w.startSleepersWith(0, "files")
		w.aims = true
		w.addOperator()

		bad := fmt.Sprint("rot ", 1+r.IntN(len(w.slots)))
		w.makeFaults(append(subset(r, slices.Concat(processFaults, storeFaults)...), bad, "cut-power"), 3)
		w.endFaults()
		w.awaitIdle(0)
		w.skip(dueAt - w.now())
		w.checkSleepersWokeAlone()
	})
}

// TestSimAimed_Pushes has matches that do nothing but push, so that most faults meet a push on its way.
func TestSimAimed_Pushes(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		r := w.rnd
		w.aims = true
		w.slow = step << r.IntN(4)
		var verbs []string
		for _, way := range subset(r, pushWays...) {
			verbs = append(verbs, way.verb)
		}
		drill := w.newDrill(pick(r, kinds...), verbs...)
		drill.openings = subset(r, byName, byLobby, withBranches)
		drill.thinkTime = 100 * time.Millisecond

		w.isFaulty = true
		for range 4 {
			drill.addTable(r.Uint64())
		}
		w.makeFaults(append(subset(r, "kill A", "lose A B", "clog A", "move A", "pause"), "kill A dark"), 2)
		w.endFaults()
		w.finishScripts()
	})
}

// TestSimAimed_Swarm is TestSimSwarm with aimed faults and slow reads.
func TestSimAimed_Swarm(t *testing.T) {
	aimedSeeds(t, func(w *world) {
		w.aims = true
		w.readTime = pick(w.versions, 0, step, 4*step)
		w.playSwarm()
	})
}
