package gametest

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/game"
	"gamed/internal/cli/catalog"
	"gamed/internal/entity"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/tally"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/replica"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
)

// World is a node without a network. It has games, players, rooms and a fake clock. The clock moves with [World.Advance], and while a call
// waits for its reply; see [Pending.Wait]. A World must be used only from its test's goroutine.
type World struct {
	tb             testing.TB
	cluster        string
	games          map[string]*part.Game
	worker         shard.Stepper
	table          *shard.Table
	playerDeps     *player.Deps
	roomDeps       *room.Deps
	local          *player.Local
	gate           *tally.Gate
	sendCommitted  func(*envelope.Envelope, envelope.NodeID) // gets the entities' outgoing messages
	queue          []func()                                  // messages in flight
	events         []scheduledEvent                          // in the order of their times
	players        map[string]*Player
	lastLogins     map[string]*Player            // by the name of the entity
	sockets        map[uint64]*Player            // open connections
	streams        map[string]map[uint64]*Player // by topic: the connections that get its pushes
	interceptors   map[answerID]func(*envelope.Envelope)
	runningTasks   map[answerID]*runningTask
	watchedWorkers map[workerID]*watchedWorker
	lastID         uint64     // the last id given to a connection, or to a call that the test made
	nodeReply      part.Reply // the reply to the last envelope.NodeCall
	panics         int
	symptoms       symptoms
	ticks          tickCount
	random         *rand.PCG

	fate                     func(Delivery) Fate
	loseStanding             func(player string) bool
	failCollect              func(round string) (moved func(player string) bool, yes bool)
	partitions               *replica.Partitions
	silentUntil, outageUntil time.Time              // when the simulated stall ends, and the outage that it causes
	sentAway                 []stoppage.EndedSocket // the sockets that LoseSockets has closed
}

// scheduledEvent is something that will happen at a later time.
type scheduledEvent struct {
	at     time.Time
	action func()
}

// maxSteps stops a test in which messages cause each other endlessly.
const maxSteps = 5_000_000

// New creates a world with these games. The test fails if a server would not start with them, for example because two have the same name.
func New(t testing.TB, games ...game.Game) *World {
	t.Helper()
	w := &World{tb: t, cluster: "gamed", games: map[string]*part.Game{}, gate: tally.NewGate(), players: map[string]*Player{},
		sockets: map[uint64]*Player{}, streams: map[string]map[uint64]*Player{}, interceptors: map[answerID]func(*envelope.Envelope){},
		runningTasks: map[answerID]*runningTask{}, watchedWorkers: map[workerID]*watchedWorker{}, lastLogins: map[string]*Player{}}
	w.setGames(games)
	policy := w.newSingleNodePolicy()
	log := slog.New(slog.DiscardHandler)
	metrics := prometheus.NewRegistry()
	pool := tasks.New(tasks.Options{Games: w.games}) // it only knows the tasks' limits: the World runs them, on its own clock
	common := entity.Deps{Replica: policy, Games: w.games, Tasks: pool, Cluster: fakeNode{w}, OnDeadLetter: w.reportDeadLetter,
		OnSymptom:     w.recordSymptom,
		GameLog:       slog.New(slog.NewTextHandler(testLog{tb: t}, &slog.HandlerOptions{Level: slog.LevelDebug})),
		TimeTick:      w.timeTick,
		OnQuarantined: func(string, time.Time) {},
		Link:          func(envelope.NodeID) uint64 { return 0 },
		Log:           log, Audit: w.auditAndRebuildPart, WatchHandler: newWatchdog(t).setHandlerRunning,
		ReportMistake: func(text string) { t.Errorf("gametest: %s", text) }}
	w.playerDeps = &player.Deps{Deps: common, SessionTTL: time.Minute, Metrics: player.NewMetrics(metrics),
		Degraded: func() bool { return false }}
	w.roomDeps = &room.Deps{Deps: common, Metrics: room.NewMetrics(metrics), SessionTTL: w.playerDeps.SessionTTL, Watchlist: &room.Watchlist{}}
	w.local = player.NewLocal(tally.NewSet(w.gate))
	w.random = rand.NewPCG(1, 1)
	w.local.Rand = rand.New(w.random) // tests want the same numbers each time

	roomsLocal := &room.Local{Rand: w.local.Rand}
	w.worker = shard.NewStepper(shard.Options{
		New: func(_ *shard.Worker, key string) shard.Entity {
			if _, ok := envelope.PlayerOf(key); ok {
				return player.New(w.playerDeps, w.local, key)
			}
			return room.New(w.roomDeps, roomsLocal, key)
		},
		Panicked: func(l actor.DeadLetter) {
			t.Errorf("gametest: %s failed outside a handler: %s\n%s", l.Key, l.Cause, l.Stack)
		},
	}, time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC))
	return w
}

