package room

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/entity/stoppage"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
)

// This file drives a room's stoppage.Clock. It sends the probes, tracks which members the room waits for, and notifies the game.

// playClock is the state of a room's play clock. Only rooms that use the clock have one.
type playClock struct {
	stoppage.Clock

	probe      openClockProbe
	endedUpTo  map[envelope.NodeID]uint64 // the room knows each node's closed sockets up to this number
	sinceSaved int                        // probes since the clock was last replicated
	late       lateCalls
	lost       lostSockets
	givenUp    int    // how many disconnected members the clock has stopped waiting for
	tableTerm  uint64 // of the last table that was searched for partitions that start from the store

	announcedSince time.Time // the start of the outage that the game was told of; zero: there is none
}

// openClockProbe is a probe that some nodes have not answered yet. The zero value is none.
type openClockProbe struct {
	stoppage.ClockProbe
	pending  map[envelope.NodeID]bool
	findings stoppage.Findings
	resend   resend.Timer
}

const (
	// A small room probes its members' nodes less often, so that the cost per member is about the same in all rooms: ten thousand card tables
	// must not saturate the links between nodes. A delay may then count from earlier than it began, which gives the players more time.
	probeIntervalOfOneMember = 4 * time.Second
	maxProbeInterval         = 2 * time.Second
	probesPerSave            = 5 // the next owner counts the time since the last save as stoppage

	// idleWatchTime is how long the room keeps probing the nodes after its last change, if the game wants to be notified of outages.
	idleWatchTime = 10 * time.Minute
	// minNoticeDelay is how long an outage must last before the game is notified. The game is notified at once if the clock is blocked or
	// waits for players to reconnect (see stoppage.Clock.IsWaiting).
	minNoticeDelay = time.Second
	// ownerlessTimeout is how long the clock waits for partitions without an owner, unless the game has a timeout for its tallies.
	ownerlessTimeout = time.Minute
)

func (r *Entity) ensureClock() *playClock {
	if r.clock == nil {
		r.clock = &playClock{tableTerm: r.deps.Replica.Router.Table().Term}
	}
	return r.clock
}

func (r *Entity) clusterTime(w *shard.Worker) time.Time { return r.deps.Clock.Of(w.Now()) }

func (r *Entity) hasCountdowns() bool { return r.clock != nil && len(r.clock.Countdowns()) > 0 }

// clockReader implements part.PlayClock for the handler that runs.
type clockReader struct {
	room *Entity
	now  time.Time
}

// Now implements part.PlayClock.
func (c *clockReader) Now() time.Time { return c.now }

// Displaced implements part.PlayClock.
func (c *clockReader) Displaced() part.Displaced {
	if c.room.clock == nil {
		return part.Displaced{}
	}
	return part.Displaced{Returning: c.room.members.awaited, GivenUp: c.room.clock.givenUp}
}

// Read implements part.PlayClock.
func (c *clockReader) Read(name string, isRound bool) (_ part.Countdown, ok bool) {
	if parked, isParked := c.readParked(name); isParked && !isRound {
		return parked, true
	}

	clock := c.room.clock
	if clock == nil {
		return part.Countdown{}, false
	}

	cd := clock.Find(stoppage.Key{Name: name, IsRound: isRound})
	if cd == nil {
		return part.Countdown{}, false
	}
	return clock.Read(c.now, cd), true
}

func (r *Entity) startCountdown(w *shard.Worker, key stoppage.Key, length time.Duration) {
	r.ensureClock().Start(r.clusterTime(w), key, length)
	r.dirty |= dirtyClock
}

// openRound begins the countdown of a round, unless it is already running. The players must not see a round that a power cut could undo:
// their answers would reach a room that has not asked the question.
func (r *Entity) openRound(w *shard.Worker, round string, length time.Duration) {
	key := stoppage.Key{Name: round, IsRound: true}
	if r.ensureClock().Find(key) != nil {
		return
	}

	r.startCountdown(w, key, length)
	r.dirty |= dirtyRounds // saves lastAttempt: the next owner needs higher probe numbers to cancel a deadline on the nodes
	if length > 0 {
		r.Outbox.FlushFirst()
	}
}

