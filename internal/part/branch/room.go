package branch

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/protocol"
)

// RoomKind wraps a game's kind of room, for a topic with branches.
type RoomKind struct {
	Inner    part.RoomKind
	Location Location
}

// Capabilities implements part.Kind. It starts from a copy of the game's capabilities, so it cannot omit one.
func (k RoomKind) Capabilities() *part.Capabilities {
	inner := k.Inner.Capabilities()
	caps := *inner
	caps.IsBranched = true
	caps.StateType = nil         // the game's state is wrapped
	caps.WatchesStoppages = true // a follower reports to its parent when its play clock stops
	caps.HasOnClose = inner.HasOnClose && !k.Location.isBranch()
	caps.IsHeartbeat = isHeartbeat
	caps.CheckOutcome = func(event string, sent part.Payload) (ignored int, ok bool) {
		if inner.CheckOutcome != nil {
			ignored, ok = inner.CheckOutcome(event, sent)
		}
		return ignored, ok || event == answerEvent || event == closedEvent
	}
	return &caps
}

// New implements part.Kind.
func (k RoomKind) New() part.Room {
	inner := k.Inner.New()
	if k.Location.isBranch() { // so that OnCreate does not run here. Until the first log entry a branch has the zero state
		_ = inner.Restore(inner.Snapshot(nil)) // a part can read its own snapshot
	}
	return &Room{
		inner:     inner,
		innerCaps: k.Inner.Capabilities(),
		location:  k.Location,
		Followers: map[string]*peer{}, PendingCalls: map[int64]pendingIslandCall{},
	}
}

// Room is one room in the tree of a room with branches: the lead, a head or a branch. The topic says whether it is a branch. A call from a
// bridge turns a lead that has not started into a head.
type Room struct {
	inner     part.Room // not embedded, so that a new hook does not compile until Room handles it
	innerCaps *part.Capabilities
	location  Location
	state
}

// state is the persistent state of a Room. Its keys are stored, so a renamed field keeps its old key in a tag.
type state struct {
	Game         []byte        // the game's state; empty: it has none yet
	StandingAt   int64         `msgpack:"notice_at"` // when the lead last published a standing, on its clock, in Unix nanoseconds
	Lag          time.Duration // followers: their clock minus the lead's, when its last crowd.Standing arrived
	TotalMembers int           `msgpack:"audience"` // followers: the members of the whole room
	SentMembers  int           `msgpack:"told"`     // the number of members that the last log entry or report had; -1: it may be lost

	EntryLog      chunkLog         `msgpack:"cues"`
	ReportLog     chunkLog         `msgpack:"reports"`
	SnapshotRange [2]int64         `msgpack:"keyframe"` // the positions before and after the last snapshot
	Parent        peer             `msgpack:"above"`    // of a branch: its head. Of a head: the lead
	Followers     map[string]*peer // branches by topic, and islands by name
	Bridges       []waitingBridge
	Origin        int64   // heads: a random id that tells this cluster from others that have or had its name
	LastDurable   int64   `msgpack:"letter"` // the number of this room's last durable message
	Retired       []int64 // the Origin of each island that another of the same name has replaced

	LeadRounds  *openRounds   `msgpack:",omitempty"` // as of the last log entry
	ClockOffset time.Duration `msgpack:",omitempty"` // the island's clock minus the hub's, plus the last batch's transit time

	IslandPayout part.Payout // heads: the latest that they have seen. Leads: the latest that any head has reported

	PendingCalls    map[int64]pendingIslandCall `msgpack:"questions"`
	WaitingSince    time.Time                   // start of the oldest sum that needed a retry
	WaitsFor        string
	ClosingSince    int64  `msgpack:",omitempty"` // lead and heads, in Unix nanoseconds; see closeWhenDrained
	OpenRound       string // branches: the open round whose interim sum was requested last
	IsStopped       bool   `msgpack:",omitempty"` // followers: the play clock is stopped
	IsHeld          bool   `msgpack:",omitempty"` // a follower holds up this room's play clock; see HoldsClock
	IsBeatScheduled bool   `msgpack:"is_beating"` // beatTimer is set
	HasGap          bool   // log entries were missed, and the snapshot that replaces them has not fully arrived
}