// testLog writes each line to the test's log.
type testLog struct{ tb testing.TB }

func (l testLog) Write(line []byte) (int, error) {
	_, withoutTime, _ := strings.Cut(strings.TrimSpace(string(line)), " ") // the real time says nothing about the World's
	l.tb.Logf("%s", withoutTime)
	return len(line), nil
}

func (w *World) setGames(games []game.Game) {
	w.tb.Helper()
	clear(w.games)
	for _, g := range catalog.Of(games...) {
		if err := g.Validate(); err != nil {
			w.tb.Fatalf("gametest: %v", err)
		}
		if w.games[g.Name] != nil {
			w.tb.Fatalf("gametest: game %q is registered twice", g.Name)
		}
		w.games[g.Name] = &g
	}
}

// reportDeadLetter gets the handlers that the server has rolled back. A handler that exceeded a limit fails the test, because in a timer or
// tick nobody else would notice.
func (w *World) reportDeadLetter(l actor.DeadLetter) {
	if l.Stack == "" {
		w.tb.Errorf("gametest: %s: %s", l.What, l.Cause)
		return
	}
	w.panics++
	w.tb.Logf("gametest: %s panicked: %s\n%s", l.What, l.Cause, gameStackFrames(l.Stack))
}

// Now is the time on the world's clock.
func (w *World) Now() time.Time { return w.worker.Now() }

// Seed reseeds [game.Context.Rand]. The same seed gives the same numbers; a new World has the seed 1.
func (w *World) Seed(seed uint64) { w.random.Seed(seed, seed) }

// SetCluster sets the server's --cluster flag. Any name but "gamed" also sets --island, as for one of several clusters that play the same
// show. These clusters need different names.
func (w *World) SetCluster(name string) { w.cluster = name }

// Panics is the number of handlers that have panicked. A tick or timer that panics until it is in quarantine fails the test at its end,
// unless the test calls Panics afterwards.
func (w *World) Panics() int {
	w.symptoms.unseenLoop = ""
	return w.panics
}

// Advance moves the clock forward by d. Timers fire, rooms tick and calls time out at their times, in order.
//
// It runs every tick, so days of them would take hours. It fails the test and names a room that keeps ticking when it has run a million
// ticks, or when it has taken 30 s and a million more would follow at that rate.
func (w *World) Advance(d time.Duration) {
	w.tb.Helper()
	begin := w.Now()
	end := begin.Add(d)
	w.ticks = tickCount{since: time.Now()}

	isEndless := false
	w.runUntil(end, func() bool {
		isEndless = w.ticks.isEndless(w.Now().Sub(begin), d)
		return isEndless
	})
	if isEndless {
		w.tb.Fatalf("gametest: Advance(%v) has run %d ticks in the first %v, and %s still ticks every %v. Let a room that nobody plays in "+
			"call SetTickInterval(0) or expire, and compute what it has missed from c.Now(). If the test needs all these ticks, "+
			"advance in smaller steps", d, w.ticks.count, w.Now().Sub(begin).Round(time.Second), w.ticks.lastTopic, w.ticks.lastPeriod)
	}
	w.worker.SetNow(end)
}