func (r *Entity) shortenRound(w *shard.Worker, round string, length time.Duration) {
	r.ensureClock().Shorten(r.clusterTime(w), stoppage.Key{Name: round, IsRound: true}, length)
	r.dirty |= dirtyClock
}

func (r *Entity) removeCountdown(key stoppage.Key) {
	if r.clock != nil && r.clock.Remove(key) {
		r.dirty |= dirtyClock
	}
}

// findRound returns the countdown that openRound has started for a name, or nil.
func (r *Entity) findRound(round string) *stoppage.Countdown {
	if r.clock == nil {
		return nil
	}
	return r.clock.Find(stoppage.Key{Name: round, IsRound: true})
}

// roundsWithoutTimeLeft returns the rounds that nodes may have closed already.
func (r *Entity) roundsWithoutTimeLeft() (rounds []string) {
	if r.clock == nil {
		return nil
	}
	for _, cd := range r.clock.Countdowns() {
		if cd.IsRound && (cd.HadClosingTime || cd.Played >= cd.Length) {
			rounds = append(rounds, cd.Name)
		}
	}
	return rounds
}

// Inspect is entity.Runtime.Inspect, with the timers of the play clock among the others.
func (r *Entity) Inspect(topic string) (snapshot []byte, timers []string) {
	snapshot, timers = r.Runtime.Inspect(topic)
	if r.clock == nil {
		return snapshot, timers
	}

	for _, cd := range r.clock.Countdowns() {
		if !cd.IsRound {
			timers = append(timers, cd.Name)
		}
	}
	slices.Sort(timers)
	return snapshot, timers
}

// PendingTimers returns the room's timers, with their times on the cluster's clock. Play timers are listed as if they were parked now.
func (r *Entity) PendingTimers(now time.Time) *actor.Timers {
	timers := entity.StoredTimers(state.Sections{state.TimersSection: r.Timers.Append(nil, r.deps.Clock)})
	if r.clock == nil {
		return timers
	}

	now = r.deps.Clock.Of(now)
	for _, cd := range r.clock.Countdowns() {
		if !cd.IsRound {
			timers.SetPeriod("", cd.Name, now, max(r.clock.Read(now, cd).Left, 1))
		}
	}
	return timers
}

// runClock updates the play clock after a message, and sends the members' nodes a probe if one is due. The probe follows the message's
// pushes, so its reply confirms that they were written to the sockets.
func (r *Entity) runClock(w *shard.Worker) {
	r.unparkPlayTimers(w)
	isWatched := r.isWatchedWhileIdle(w.Now())
	if r.clock == nil && !isWatched && !r.isClockHeldByGame() {
		return
	}

	clock := r.ensureClock()
	now := r.clusterTime(w)
	if r.members.awaited == 0 {
		clock.PlayersAreBack(now)
		clock.lost = nil
	}
	clock.SetBlocked(now, r.describeClockBlock(w.Now()) != "")

	r.announceStoppage(w)
	r.parkPlayTimers(w)
	if isWatched {
		clock.Watch(now)
	} else {
		clock.StopWatching()
	}

	switch at, isScheduled := clock.NextProbe(); {
	case isScheduled && !at.After(now):
		r.beginClockProbe(w)
	case clock.probe.pending != nil && clock.probe.resend.IsDue(w.Now(), r.pathOfClockProbe()):
		r.sendClockProbeToPendingNodes(w.Now())
	}

	// An outage runs the game's handler, and may lift the deadline that made calls wait.
	r.completeHandlers(w)
}

func (r *Entity) scheduleClockWakeUp(w *shard.Worker) {
	if r.clock == nil {
		return
	}
	if at, isScheduled := r.clock.NextProbe(); isScheduled {
		w.WakeAt(w.Now().Add(at.Sub(r.clusterTime(w))))
	} else if r.clock.probe.pending != nil {
		r.clock.probe.resend.Schedule(w)
	}
}