// peer is what a room knows about its parent or one of its followers. Each of the two reads a chunk log that the other writes.
type peer struct {
	Received     int64         `msgpack:"taken,omitempty"` // this room's position in the peer's log
	Acked        int64         `msgpack:"sent,omitempty"`  // the peer's position in this room's log
	Polled       int64         `msgpack:",omitempty"`      // islands: the position from which a bridge has last asked for entries
	NextCall     time.Time     // in a cluster: no batch is sent before then, because a call is in flight or has failed
	Failures     int           `msgpack:",omitempty"` // calls in a row
	Members      int           `msgpack:",omitempty"`
	IsExcluded   bool          `msgpack:"is_out,omitempty"` // it has timed out, and sums do not wait for it until it is back
	IsGivenUp    bool          `msgpack:",omitempty"`       // sums do not wait for it until the game says so
	Returning    int           `msgpack:",omitempty"`       // the disconnected members for whom the play clock waits
	GivenUp      int           `msgpack:"players_given_up,omitempty"`
	StoppedUntil time.Time     `msgpack:",omitempty"`       // its clock counts as stopped until then, unless it reports again
	Delay        time.Duration `msgpack:",omitempty"`       // the latency of its last sum
	LastDurable  int64         `msgpack:"letter,omitempty"` // the number of its last durable message
	Origin       int64         `msgpack:",omitempty"`       // the id of an island; 0 for a branch
	Seen         time.Time     // when it last replied, or the bridge of its cluster last called
}

// The names of this package's own events, call tags and timers. They begin with a dot, because a game cannot use such names. They are
// stored and sent to nodes of other versions, so a value stays when its constant is renamed.
const (
	batchEvent     = ".take"
	forwardEvent   = ".letter"
	answerEvent    = ".answer"
	closedEvent    = ".closed"
	islandCallTag  = ".question"
	beatTimer      = ".beat"
	retryTimer     = ".retry"
	finishTimer    = ".finish"
	silenceTimer   = ".trim"
	keepAliveTimer = ".touch"
)

const (
	beatInterval      = time.Second
	drainPollInterval = 100 * time.Millisecond
	keepAliveInterval = 3 * time.Minute    // nodes expire a round that nobody has used for 10 minutes, and a show may pause for longer
	followerExpiry    = 7 * 24 * time.Hour // a follower that gets no log entry for so long is deleted
)

// Snapshot implements part.Room.
func (r *Room) Snapshot(dst []byte) []byte { return append(dst, encode(&r.state)...) }

// Restore implements part.Room.
func (r *Room) Restore(b []byte) (err error) {
	if r.state, err = decode[state](b); err != nil || len(r.Game) == 0 {
		return err
	}
	return r.restoreGameState(r.Game)
}

// restoreGameState restores the game's state, and then restores it again from this version's own encoding. Another version may encode the
// same state differently. A follower's next handler would then seem to have changed the state, and be rejected.
func (r *Room) restoreGameState(snapshot []byte) error {
	if err := r.inner.Restore(snapshot); err != nil {
		return err
	}
	return r.inner.Restore(r.inner.Snapshot(nil))
}

func (r *Room) isLeadOfRoomTree() bool { return !r.location.isBranch() && r.Origin == 0 }

func (r *Room) isHead() bool { return r.Origin != 0 }

// OnCall implements part.Room.
func (r *Room) OnCall(c *part.Context, m *part.Message) {
	var err error
	switch fromRoom := m.From.Player == ""; {
	case r.innerCaps.OpenedByLobby: // this wrapper's own state would make the room look opened
		err = codedError{code: protocol.CodeNotFound, text: "only a lobby opens rooms of this kind, and it opens none with branches"}
	case m.Event == batchEvent && fromRoom:
		err = r.handleBatchFromPeer(c, m)
	case m.Client && !r.location.isBranch() && strings.HasPrefix(m.Event, bridgePrefix):
		err = r.handleBridgeCall(c, m)
	case m.Event == closedEvent && fromRoom && m.From.Topic == r.location.Lead:
		c.Close()
		return
	case r.isClosing() && m.Event != answerEvent:
		err = codedError{code: protocol.CodeBusy, text: "the room is closing"}
	case m.IsDeliver && !r.isLeadOfRoomTree():
		err = r.forwardToLead(c, &forwardedMessage{From: m.From, Event: m.Event, Payload: m.Payload, IsDurable: c.Outcome().Durable})
	case m.IsDeliver && m.Event == forwardEvent && fromRoom:
		err = r.passForwardedMessageToGame(c, m)
	case m.IsDeliver && m.Event == answerEvent && fromRoom:
		err = r.passIslandReplyToGame(c, m)
	default:
		r.runGameHandler(c, func() { r.inner.OnCall(c, m) })
		if c.Outcome().Undone(m) {
			return
		}
	}

	if err != nil {
		refuseMessage(c, err)
		return
	}
	r.flushToPeers(c)
}

