package sim

import (
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/test/sim/swarm"
)

// TestSimSwarm plays the swarm game. Each seed picks its own verbs, faults and bounds (swarm testing, Groce et al., 2012), because a run
// that has a little of everything fills no queue. With -v it lists what no seed has reached.
func TestSimSwarm(t *testing.T) {
	reached := map[string]int{}
	runs := 0
	seeds(t, 4, 1, func(w *world) {
		w.playSwarm()
		runs++
		for name := range w.reached {
			reached[name]++
		}
	})

	var all []string
	for _, b := range knob.All() {
		all = append(all, b.Name)
	}
	for level := range budget.Full + 1 {
		all = append(all, memoryLevelName(level))
	}
	for _, verb := range slices.Concat(swarm.Verbs, swarm.Endings) {
		all = append(all, verbName(verb))
	}
	total := len(all)
	never := slices.DeleteFunc(all, func(name string) bool { return reached[name] > 0 })
	t.Logf("never reached in %d seeds, %d of %d:\n%s", runs, len(never), total, strings.Join(never, "\n"))
}

func TestSimSwarm_SlowNodes(t *testing.T) { seeds(t, 1, 10, (*world).playOnSlowNodes) }

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// subset returns at least one of the choices.
func subset[T any](r *rand.Rand, choices ...T) []T {
	share := pick(r, 0.1, 0.3, 0.6)
	return append(slices.DeleteFunc(slices.Clone(choices), func(T) bool { return r.Float64() > share }), pick(r, choices...))
}

// tournament plays one match after another at each of its tables.
type tournament struct {
	w             *world
	verbs         []swarm.Verb
	endings       []swarm.Verb
	openings      []opening
	thinkTime     time.Duration
	hasReconnects bool

	matches  []*match
	lastCall int
}

func (w *world) newTournament() *tournament {
	return &tournament{w: w, verbs: subset(w.rnd, swarm.Verbs...), endings: subset(w.rnd, swarm.Endings...),
		openings:  subset(w.rnd, byName, byName, withBranches, withBranches, byLobby, byCode, byMatchmaker),
		thinkTime: pick(w.rnd, 50*time.Millisecond, 400*time.Millisecond), hasReconnects: w.rnd.IntN(2) == 0}
}

// addTable plays at least one match, and further ones while faults are injected.
func (t *tournament) addTable(seed uint64) {
	random := rand.New(rand.NewPCG(seed, 5))
	t.w.startScript(func(s *script) {
		for isFirst := true; isFirst || t.isOpen() && !s.isStopped; isFirst = false {
			m := &match{tournament: t, script: s, rnd: random, number: len(t.matches), opening: pick(random, t.openings...)}
			t.matches = append(t.matches, m)
			m.play()
		}
	})
}

// watchNextMatches polls the rooms and players of the next matches, as a list of friends does. That keeps entities without state in memory.
func (t *tournament) watchNextMatches(s *script) {
	friend := t.w.addPhone("friend", swarm.Profile+":", 0)
	defer friend.leave(true)
	for t.isOpen() && !s.isStopped {
		var next struct{ Players []string }
		for i := range 10 {
			next.Players = append(next.Players, playerName(len(t.matches)+i/2, i%2))
		}
		s.request(friend, friend.topic, "watch", next)
		s.request(friend, namedRoom(len(t.matches)), "room_ledger", nil)
		s.sleep(50 * time.Millisecond)
	}
}

// isOpen reports whether further matches begin. A cluster may need minutes to settle, and those would add little.
func (t *tournament) isOpen() bool {
	return t.w.isFaulty && len(t.matches) < 30 && t.w.now() < 40*time.Second
}

func (w *world) playSwarm() {
	r := w.rnd
	w.games = swarm.Games()
	w.shrinkBounds()
	w.slow = step << r.IntN(3)
	w.messageCost = pick(r, 20*time.Microsecond, 100*time.Microsecond)
	w.idleTimeout = pick(r, time.Second, 10*time.Minute)
	w.buildCluster(pick(r, 1, 2, 3, 3, 3, 4), r.IntN(2), r.IntN(6) > 0, pick(r, append(kinds, "files")...))
	w.mayMakeNodeOld()
	w.hasAudit = w.versions.IntN(2) == 0
	w.run(2*time.Second, nil)
	idleRate := w.messagesPerSecond()

	t := w.newTournament()
	w.actors = append(w.actors, w.checkLivelock)
	w.isFaulty = true
	for range 3 {
		t.addTable(r.Uint64())
	}
	if r.IntN(2) == 0 {
		w.startScript(t.watchNextMatches)
	}
	w.run(time.Second, nil)
	w.makeFaults(subset(r, "kill A", "kill A dark", "wipe A", "drain A", "stop A", "move A", "move A", "pause", "lose A B", "clog A",
		"cut A B", "split", "reset", "cut-power", "store-down A", "gray A busy", "gray A lossy", "gray A disk", "leak A", "leak A", "mend"), 6)
	w.endFaults()
	w.finishScripts()
	t.checkIdle(idleRate)
}