func (r *Entity) isWatchedWhileIdle(now time.Time) bool {
	isInUse := r.members.Len() > 0 && r.hasCommittedState()
	return r.watchesStoppages && isInUse && now.Sub(r.changedAt) < idleWatchTime
}

func (r *Entity) isClockHeldByGame() bool {
	return r.game != nil && r.game.Room.HoldsClock()
}

// describeClockBlock returns what the play clock waits for, even if all nodes reply to its probes; "": nothing.
func (r *Entity) describeClockBlock(now time.Time) string {
	ownerlessWait := cmp.Or(r.collector.ownerlessTimeout(), ownerlessTimeout)
	switch {
	case r.deps.Replica.Router.Table().IsCutOff: // the majority of nodes continues the game, so this side must not reveal a correct answer
		return "a majority"
	case r.ownerless.hasMembers && now.Sub(r.ownerless.since) < ownerlessWait:
		return "partitions without an owner"
	case r.isClockHeldByGame():
		return "its branches"
	}
	return ""
}

// beginClockProbe sends a new stoppage.ClockProbe to the members' nodes. It replaces a probe that is still waiting for replies.
func (r *Entity) beginClockProbe(w *shard.Worker) {
	clock := r.clock
	now := r.clusterTime(w)
	table := r.deps.Replica.Router.Table()
	ownerless := r.ownerless.update(w.Now(), table, &r.members)
	clock.SetBlocked(now, r.describeClockBlock(w.Now()) != "")

	r.lastAttempt++
	clock.probe = openClockProbe{
		ClockProbe: stoppage.ClockProbe{Topic: r.topic, Room: r.incarnation.current, Number: r.lastAttempt, Offset: r.stream.Offset(),
			WantsCalls: clock.BeginProbe(now)},
		pending:  r.nodesOwningMembers(table),
		findings: stoppage.Findings{Ownerless: ownerless},
	}

	if !table.IsCutOff { // a minority must not reopen a round whose correct answer the majority may have published
		clock.probe.ClosingTimes = clock.ClosingTimes()
	}

	// A player need not be a member to add to a round, and may be connected to any node then.
	asksAll := clock.probe.WantsCalls && r.hasOpenRound() || len(clock.probe.ClosingTimes) > 0
	for _, node := range table.Nodes {
		if asksAll || r.socketsByGateway.Get(node) > 0 || node == r.deps.Replica.Router.Self() {
			clock.probe.pending[node] = true
		}
	}

	r.flushQueuedAttaches()
	r.sendClockProbeToPendingNodes(w.Now())
}

func (r *Entity) hasOpenRound() bool {
	return slices.ContainsFunc(r.clock.Countdowns(), func(cd *stoppage.Countdown) bool { return cd.IsRound })
}

func (r *Entity) pathOfClockProbe() resend.Path { return r.Sender().ToAll(envelope.ClockProbe) }

func (r *Entity) sendClockProbeToPendingNodes(now time.Time) {
	r.clock.probe.resend.Stop() // no backoff: the clock stands still meanwhile
	r.clock.probe.resend.Sent(now, resend.Urgent, r.pathOfClockProbe())
	for _, node := range r.deps.Replica.Router.Table().Nodes { // in this order, so that a simulation is deterministic
		if r.clock.probe.pending[node] {
			r.sendClockProbe(node)
		}
	}
}

func (r *Entity) sendClockProbe(node envelope.NodeID) {
	probe := r.clock.probe.ClockProbe
	probe.EndedAfter = r.clock.endedUpTo[node]
	r.Outbox.ToNode(node, envelope.Pack("", &probe))
}