// codedError is an error with a code. Other errors count as invalid.
type codedError struct {
	code protocol.Code
	text string
}

func (r codedError) Error() string { return r.text }

func refuseMessage(c *part.Context, err error) {
	why, hasCode := err.(codedError) //nolint:errorlint // nothing wraps it
	if !hasCode {
		why = codedError{protocol.CodeInvalid, err.Error()}
	}
	c.Outcome().Reply = part.Failed(why.code, -1, why.text)
	c.Outcome().Undo = true
}

// withGlobalRosterAndClock runs handle with a roster that counts the members of all branches. In a follower, handle also sees the lead's
// time. It returns what handle has used outside its [scope], or "".
func (r *Room) withGlobalRosterAndClock(c *part.Context, handle func()) (violation string) {
	roster := c.Roster
	clock := c.Clock
	now := c.At
	c.Clock = &subtreeClock{PlayClock: clock, room: r}
	if !r.location.isBranch() {
		c.Clock = leadClock{PlayClock: c.Clock, context: c}
	}
	audience := &Audience{Roster: roster, room: r, cluster: c.Cluster}
	c.Roster = audience
	c.At = now.Add(-r.Lag)
	defer func() {
		c.Roster = roster
		c.At = now
		c.Clock = clock
	}()

	firstEffect := len(c.Outcome().Effects)
	handle()
	if !r.isLeadOfRoomTree() {
		audience.checkSends(c.Outcome().Effects[firstEffect:])
	}
	return audience.violation
}

// runReadOnlyHook runs a hook of the game that has no caller to reject.
func (r *Room) runReadOnlyHook(c *part.Context, hook func()) {
	if violation := r.withGlobalRosterAndClock(c, hook); violation != "" {
		panic("game: " + violation)
	}
}

// leadClock shows a round as closed once a lead or head has its sum. Its own countdown may run for longer than those of the branches.
type leadClock struct {
	part.PlayClock
	context *part.Context
}

func (l leadClock) Read(name string, isRound bool) (part.Countdown, bool) {
	if _, isCounting := l.context.Entries.Get(pendingSumsTable, name); isRound && !isCounting {
		return part.Countdown{}, false
	}
	return l.PlayClock.Read(name, isRound)
}

// runGameHandler runs a handler of the game. The lead turns the handler's effects into a log entry. In a follower, the handler may affect
// only that room's members.
func (r *Room) runGameHandler(c *part.Context, handle func()) {
	out := c.Outcome()
	hadChanged := out.Changed
	firstEffect := len(out.Effects)
	out.Changed = false

	switch violation := r.withGlobalRosterAndClock(c, handle); {
	case violation != "":
		failHandler(c, violation)
	case r.isLeadOfRoomTree():
		r.replicateHandlerEffects(c, firstEffect)
	default:
		r.rejectRoomWideChangesOnFollower(c, firstEffect)
	}
	out.Changed = out.Changed || hadChanged
}

// runGameHandlerAndFlush runs a handler of the game that has no caller.
func (r *Room) runGameHandlerAndFlush(c *part.Context, handle func()) {
	r.runGameHandler(c, handle)
	r.flushToPeers(c)
}

