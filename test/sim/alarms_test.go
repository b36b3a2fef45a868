package sim

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/protocol"
)

// sleeper records when its timer has fired.
type sleeper struct{ DueAt, FiredAt []time.Time }

type nap struct{ Seconds int }

func (s *sleeper) sleep(c *game.Context, in nap, after func(string, time.Duration)) (game.None, error) {
	d := time.Duration(in.Seconds) * time.Second
	s.DueAt = append(s.DueAt, c.Now().Add(d))
	after("ring", d)
	c.Durable()
	return game.None{}, nil
}

func sleeperGames(hasHandler bool) []game.Game {
	player := []game.Handler[sleeper, *game.PlayerContext]{
		game.On("sleep", func(s *sleeper, c *game.PlayerContext, in nap) (game.None, error) {
			return s.sleep(&c.Context, in, c.After)
		}),
		game.Read("read", func(s sleeper, _ *game.PlayerContext, _ game.None) (sleeper, error) { return s, nil }),
	}
	if hasHandler {
		player = append(player, game.OnTimer("ring", func(s *sleeper, c *game.PlayerContext) { s.FiredAt = append(s.FiredAt, c.Now()) }))
	}

	room := game.RoomOf(
		game.On("sleep", func(s *sleeper, c *game.RoomContext, in nap) (game.None, error) {
			return s.sleep(&c.Context, in, c.AfterPlay)
		}, game.Anyone),
		game.Read("read", func(s sleeper, _ *game.RoomContext, _ game.None) (sleeper, error) { return s, nil }, game.Anyone),
		game.OnTimer("ring", func(s *sleeper, c *game.RoomContext) { s.FiredAt = append(s.FiredAt, c.Now()) }))
	return []game.Game{{Name: "bed", Player: game.PlayerOf(player...)}, {Name: "inn", Room: room}}
}

// addSleepers adds clients of 20 player parts and 20 rooms.
func (w *world) addSleepers() (phones []*phone) {
	for i := range 20 {
		phones = append(phones, w.addPhone(fmt.Sprint("p", i), "bed:", 0), w.addPhone(fmt.Sprint("g", i), fmt.Sprint("inn:", i), 0))
	}
	return phones
}

// startSleepers sets timers that are due within a few seconds from dueAt, and waits until all entities are evicted.
func (w *world) startSleepers(kind string) (dueAt time.Duration) {
	return w.startSleepersWith(w.rnd.IntN(2), kind)
}

func (w *world) startSleepersWith(copies int, kind string) (dueAt time.Duration) {
	const seconds = 6 * 3600
	w.games = sleeperGames(true)
	w.idleTimeout = time.Second
	w.buildCluster(3+w.rnd.IntN(2), copies, true, kind)
	dueAt = w.now() + seconds*time.Second
	for i, p := range w.addSleepers() {
		w.callAll("sleep", nap{Seconds: seconds + i/8}, p)
		p.leave(true)
	}
	w.awaitIdle(0)
	return dueAt
}

// checkSleepers checks that each timer has fired once, between its due time and latest.
func (w *world) checkSleepers(latest time.Time) {
	phones := w.addSleepers()
	for i, reply := range w.callAll("read", nil, phones...) {
		var s sleeper
		err := reply.Decode(&s)
		if err != nil || len(s.FiredAt) != 1 || s.FiredAt[0].Before(s.DueAt[0].Add(-time.Second)) || s.FiredAt[0].After(latest) {
			w.fail("%s of %s is %+v (%v), want one firing by %v", phones[i].topic, phones[i].name, s, err, latest)
		}
	}
}

// checkSleepersWokeAlone is checkSleepers for timers that must fire before any message loads their entities.
func (w *world) checkSleepersWokeAlone() {
	w.run(8*time.Second, nil)
	w.awaitIdle(0)
	latest := time.Now().Add(time.Hour)
	w.skip(2 * time.Hour)
	w.checkSleepers(latest)
}