// handleClockReply handles one node's reply to a probe. When all nodes have replied, the clock accounts for the time since the previous
// probe, as played or as lost.
func (r *Entity) handleClockReply(w *shard.Worker, m *stoppage.ClockReply) {
	if r.clock == nil || r.clock.probe.Number != m.Number || !r.clock.probe.pending[m.Node] {
		return
	}

	if m.HasStalled {
		r.clock.RecordOutage(r.clusterTime(w))
	}

	probe := &r.clock.probe
	isNews := r.handleEndedSockets(w, m)
	if m.HasMore {
		if isNews {
			r.sendClockProbe(m.Node)
		}
		return
	}

	found := &probe.findings
	if at := time.Unix(0, m.ReadUntil); at.After(found.ReadUntil) {
		found.ReadUntil = at
	}
	if at := time.Unix(0, m.OldestOpenCall); m.OldestOpenCall != 0 && (found.OldestOpenCall.IsZero() || at.Before(found.OldestOpenCall)) {
		found.OldestOpenCall = at
	}

	delete(probe.pending, m.Node)
	if len(probe.pending) == 0 {
		r.confirmClockProbe(w)
	}
}

func (r *Entity) confirmClockProbe(w *shard.Worker) {
	clock := r.clock
	now := r.clusterTime(w)
	probe := clock.probe
	clock.probe = openClockProbe{}
	clock.SetBlocked(now, r.describeClockBlock(w.Now()) != "")
	expired := clock.Confirm(now, &probe.findings, r.probeInterval())
	if !slices.Equal(clock.ClosingTimes(), probe.ClosingTimes) { // save it: the next owner must cancel a deadline that nodes enforce
		r.dirty |= dirtyClock
	}
	if !clock.IsAwaitingPlayers() {
		r.giveUpAwaitedMembers()
	}

	clock.sinceSaved++
	if clock.sinceSaved >= probesPerSave && r.hasCountdowns() && !r.Outbox.WouldHold(r.Outbox.Barrier) {
		r.dirty |= dirtyClock
	}

	for _, cd := range expired {
		if r.clock != clock || clock.Find(cd.Key) != cd { // an earlier handler has canceled it
			continue
		}
		if cd.IsRound {
			r.dirty |= dirtyClock // nodes may close the round from now on, so the next owner must know that its time is up
			r.collector.restart(w, part.FinalTally(cd.Name))
		} else {
			r.removeCountdown(cd.Key)
			r.FireTimer(w, r.game, cd.Name)
			r.runLateCalls(w)
		}
	}
}

func (r *Entity) probeInterval() time.Duration {
	if r.hasOpenRound() { // points may depend on tenths of a second
		return stoppage.FineInterval
	}
	interval := probeIntervalOfOneMember / time.Duration(max(r.members.Len(), 1))
	return min(max(interval, stoppage.FineInterval), maxProbeInterval)
}

// handleEndedSockets handles the closed sockets that a node lists in its reply to a probe. The clock waits for the members whom the servers
// have disconnected. The other listed members are marked as absent, so that the clock does not wait for them if their node dies later.
// isNews is false if the reply is a duplicate.
func (r *Entity) handleEndedSockets(w *shard.Worker, answer *stoppage.ClockReply) (isNews bool) {
	clock := r.clock
	if answer.EndedUpTo <= clock.endedUpTo[answer.Node] {
		return false
	}
	if clock.endedUpTo == nil {
		clock.endedUpTo = map[envelope.NodeID]uint64{}
	}
	clock.endedUpTo[answer.Node] = answer.EndedUpTo

	for _, socket := range answer.Ended {
		m := r.members.byName[socket.Member]
		isCurrent := m != nil && m.node == answer.Node && m.conn == socket.Conn
		switch {
		case !isCurrent:
		case socket.WasSentAway:
			r.awaitMember(w, m)
		case m.attendance == present:
			r.members.setAttendance(m, absent)
		}
	}
	return true
}

// awaitMember stops the play clock until a member has reconnected, unless the member was already absent or awaited.
func (r *Entity) awaitMember(w *shard.Worker, m *member) {
	if r.clock != nil && m.attendance == present {
		r.members.setAttendance(m, awaited)
		r.clock.AwaitPlayers(r.clusterTime(w))
		r.dirty |= dirtyClock
	}
}