// checkLivelock ends a run in which messages only cause further messages. A call needs about 20, and a waiting match a few each second.
func (w *world) checkLivelock() {
	if w.handled > 100_000+100*w.calls {
		w.fail("livelock: %d calls have caused %d messages; between nodes: %v", w.calls, w.handled, w.messages)
	}
}

func (w *world) endFaults() {
	w.do("mend")
	w.settle()
	// A player may have lost replies that a room keeps until 128 further calls, and the real bound leaves room for those.
	if w.forks.hasAny() {
		w.setBound(outcome.MaxPerCaller, outcome.MaxPerCaller.Default)
	}
	w.isFaulty = false
	w.healedAt = w.now()
	w.checkSockets()
}

// checkIdle checks the invariant on idleness: after everybody has left, entities in memory and messages per second return to the idle
// level. Then it lets the distant timers fire, and checks again.
func (t *tournament) checkIdle(idleRate float64) {
	w := t.w
	w.awaitIdle(idleRate)
	w.skip(swarm.Absence)
	w.skip(8 * 24 * time.Hour)
	w.awaitIdle(idleRate)
	w.startScript(t.checkDistantTimers)
	w.finishScripts()
}

// awaitIdle lets up to two hours pass, in steps: a session expires, then its room is vacant, and then both are idle. The daily sweep may
// load an entity again, so it is enough that each has left memory once.
func (w *world) awaitIdle(idleRate float64) {
	w.hasAudit = true // only the audit finds a member whose leave the store has lost
	w.run(agreementTime, nil)

	rate := math.Inf(1)
	resident := w.keysInMemory()
	// Without a store the rooms stay. Their members must be gone too, because a skip stops the play clock of an attended room.
	isBusy := func() bool { return rate > idleRate || len(resident) > 0 || w.hasMembers() }
	for hops := 0; hops < 8 && !w.failed && isBusy(); hops++ {
		w.skip(15 * time.Minute)
		rate = min(rate, w.messagesPerSecond())
		current := w.keysInMemory()
		resident = slices.DeleteFunc(resident, func(key string) bool { return !slices.Contains(current, key) })
	}

	for range 5 { // what the sweep has loaded during the last step is evicted again
		if rate > idleRate {
			rate = w.messagesPerSecond()
		}
	}

	for _, key := range resident {
		w.fail("%s is in memory hours after everybody has left", key)
	}
	if rate > idleRate {
		w.fail("%.1f messages per second after everybody has left, and %.1f before they came: %v", rate, idleRate, w.messages)
	}
}

func (w *world) hasMembers() (isFound bool) {
	for _, n := range w.slots {
		n.core.Workers.Each(func(worker *shard.Worker) {
			worker.EachEntity(func(_ string, e shard.Entity) bool {
				r, isRoom := e.(*room.Entity)
				isFound = isFound || isRoom && len(r.Members()) > 0
				return !isFound
			})
		}, nil)
	}
	w.scheduler.runUntilIdle()
	return isFound
}

// keysInMemory returns the entities that any node has in memory, as an owner or a copy. It leaves out those that have to stay: all if there
// is no store, and those that wait for an operator.
func (w *world) keysInMemory() (keys []string) {
	for _, n := range w.slots {
		keys = append(keys, n.keysInMemory()...)
	}
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return w.cfg.Store == store.InMemory || w.isReported(key) })
}

func (n *node) keysInMemory() (keys []string) {
	for partition := range uint16(shard.Partitions) {
		n.core.Partitions.Keys(partition, func(key string) bool {
			keys = append(keys, key)
			return false
		})
	}
	return keys
}

func (m *match) hasDistantTimer() bool {
	return slices.Contains([]string{swarm.Expire.Name, swarm.Wait.Name, swarm.WaitToPlay.Name}, m.ending)
}