// OnTimer implements part.Room.
func (r *Room) OnTimer(c *part.Context, name string) {
	switch name {
	case beatTimer:
		r.runPeriodicUpkeep(c)
	case finishTimer:
		eachPendingSum(c, func(n *pendingSum) { r.finishSumIfComplete(c, n) })
	case keepAliveTimer:
		c.Changed()
		if closed := (part.UsedRounds{Entries: c.Entries}); !closed.Has(r.OpenRound) {
			r.beginTallySum(c, newSumRequest(part.TallyRequest{Kind: part.TallyPeek, Round: r.OpenRound}))
		}
	case retryTimer:
		r.scheduleRetry(c)
	case silenceTimer:
		r.scheduleSilenceCheck(c)
	default:
		if !r.isClosing() {
			r.runGameHandler(c, func() { r.inner.OnTimer(c, name) })
		}
	}
	r.flushToPeers(c)
}

// runPeriodicUpkeep runs once per beat (1 s). It retries overdue sums, expires calls to other clusters, and sends the number of members if
// that has changed.
func (r *Room) runPeriodicUpkeep(c *part.Context) {
	r.IsBeatScheduled = false
	c.Changed()
	r.retryOrTimeOutSums(c)
	r.expireIslandCalls(c)
	r.ackIslandPositions(c)
	r.scheduleSilenceCheck(c)

	switch isDelayed := !r.isLeadOfRoomTree() && r.IsStopped; {
	case r.countSubtreeMembers(c) == r.SentMembers && !isDelayed:
	case r.isLeadOfRoomTree():
		r.appendLogEntry(c, logEntry{})
	case len(r.ReportLog.IDs) == 0: // unacknowledged reports mean that the parent cannot be reached
		r.queueReportToParent(c, report{})
	}
	r.answerLongPollingBridges(c, true)
}

// flushToPeers sends pending log chunks to this room's parent or children, and sets beatTimer if runPeriodicUpkeep has work to do. It runs
// at the end of each handler.
func (r *Room) flushToPeers(c *part.Context) {
	if r.location.isBranch() {
		r.sendBatchToPeer(c, r.location.Lead, &r.Parent)
	} else if r.EntryLog.endPosition() != 0 {
		for i := range r.location.Branches {
			r.sendBatchToPeer(c, r.location.branchTopic(i), r.ensureFollower(r.location.branchTopic(i)))
		}
	}

	r.answerLongPollingBridges(c, false)
	r.trimEntryLog(c)
	r.closeWhenDrained(c)
	waiting := c.Entries.Len(pendingSumsTable) + len(r.PendingCalls) + len(r.Bridges)
	// Clients may name any topic, and that must cost nothing. So a branch reports its members only after its first log entry.
	hasNewMemberCount := r.countSubtreeMembers(c) != r.SentMembers && (!r.location.isBranch() || r.Parent.Received != 0)
	r.updateClockHold(c)
	isStopped := r.IsStopped || r.IsHeld
	needsBeat := waiting > 0 || hasNewMemberCount || isStopped
	if needsBeat && !r.IsBeatScheduled {
		r.IsBeatScheduled = true
		c.After(beatTimer, beatInterval)
		c.Changed()
	}
}

// maxDrainTime is how long a closed lead waits for its followers to read the last log entry.
const maxDrainTime = 5 * time.Second

func (r *Room) isClosing() bool { return r.ClosingSince != 0 }

// closeWhenDrained executes the game's Close once all followers have acknowledged the whole log, or after maxDrainTime. A room with islands
// always waits that long.
func (r *Room) closeWhenDrained(c *part.Context) {
	if !r.isClosing() {
		return
	}

	isBehind := func(p *peer) bool { return p.Origin != 0 || p.Acked != r.EntryLog.endPosition() }
	if slices.ContainsFunc(slices.Collect(sched.Values(r.Followers)), isBehind) && c.At.UnixNano()-r.ClosingSince < int64(maxDrainTime) {
		c.After(retryTimer, drainPollInterval)
		return
	}
	c.Close()
}

func (r *Room) ensureFollower(name string) *peer {
	if r.Followers[name] == nil {
		r.Followers[name] = &peer{}
	}
	return r.Followers[name]
}

// countSubtreeMembers returns the number of members in this room and below it.
func (r *Room) countSubtreeMembers(c *part.Context) int {
	n := c.Roster.Len()
	for _, p := range sched.Range(r.Followers) {
		n += p.liveMemberCount(c.At)
	}
	return n
}

// liveMemberCount returns the follower's members. An island that has been silent for an hour counts as empty: it may never come back.
func (p *peer) liveMemberCount(now time.Time) int {
	if p.isAbandoned(now) {
		return 0
	}
	return p.Members
}