// Faults strike while the entities are evicted, and again while their timers are due.
func TestSimAlarms_FireOnceThroughFaults(t *testing.T) {
	seeds(t, 2, 1, func(w *world) {
		menu := []string{"kill A", "kill A dark", "wipe A", "stop A", "move A", "move A", "pause", "lose A B", "clog A", "split",
			"cut-power", "store-down A", "mend"}
		dueAt := w.startSleepers(pick(w.rnd, "files", "database"))
		w.makeFaults(menu, 4)
		w.endFaults()
		w.awaitIdle(0)

		w.skip(dueAt - w.now() - 3*time.Second)
		w.makeFaults(menu, 4)
		w.endFaults()
		w.checkSleepersWokeAlone()
	})
}

func TestSimAlarms_WaitForABuildWithTheHandler(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		rollOut := func(hasHandler bool) {
			w.games = sleeperGames(hasHandler)
			for slot := range w.slots {
				w.do(fmt.Sprint("kill ", slot+1))
				w.settle()
			}
		}

		dueAt := w.startSleepers("files")
		rollOut(false)
		w.skip(dueAt - w.now() + time.Minute)
		w.run(5*time.Second, nil)
		w.awaitIdle(0)
		rollOut(true)
		w.checkSleepersWokeAlone()
	})
}

func TestSimAlarms_AreRebuiltFromTheStore(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		dueAt := w.startSleepers("files")
		w.do("cut-power")
		w.settle()
		w.run(3*time.Second, nil)
		w.do("kill 1")
		w.settle()
		w.skip(dueAt - w.now())
		w.checkSleepersWokeAlone()
	})
}

// The test takes the due alarms away from the nodes' wakers, so that a call is what starts each entity.
func TestSimAlarms_RunBeforeTheNextMessage(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		dueAt := w.startSleepers("files")
		later := time.Now().Add(24 * time.Hour)
		for _, n := range w.slots {
			for partition := range uint16(shard.Partitions) {
				n.core.Partitions.LoadDue(partition, later, 100, func(string, replica.WakeUp) {})
			}
		}
		w.run(time.Second, nil)
		w.skip(dueAt - w.now() + time.Minute)
		w.checkSleepers(later)
	})
}

// A player who has moved fetches the standing from its room, which has left memory.
func TestSimAlarms_LeaverKeepsTheStanding(t *testing.T) {
	type prize struct{ Coins int }
	room := game.RoomOf(
		crowd.Standing(func(s prize, _ *game.RoomContext) prize { return s }),
		game.On("end", func(s *prize, c *game.RoomContext, _ game.None) (game.None, error) {
			s.Coins = 7
			crowd.PublishStanding(c)
			c.ExpireAfter(24 * time.Hour)
			return game.None{}, nil
		}))
	player := game.PlayerOf(
		crowd.OnStanding(func(*prize, *game.PlayerContext, *prize) {}),
		game.On("wait", func(_ *prize, c *game.PlayerContext, _ game.None) (game.None, error) {
			c.After("settle", 3*time.Hour)
			return game.None{}, nil
		}),
		game.OnTimer("settle", func(s *prize, c *game.PlayerContext) { *s = *crowd.ReadStanding[prize](c) }),
		game.Read("read", func(s prize, _ *game.PlayerContext, _ game.None) (prize, error) { return s, nil }))

	seeds(t, 1, 20, func(w *world) {
		w.games = []game.Game{{Name: "quiz", Room: room, Player: player}}
		w.idleTimeout = time.Second
		w.buildCluster(3, 1, true, "files")
		ann := w.addPhone("ann", "quiz:1", 0)
		for _, event := range []string{"join", "wait", "end"} {
			w.callAll(event, nil, ann)
		}
		ann.leave(true)
		w.run(30*time.Second, nil)
		if slices.Contains(w.keysInMemory(), envelope.RoomKey("quiz:1")) {
			w.fail("the room is in memory after everybody has left")
		}

		for slot := range w.slots {
			w.do(fmt.Sprint("kill ", slot+1))
			w.settle()
		}
		w.run(3*time.Second, nil)
		w.skip(4 * time.Hour)
		w.run(3*time.Second, nil)

		reply := w.callAll("read", nil, w.addPhone("ann", "quiz:1", 0))[0].Fields()
		if got := reply.Int("coins"); got != 7 {
			w.fail("the leaver has %d coins, want 7", got)
		}
	})
}

func TestSimAlarms_SurviveDamageOnOneDisk(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		dueAt := w.startSleepers("files")
		w.disks[0].isSpoiled = true
		w.disks[0].files.HidesDamage = true
		w.disks[0].files.Damage(func(string) bool { return true })
		w.do("cut-power")
		w.settle()
		w.awaitIdle(0)
		w.skip(dueAt - w.now())
		w.checkSleepersWokeAlone()
	})
}