func (t *tournament) checkDistantTimers(s *script) {
	reader := t.w.addPhone("reader", "", 0)
	for _, m := range t.matches {
		if !m.hasOwnName() || !m.hasDistantTimer() {
			continue
		}

		m.script = s
		ledger := m.readLedger(reader, m.room, "room_ledger")
		isDeleted := len(ledger.Executed) == 0
		hasFiredOnce := !ledger.Pending["[After]"] && !ledger.Pending["[AfterPlay]"] && len(ledger.Faults) == 0
		if !hasFiredOnce || ledger.DeadLetters == 0 && isDeleted != (m.ending == swarm.Expire.Name) {
			m.failUnlessForked("days after %s, %s has the ledger %+v", m.ending, m.room, ledger)
		}
	}
}

func (w *world) messagesPerSecond() float64 {
	const span = 2 * time.Second
	clear(w.messages)
	w.run(span, nil)
	return float64(w.countMessages()) / span.Seconds()
}

// countMessages leaves out the kinds that nodes send at a fixed rate.
func (w *world) countMessages(alsoExcept ...envelope.Kind) (sum int) {
	for kind, n := range w.messages {
		if !slices.Contains(periodicKinds, kind) && !slices.Contains(alsoExcept, kind) {
			sum += n
		}
	}
	return sum
}

// playOnSlowNodes checks the invariant on resends: when nodes are only slow, messages per call stay bounded. It plays the same matches
// twice. No message is lost in either run, so none has to be resent.
func (w *world) playOnSlowNodes() {
	const maxGrowth = 2
	w.games = swarm.Games()
	w.buildCluster(3, 0, true, pick(w.rnd, kinds...))
	w.run(3*time.Second, nil)
	t := w.newTournament()
	t.openings = []opening{byName} // branches and lobbies report at a fixed rate
	t.endings = []swarm.Verb{swarm.Close}
	t.hasReconnects = false
	seed := w.rnd.Uint64()

	count := func() int { return w.countMessages(envelope.ClockProbe, envelope.ClockReply, envelope.Sync) }
	play := func(maxMessages int) {
		clear(w.messages)
		for table := range uint64(6) {
			t.addTable(seed + table)
		}
		w.run(time.Hour, func() bool { return w.runningScripts == 0 || count() > maxMessages })
	}

	play(math.MaxInt)
	fast, fastKinds := count(), maps.Clone(w.messages)
	w.messageCost = time.Duration(4+w.rnd.IntN(12)) * time.Millisecond
	w.replyTimeout *= 4
	play(maxGrowth * fast)
	w.logf("%d messages, and %d when each takes %v: %v against %v", fast, count(), w.messageCost, fastKinds, w.messages)
	if count() > maxGrowth*fast {
		w.fail("slow nodes send over %d times the messages for the same calls: %v, against %v", maxGrowth, w.messages, fastKinds)
	}

	w.messageCost = 0
	w.finishScripts()
}

// script is a client's program that waits for replies. It runs as a coroutine of the world's loop, once in each step.
type script struct {
	world     *world
	yield     func(struct{}) bool
	isStopped bool // the simulation is over, so waits return at once
}

func (w *world) startScript(run func(*script)) {
	resume, stop := iter.Pull(func(yield func(struct{}) bool) {
		run(&script{world: w, yield: yield})
		w.runningScripts--
	})
	w.runningScripts++
	w.cleanups = append(w.cleanups, stop)
	w.actors = append(w.actors, func() { resume() })
}

func (w *world) finishScripts() {
	if !w.run(time.Hour, func() bool { return w.runningScripts == 0 }) {
		w.fail("the clients have not finished after an hour")
	}
}

// hasTimedOut reports whether a healthy cluster has had enough time.
func (s *script) hasTimedOut(since time.Duration) bool {
	w := s.world
	return !w.isFaulty && w.now()-max(since, w.healedAt) > w.replyTimeout
}

func (s *script) await(what string, isDone func() bool) {
	for began := s.world.now(); !s.isStopped && !isDone(); s.isStopped = !s.yield(struct{}{}) {
		if s.hasTimedOut(began) {
			s.world.fail("timed out waiting for %s", what)
		}
	}
}

func (s *script) sleep(d time.Duration) {
	until := s.world.now() + d
	s.await("time to pass", func() bool { return s.world.now() >= until })
}