// OnTick implements part.Room.
func (r *Room) OnTick(c *part.Context) {
	if !r.isClosing() {
		r.runGameHandlerAndFlush(c, func() { r.inner.OnTick(c) })
	}
}

// OnDelivered implements part.Room.
func (r *Room) OnDelivered(c *part.Context, d *part.Delivery) {
	if d.Event == closedEvent { // awaited only so that a late closedEvent cannot close a branch of this topic's next room
		return
	}
	if d.Event != answerEvent {
		r.runGameHandlerAndFlush(c, func() { r.inner.OnDelivered(c, d) })
	} else if a, err := decode[islandReply](d.Payload); err == nil { // the call ends, also if the game's handler has failed
		delete(r.PendingCalls, a.ID)
		c.Changed()
	}
}

// OnDown implements part.Room.
func (r *Room) OnDown(c *part.Context, d part.Down) {
	r.runGameHandlerAndFlush(c, func() { r.inner.OnDown(c, d) })
}

// OnLeave implements part.Room.
func (r *Room) OnLeave(c *part.Context, player string) {
	r.runGameHandlerAndFlush(c, func() { r.inner.OnLeave(c, player) })
}

// OnConnection implements part.Room.
func (r *Room) OnConnection(c *part.Context, player string, isConnected bool) {
	r.runGameHandlerAndFlush(c, func() { r.inner.OnConnection(c, player, isConnected) })
}

// OnClose implements part.Room. Only the lead runs the game's OnClose, which may pay out what the room owes. Its followers close with it.
// Otherwise the next room of this topic would inherit their members and rounds.
func (r *Room) OnClose(c *part.Context) {
	if r.isLeadOfRoomTree() {
		r.runGameHandler(c, func() { r.inner.OnClose(c) })
	}
	hasGameEnded := r.isClosing() || r.isLeadOfRoomTree() && len(r.Game) > 0 // a head that merely expired cannot know
	if !hasGameEnded {
		return
	}

	if r.isLeadOfRoomTree() && !r.isClosing() { // the room has expired, and the game has not closed it
		r.appendLogEntry(c, logEntry{IsLast: true})
	}
	r.answerLongPollingBridges(c, false)
	for i := range r.location.Branches {
		topic := r.location.branchTopic(i)
		r.sendBatchToPeer(c, topic, r.ensureFollower(topic))
		c.Deliver(part.Address{Topic: topic}, closedEvent, nil)
	}
}

// Upgrade implements part.Room. A follower migrates its copy of the game's state, but discards the migration's effects: only the lead
// executes them. Its tables are empty.
func (r *Room) Upgrade(c *part.Context) {
	if r.isLeadOfRoomTree() {
		r.runGameHandlerAndFlush(c, func() { r.inner.Upgrade(c) })
		return
	}

	out := c.Outcome()
	firstEffect := len(out.Effects)
	r.withGlobalRosterAndClock(c, func() { r.inner.Upgrade(c) })
	out.Effects = out.Effects[:firstEffect]

	if out.Changed {
		r.Game = r.inner.Snapshot(nil)
	}
}

// View implements part.Room.
func (r *Room) View(c *part.Context, player string) (view part.Payload) {
	r.runReadOnlyHook(c, func() { view = r.inner.View(c, player) })
	return view
}

// AppendSync implements part.Room.
func (r *Room) AppendSync(dst []byte, c *part.Context, player string) (b []byte, scope part.Scope) {
	r.runReadOnlyHook(c, func() { b, scope = r.inner.AppendSync(dst, c, player) })
	return b, scope
}

// OnReplay implements part.Room.
func (r *Room) OnReplay(c *part.Context, offset uint64, event string, old part.Payload) (now part.Payload) {
	r.runReadOnlyHook(c, func() { now = r.inner.OnReplay(c, offset, event, old) })
	return now
}

// Standing implements part.Room.
func (r *Room) Standing(c *part.Context) (standing part.Payload) {
	r.runReadOnlyHook(c, func() { standing = r.inner.Standing(c) })
	return standing
}

// Prize implements part.Room.
func (r *Room) Prize() int64 { return r.inner.Prize() }