// These limit one call of Advance. Rooms may stop ticking at any time, so a forecast counts only when the test is slow already.
const (
	maxTicks        = 1_000_000
	slowAdvanceTime = 30 * time.Second // real time
)

// tickCount counts the ticks of all rooms since Advance was last called.
type tickCount struct {
	count       int
	since, last time.Time // real times
	lastTopic   string
	lastPeriod  time.Duration
}

// isEndless reports whether an Advance by whole exceeds the limits, when the World's clock has moved by passed.
func (t tickCount) isEndless(passed, whole time.Duration) bool {
	remaining := float64(t.count) * (whole - passed).Seconds() / passed.Seconds()
	return t.count > maxTicks || t.last.Sub(t.since) > slowAdvanceTime && remaining > maxTicks
}

// runUntil runs all events that are due by end. It stops earlier when isDone returns true.
func (w *World) runUntil(end time.Time, isDone func() bool) {
	w.tb.Helper()
	for w.runUntilIdle(); !isDone(); w.runUntilIdle() {
		if len(w.events) == 0 || w.events[0].at.After(end) {
			if !w.worker.WakeNext(end) {
				return
			}
		} else if e := w.events[0]; !w.worker.WakeNext(e.at) {
			w.events = w.events[1:]
			w.worker.SetNow(e.at)
			e.action()
		}
	}
}

// runUntilIdle handles all queued messages, the messages that these cause, and the timers that are due now.
func (w *World) runUntilIdle() {
	for steps := 0; len(w.queue) > 0 || w.worker.WakeNext(w.Now()); steps++ {
		if steps > maxSteps {
			w.tb.Fatal("gametest: infinite loop: messages keep triggering each other")
		}
		if len(w.queue) == 0 {
			continue
		}
		next := w.queue[0]
		w.queue[0] = nil
		w.queue = w.queue[1:]
		next()
	}
}

// scheduleAfter runs action after d. Events with the same time run in the order in which they were added.
func (w *World) scheduleAfter(d time.Duration, action func()) {
	w.events = append(w.events, scheduledEvent{w.Now().Add(d), action})
	slices.SortStableFunc(w.events, func(a, b scheduledEvent) int { return a.at.Compare(b.at) })
}

// Members returns the players in a room, in the order in which they joined.
func (w *World) Members(topic string) (names []string) {
	w.worker.WithEntity(envelope.RoomKey(topic), func(e shard.Entity) { names = e.(*room.Entity).Members() })
	return names
}

// Timers returns the names of the timers that a part has set, sorted.
func (w *World) Timers(who game.Address) []string {
	_, timers := w.partStateAndTimers(who)
	return timers
}

// State returns a part's committed state, encoded as the server saves it. It is nil when the part has never changed.
func (w *World) State(who game.Address) []byte {
	state, _ := w.partStateAndTimers(who)
	return state
}

func (w *World) partStateAndTimers(address game.Address) (state []byte, timers []string) {
	type inspector interface {
		Inspect(topic string) ([]byte, []string)
	}
	w.worker.WithEntity(envelope.KeyOf(part.Address(address)), func(e shard.Entity) { state, timers = e.(inspector).Inspect(address.Topic) })
	return state, timers
}

// Footprint returns how many players and rooms a server would have to keep, and the bytes of their states. To find a leak, play many
// matches, advance the clock beyond all expiries, and compare.
func (w *World) Footprint() (entities, bytes int) {
	w.runUntilIdle()
	w.worker.EachEntity(func(key string, _ shard.Entity) bool {
		w.worker.WithEntity(key, func(e shard.Entity) {
			var snapshot state.Change
			if !e.CanEvict(w.worker.Worker) && e.SnapshotCommitted(&snapshot) {
				entities++
				bytes += len(key) + snapshot.Len()
			}
		})
		return true
	})
	return entities, bytes
}