type headcount struct{ Players, Uncounted int }

// registerGame counts everybody who has ever joined its room. Their parts settle at once. onQuery runs in each part that is read.
func registerGame(onQuery func()) game.Game {
	return game.Game{Name: "register", PlayerParts: game.OutliveRoom,
		Room: game.RoomOf(
			crowd.Standing(func(headcount, *game.RoomContext) game.None { return game.None{} }),
			game.On("count", func(h *headcount, c *game.RoomContext, _ game.None) (headcount, error) {
				h.Players++
				crowd.PublishStanding(c)
				crowd.Scan(c, "present", c.Defer(), crowd.Cursor{Width: math.MaxUint64})
				return headcount{}, nil
			}, game.Anyone),
			crowd.OnQueryResult("present", func(_ *headcount, c *game.RoomContext, caller game.Caller, sum crowd.QueryResult) {
				c.Reply(caller, headcount{Players: int(sum.Slots[0]), Uncounted: sum.Uncounted.Players}, nil)
			})),
		Player: game.PlayerOf(
			game.OnLeave(func(_ *game.None, c *game.PlayerContext) { c.ExpireAfter(7 * 24 * time.Hour) }),
			crowd.OnStanding(func(_ *game.None, c *game.PlayerContext, _ *game.None) { crowd.Settle(c) }),
			crowd.OnQuery("present", func(_ game.None, _ *game.PlayerContext, _ game.Caller, sum crowd.Accumulator) {
				onQuery()
				sum.Add(0, 1)
			}))}
}

func TestSimSettledParts_LeaveMemoryAndAreScanned(t *testing.T) {
	seeds(t, 2, 5, func(w *world) {
		w.games = []game.Game{registerGame(func() {})}
		w.idleTimeout = time.Second
		w.buildCluster(3, w.rnd.IntN(2), true, pick(w.rnd, "files", "database"))
		var phones []*phone
		for i := range 40 {
			phones = append(phones, w.addPhone(fmt.Sprint("p", i), "register:1", 0))
		}
		w.callAll("join", nil, phones...)
		w.callAll("count", nil, phones[0])
		for _, p := range phones {
			p.leave(true)
		}

		for i, fault := range []string{"mend", "kill 1", "cut-power"} {
			w.awaitIdle(0)
			w.do(fault)
			if fault == "cut-power" {
				w.settle()
			}
			host := w.addPhone(fmt.Sprint("host", i), "register:1", 0)
			var got headcount
			if err := w.callAll("count", nil, host)[0].Decode(&got); err != nil || got != (headcount{Players: len(phones)}) {
				w.fail("the scan after %q found %+v (%v), want %d players", fault, got, err, len(phones))
			}
			host.leave(true)
			w.settle()
		}
	})
}

// registerAbsentPlayers lets players join the room of registerGame, and waits until they are evicted. A scan reads two at a time.
func (w *world) registerAbsentPlayers(count int) {
	for _, b := range knob.All() {
		if b.Name == "core: batch of a scan" {
			w.setBound(b, 2)
		}
	}

	var phones []*phone
	for i := range count {
		phones = append(phones, w.addPhone(fmt.Sprint("p", i), "register:1", 0))
	}
	w.callAll("join", nil, phones...)
	w.callAll("count", nil, phones[0])
	for _, p := range phones {
		p.leave(true)
	}
	w.awaitIdle(0)
}

// The scan takes so long that the room asks again several times.
func TestSimScan_ContinuesThroughRetries(t *testing.T) {
	const players = 200
	seeds(t, 1, 20, func(w *world) {
		reads := 0
		var pause time.Duration
		w.games = []game.Game{registerGame(func() {
			reads++
			sched.Sleep(pause)
		})}
		w.idleTimeout = time.Minute
		w.buildCluster(1, 0, true, "files")
		w.registerAbsentPlayers(players)

		reads = 0
		pause = 80 * time.Millisecond
		var got headcount
		err := w.callAll("count", nil, w.addPhone("host", "register:1", 0))[0].Decode(&got)
		if err != nil || got != (headcount{Players: players}) || reads > players+players/10 {
			w.fail("the scan found %+v (%v) with %d reads, want %d players and about as many reads", got, err, reads, players)
		}
	})
}