// awaitMemberOfLostGateway is awaitMember for a member whose socket is lost, although its record still names it.
func (r *Entity) awaitMemberOfLostGateway(w *shard.Worker, m *member) {
	r.awaitMember(w, m)
	if r.clock != nil && m.attendance == awaited {
		r.clock.lost.add(m.node, m.conn)
		r.dirty |= dirtyClock
	}
}

// markPresent records that a member has resumed its session.
func (r *Entity) markPresent(w *shard.Worker, m *member) {
	wasAwaited := m.attendance == awaited
	r.members.setAttendance(m, present)
	if wasAwaited && r.clock != nil {
		r.clock.PlayerReturned(r.clusterTime(w), r.members.awaited)
	}
}

func (r *Entity) giveUpAwaitedMembers() {
	if r.members.awaited == 0 {
		return
	}
	r.clock.givenUp += r.members.awaited
	r.deps.Metrics.GivenUp.Add(float64(r.members.awaited))
	r.members.stopAwaitingAll()
	r.dirty |= dirtyClock
}

// exportReturning sets this room's share of Metrics.Returning.
func (r *Entity) exportReturning(members int) {
	if members != r.exportedReturning {
		r.deps.Metrics.Returning.Add(float64(members - r.exportedReturning))
		r.exportedReturning = members
	}
}

// applyTableToClock updates the clock for a new partition table. It stops the clock for members whose state is reloaded from the store:
// their answers may be lost, so their clients must reconnect and resend them. It also resends a pending probe, whose nodes may be gone.
func (r *Entity) applyTableToClock(w *shard.Worker) {
	clock := r.clock
	if clock == nil {
		return
	}

	r.ownerless.update(w.Now(), r.deps.Replica.Router.Table(), &r.members)
	table := r.deps.Replica.Router.Table()
	var restarted shard.PartitionSet
	for partition := range r.members.countByPartition.Keys() {
		if table.Assignments[partition].HistoryTerm() > clock.tableTerm {
			restarted.Add(partition)
		}
	}

	clock.tableTerm = table.Term
	if !restarted.Empty() && r.game.Game().Player != nil {
		for _, m := range r.members.order {
			if m != nil && restarted.Has(m.partition) {
				r.awaitMember(w, m)
			}
		}
	}

	for node := range sched.Range(clock.probe.pending) {
		if !table.Has(node) {
			clock.RecordOutage(r.clusterTime(w))
		}
	}

	maps.DeleteFunc(clock.endedUpTo, func(node envelope.NodeID, _ uint64) bool { return table.MemberOf(node) == nil })
	clock.SetBlocked(r.clusterTime(w), r.describeClockBlock(w.Now()) != "")
	if clock.probe.pending != nil {
		r.beginClockProbe(w)
	}
}

// announceStoppage tells the game of an outage that players notice, and of its end. Mere lag is never announced, because the game's pushes
// about it would increase the lag.
func (r *Entity) announceStoppage(w *shard.Worker) {
	clock := r.clock
	now := r.clusterTime(w)
	since := clock.StoppedSince()
	isAnnounced := !clock.announcedSince.IsZero()
	if !r.watchesStoppages || isAnnounced == !since.IsZero() {
		return
	}

	isNoticed := clock.IsWaiting() || now.Sub(since) >= minNoticeDelay
	if !isAnnounced && !isNoticed {
		return
	}

	news := part.Stoppage{IsOver: isAnnounced, Duration: now.Sub(cmp.Or(since, clock.announcedSince))}
	r.Invoke(w, r.game, part.Handler{Kind: part.OnStoppage}, func(c *part.Context) { r.game.Room.OnStoppage(c, news) })
	clock.announcedSince = since // also if the handler has failed: it would run again after each message
	r.dirty |= dirtyClock
}