// One node needs several of the room's attempts, and the others only one. Their sums must be kept, or they would read everybody again.
func TestSimScan_KeepsSumsOfFasterNodes(t *testing.T) {
	const players = 300
	seeds(t, 1, 20, func(w *world) {
		reads := 0
		var slow *node
		w.games = []game.Game{registerGame(func() {
			reads++
			if w.scheduler.current == slow {
				sched.Sleep(80 * time.Millisecond)
			}
		})}
		w.idleTimeout = time.Minute
		w.buildCluster(3, 0, true, "files")
		w.registerAbsentPlayers(players)

		reads = 0
		slow = w.nodesExcept(w.ownerOf(envelope.RoomKey("register:1")))[0]
		var got headcount
		err := w.callAll("count", nil, w.addPhone("host", "register:1", 0))[0].Decode(&got)
		if err != nil || got != (headcount{Players: players}) || reads > players+players/10 {
			w.fail("the scan found %+v (%v) with %d reads, want %d players and about as many reads", got, err, reads, players)
		}
	})
}

// Two scans read the same absent players, while others of them come back.
func TestSimScan_ReadsEachPlayerOnceInBatches(t *testing.T) {
	const players, returning = 120, 10
	seeds(t, 2, 5, func(w *world) {
		w.games = []game.Game{registerGame(func() {})}
		w.idleTimeout = time.Minute
		w.buildCluster(3, w.rnd.IntN(2), true, pick(w.rnd, "files", "database"))
		w.registerAbsentPlayers(players)

		pending := 2
		for i := range pending {
			w.addPhone(fmt.Sprint("host", i), "register:1", 0).call("count", nil, func(_ protocol.Code, reply part.Payload) {
				pending--
				var got headcount
				if err := reply.Decode(&got); err != nil || got != (headcount{Players: players}) {
					w.fail("the scan found %+v (%v), want %d players", got, err, players)
				}
			})
		}
		for i := range returning {
			w.run(time.Duration(w.rnd.IntN(10))*time.Millisecond, nil)
			w.addPhone(fmt.Sprint("p", i), "register:1", 0)
		}
		if !w.run(time.Minute, func() bool { return pending == 0 }) {
			w.fail("the scans have not ended after a minute")
		}
		w.run(time.Second, nil)
		if inMemory := w.keysInMemory(); len(inMemory) > players/4 {
			w.fail("%d entities are in memory after the scans, want little more than the %d that are back", len(inMemory), returning)
		}
	})
}

// Each player that the scan loads changes, so it can be evicted only when the store has it. The store is slow, and memory is short.
func TestSimScan_WaitsForStoreWhileMemoryIsShort(t *testing.T) {
	const players, batch = 24, 2
	seeds(t, 1, 20, func(w *world) {
		type visits struct{ Count int }
		g := registerGame(func() {})
		g.Player = game.PlayerOf(
			game.OnLeave(func(_ *visits, c *game.PlayerContext) { c.ExpireAfter(7 * 24 * time.Hour) }),
			crowd.OnStanding(func(v *visits, c *game.PlayerContext, _ *game.None) {
				v.Count++
				crowd.Settle(c)
			}),
			crowd.OnQuery("present", func(_ visits, _ *game.PlayerContext, _ game.Caller, sum crowd.Accumulator) { sum.Add(0, 1) }))
		w.games = []game.Game{g}
		w.memoryLimit = 2 << 20
		w.buildCluster(1, 0, true, "files")
		w.registerAbsentPlayers(players)
		w.fillMemory()
		w.disks[0].files.SetSlow(time.Second)

		most := 0
		w.actors = append(w.actors, func() {
			entities, _ := w.slots[0].core.Workers.Entities()
			most = max(most, entities)
		})
		var got headcount
		err := w.callAll("count", nil, w.addPhone("host", "register:1", 0))[0].Decode(&got)
		if err != nil || got != (headcount{Players: players}) {
			w.fail("the scan found %+v (%v), want %d players", got, err, players)
		}
		if want := 2*batch + 2; most > want { // with the host and the room
			w.fail("%d entities were in memory at once, want at most %d", most, want)
		}
	})
}