// describeStoppage returns since when a countdown has been held up, and by what; zero if none is.
func (r *Entity) describeStoppage(w *shard.Worker) (since time.Time, waitsFor string) {
	if !r.hasCountdowns() {
		return since, ""
	}

	now := r.clusterTime(w)
	since = cmp.Or(r.clock.StoppedSince(), r.clock.WaitingSince(now))
	if now.Sub(since) < minNoticeDelay {
		return time.Time{}, ""
	}

	since = since.Round(time.Second) // so that the status stays the same
	if r.clock.IsAwaitingPlayers() {
		return since, "players who are reconnecting"
	}

	var names []string
	for node := range sched.Range(r.clock.probe.pending) {
		names = append(names, "node "+node.Name)
	}
	slices.Sort(names)
	return since, cmp.Or(r.describeClockBlock(w.Now()), strings.Join(names, ", "), "nodes that are behind")
}

// storedClock is the persisted form of a room's play clock.
type storedClock struct {
	Clock          stoppage.Record `msgpack:"clock"`
	TableTerm      uint64          `msgpack:"table_term"`
	AnnouncedSince int64           `msgpack:"announced_since"` // Unix nanoseconds; 0: see playClock
	GivenUp        int             `msgpack:"given_up,omitempty"`
	LostSockets    []byte          `msgpack:"lost_sockets,omitempty"` // socketRanges, encoded by envelope.AppendItem
}

func (c *playClock) encode() []byte {
	stored := storedClock{Clock: c.Record(), TableTerm: c.tableTerm, GivenUp: c.givenUp, LostSockets: c.lost.encode()}
	if !c.announcedSince.IsZero() {
		stored.AnnouncedSince = c.announcedSince.UnixNano()
	}
	return envelope.Marshal(&stored)
}

func (r *Entity) restoreClock(w *shard.Worker, section []byte) {
	if section == nil {
		if r.watchesStoppages { // so that it waits for the members of the node that had the room
			r.ensureClock()
		}
		return
	}

	var stored storedClock
	clock := r.ensureClock()
	if err := cmp.Or(envelope.Unmarshal(section, &stored), clock.Restore(r.clusterTime(w), &stored.Clock)); err != nil {
		r.deps.Log.Error("dropped corrupt countdowns during restore", "key", r.Key, "err", err)
	}

	if clock.IsAwaitingPlayers() { // a room may move meanwhile, for example back to a node that has restarted
		r.restoreAwaitedMembers(stored.LostSockets)
	}

	clock.givenUp = stored.GivenUp
	if len(clock.Countdowns()) > 0 {
		clock.tableTerm = stored.TableTerm
	}
	if stored.AnnouncedSince != 0 {
		clock.announcedSince = time.Unix(0, stored.AnnouncedSince)
	}
}

// restoreAwaitedMembers finds the members for whom the last owner waited. OnTableChanged adds those whose gateway is still gone.
func (r *Entity) restoreAwaitedMembers(encodedLostSockets []byte) {
	var err error
	if r.clock.lost, err = envelope.Items[socketRange](encodedLostSockets); err != nil {
		r.deps.Log.Error("dropped a corrupt list of lost sockets during restore", "key", r.Key, "err", err)
	}

	table := r.deps.Replica.Router.Table()
	for _, m := range r.members.order {
		if m != nil && (!m.isAttached || r.clock.lost.has(m.node, m.conn) && table.Has(m.node)) {
			r.members.setAttendance(m, awaited)
		}
	}
}

func hasStoredCountdowns(section []byte) bool {
	var stored storedClock
	return section != nil && envelope.Unmarshal(section, &stored) == nil && len(stored.Clock.Countdowns) > 0
}

// nodesOwningMembers returns the nodes that own members.
func (r *Entity) nodesOwningMembers(t *shard.Table) map[envelope.NodeID]bool {
	all := map[envelope.NodeID]bool{}
	for partition := range r.members.countByPartition.Keys() {
		if n, ok := t.OwnerOf(partition); ok {
			all[n] = true
		}
	}
	return all
}
