package branch

import (
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// RoomPart is what a Room needs of the game's room part.
type RoomPart interface {
	part.Room
	part.Reader
	part.Tasker
	part.Viewer
	part.Timed
	part.Ticker
	part.Answered
	part.Deliverer
	part.Downed
	part.Leaver
	part.Collected
	part.Impatient
	part.Reteller
	part.Replayer
	part.Expirer
	part.Upgrader
	part.Describer
}

// Room is a lead, a head or a branch. The topic says whether it is a branch. A bridge makes a head of a lead that has not begun.
type Room struct {
	RoomPart
	place Place
	state
}

// NewRoom wraps a room part without state.
func NewRoom(place Place, game RoomPart) *Room {
	if place.isBranch() { // so that OnCreate does not run here. Until the first cue a branch has the zero state
		_ = game.Restore(game.Snapshot(nil)) // a part can read its own snapshot
	}
	return &Room{RoomPart: game, place: place, state: state{Followers: map[string]*peer{}, Questions: map[int64]openQuestion{}}}
}

type state struct {
	Game     []byte        // the game's state; empty: it has none yet
	NoticeAt int64         // see cue
	Lag      time.Duration // followers: their clock less the lead's, when the last notice came
	Audience int           // followers: the members of the whole room
	Told     int           // the number of members that the last cue or report had; -1: it may be lost

	Cues, Reports feed
	Keyframe      [2]int64         // the positions before and after the last keyframe
	Above         peer             // of a branch: its head. Of a head: the lead
	Followers     map[string]*peer // branches by topic, and islands by name
	Bridges       []waitingBridge
	Origin        int64   // heads: tells this island from others that have or had its name
	Letter        int64   // the number of this room's last durable letter
	Retired       []int64 // the origins of the islands that were replaced

	Questions    map[int64]openQuestion
	WaitingSince time.Time // when the oldest count began that had to be repeated
	WaitsFor     string
	OpenRound    string // branches: the round of the last peek
	HasCounted   bool
	IsBeating    bool // the timer is set
	HasGap       bool // a restart has begun, and its keyframe is not whole yet
}

// peer is the other end of a pair of feeds.
type peer struct {
	Taken    int64         `msgpack:",omitempty"` // this room's position in the peer's feed
	Sent     int64         `msgpack:",omitempty"` // in a cluster: the peer's position in this room's feed
	NextCall time.Time     // in a cluster: until then a call is open, or the last one has failed
	Members  int           `msgpack:",omitempty"`
	IsOut    bool          `msgpack:",omitempty"` // counts do not wait for it
	Delay    time.Duration `msgpack:",omitempty"` // of its last sum
	Letter   int64         `msgpack:",omitempty"` // the number of its last durable letter
	Origin   int64         `msgpack:",omitempty"` // islands only
	Seen     time.Time     // islands only
}

// Events, tags and timers. A game cannot have those that begin with a dot.
const (
	takeEvent   = ".take"
	letterEvent = ".letter"
	answerEvent = ".answer"
	questionTag = ".question"
	beatTimer   = ".beat"
	retryTimer  = ".retry"
	finishTimer = ".finish"
	touchTimer  = ".touch"
)

const (
	beat       = time.Second
	retryAfter = 100 * time.Millisecond
	touchEvery = 3 * time.Minute    // nodes forget a round that nobody has used for 10 minutes, and a show may pause for longer
	keepFor    = 7 * 24 * time.Hour // a follower that hears nothing
)

// Snapshot implements part.Stater.
func (r *Room) Snapshot(dst []byte) []byte { return append(dst, encode(&r.state)...) }

// Restore implements part.Stater.
func (r *Room) Restore(b []byte) (err error) {
	if r.state, err = decode[state](b); err != nil || len(r.Game) == 0 {
		return err
	}
	return r.restoreGame(r.Game)
}

// restoreGame reads the state twice. Another version may have written other bytes for it. A follower's next handler would then seem to have
// changed it, and be refused.
func (r *Room) restoreGame(b []byte) error {
	if err := r.RoomPart.Restore(b); err != nil {
		return err
	}
	return r.RoomPart.Restore(r.RoomPart.Snapshot(nil))
}

func (r *Room) isLead() bool { return !r.place.isBranch() && r.Origin == 0 }

// Call implements part.Room.
func (r *Room) Call(c *part.Context, m *part.Message) {
	var err error
	switch fromRoom := m.From.Player == ""; {
	case m.Event == takeEvent && fromRoom:
		err = r.calledByPeer(c, m)
	case m.Client && !r.place.isBranch() && strings.HasPrefix(m.Event, bridgePrefix):
		err = r.calledByBridge(c, m)
	case m.Once && !r.isLead():
		err = r.passUp(c, &letter{From: m.From, Event: m.Event, Payload: m.Payload, IsDurable: c.Outcome().Durable})
	case m.Once && m.Event == letterEvent && fromRoom:
		err = r.openLetter(c, m)
	case m.Once && m.Event == answerEvent && fromRoom:
		err = r.openAnswer(c, m)
	default:
		r.run(c, func() { r.RoomPart.Call(c, m) })
		if c.Outcome().Undone(m) {
			return
		}
	}

	if err != nil {
		refuse(c, err)
		return
	}
	r.flush(c)
}

// refusal is an error with a code. Other errors count as invalid.
type refusal struct {
	code protocol.Code
	text string
}

func (r refusal) Error() string { return r.text }

func refuse(c *part.Context, err error) {
	why, hasCode := err.(refusal) //nolint:errorlint // nothing wraps it
	if !hasCode {
		why = refusal{protocol.CodeInvalid, err.Error()}
	}
	c.Outcome().Answer, c.Outcome().Undo = part.Failed(why.code, -1, why.text), true
}

// look lets the game see the whole audience, and on a follower the lead's time.
func (r *Room) look(c *part.Context, handle func()) {
	roster := c.Roster
	now := c.At
	c.Roster, c.At = &Audience{Roster: roster, room: r, cluster: c.Cluster}, now.Add(-r.Lag)
	defer func() {
		c.Roster = roster
		c.At = now
	}()
	handle()
}

// run runs a handler of the game. The lead turns what it did into a cue. On a follower it may only concern the members there.
func (r *Room) run(c *part.Context, handle func()) {
	out := c.Outcome()
	hadChanged := out.Changed
	first := len(out.Effects)
	out.Changed = false
	r.look(c, handle)

	if r.isLead() {
		r.lead(c, first)
	} else {
		r.keepLocal(c, first)
	}
	out.Changed = out.Changed || hadChanged
}

// handle runs a handler of the game that has no caller.
func (r *Room) handle(c *part.Context, handle func()) {
	r.run(c, handle)
	r.flush(c)
}

// Timer implements part.Timed.
func (r *Room) Timer(c *part.Context, name string) {
	switch name {
	case beatTimer:
		r.beat(c)
	case finishTimer:
		eachCount(c, func(n *count) { r.finishIfWhole(c, n) })
	case touchTimer:
		c.Changed()
		r.beginCount(c, request{Round: r.OpenRound, IsPeek: true})
	case retryTimer:
	default:
		r.run(c, func() { r.RoomPart.Timer(c, name) })
	}
	r.flush(c)
}

// beat does what may wait for a second.
func (r *Room) beat(c *part.Context) {
	r.IsBeating = false
	c.Changed()
	r.reviewCounts(c)
	r.expireQuestions(c)

	switch {
	case r.members(c) == r.Told:
	case r.isLead():
		r.cue(c, cue{})
	case len(r.Reports.IDs) == 0: // otherwise the room above cannot be reached
		r.report(c, report{})
	}
	r.answerBridges(c, true)
}

// flush sends what the peers lack, and sets the beat if something waits for it. It ends each handler.
func (r *Room) flush(c *part.Context) {
	if r.place.isBranch() {
		r.send(c, r.place.Lead, &r.Above)
	} else if r.Cues.end() != 0 {
		for i := range r.place.Branches {
			r.send(c, r.place.topic(i), r.follower(r.place.topic(i)))
		}
	}

	r.answerBridges(c, false)
	waiting := c.Entries.Len(countsTable) + len(r.Questions) + len(r.Bridges)
	hasNews := r.members(c) != r.Told && (!r.place.isBranch() || r.Above.Taken != 0) // clients may name any topic: that must cost nothing
	if !r.IsBeating && (waiting > 0 || hasNews) {
		r.IsBeating = true
		c.After(beatTimer, beat)
		c.Changed()
	}
}

func (r *Room) follower(name string) *peer {
	if r.Followers[name] == nil {
		r.Followers[name] = &peer{}
	}
	return r.Followers[name]
}

// members returns the number of members in this room and below it.
func (r *Room) members(c *part.Context) int {
	n := c.Roster.Len()
	for _, p := range r.Followers {
		n += p.members(c.At)
	}
	return n
}

// members returns the follower's members. An island that has been silent for an hour has none: it may never come back.
func (p *peer) members(now time.Time) int {
	if p.Origin != 0 && now.Sub(p.Seen) > time.Hour {
		return 0
	}
	return p.Members
}

// Tick implements part.Ticker.
func (r *Room) Tick(c *part.Context) { r.handle(c, func() { r.RoomPart.Tick(c) }) }

// Hears implements part.Reader.
func (r *Room) Hears(event string, sent part.Payload) (ignored int, ok bool) {
	ignored, ok = r.RoomPart.Hears(event, sent)
	return ignored, ok || event == answerEvent
}

// Delivered implements part.Deliverer.
func (r *Room) Delivered(c *part.Context, d *part.Delivery) {
	if d.Event != answerEvent {
		r.handle(c, func() { r.RoomPart.Delivered(c, d) })
	} else if a, err := decode[answer](d.Payload); err == nil { // the question ends, also if the game's handler has failed
		delete(r.Questions, a.ID)
		c.Changed()
	}
}

// Down implements part.Downed.
func (r *Room) Down(c *part.Context, d part.Down) { r.handle(c, func() { r.RoomPart.Down(c, d) }) }

// Left implements part.Leaver.
func (r *Room) Left(c *part.Context, player string) {
	r.handle(c, func() { r.RoomPart.Left(c, player) })
}

// HasOnClose implements part.Expirer. Only the lead may pay out what the room owes.
func (r *Room) HasOnClose() bool { return r.isLead() && r.RoomPart.HasOnClose() }

// Expiring implements part.Expirer.
func (r *Room) Expiring(c *part.Context) {
	if r.isLead() {
		r.handle(c, func() { r.RoomPart.Expiring(c) })
	}
}

// Upgrade implements part.Upgrader. A follower converts its copy of the state, and leaves all else to the lead.
func (r *Room) Upgrade(c *part.Context) {
	if r.isLead() {
		r.handle(c, func() { r.RoomPart.Upgrade(c) })
		return
	}

	out := c.Outcome()
	first := len(out.Effects)
	r.look(c, func() { r.RoomPart.Upgrade(c) })
	out.Effects = out.Effects[:first]

	if out.Changed {
		r.Game = r.RoomPart.Snapshot(nil)
	}
}

// Retell implements part.Reteller.
func (r *Room) Retell(c *part.Context, round string) {
	r.look(c, func() { r.RoomPart.Retell(c, round) })
}

// View implements part.Viewer.
func (r *Room) View(c *part.Context, player string) (view part.Payload) {
	r.look(c, func() { view = r.RoomPart.View(c, player) })
	return view
}

// AppendSync implements part.Viewer.
func (r *Room) AppendSync(dst []byte, c *part.Context, player string) (b []byte, scope part.Scope) {
	r.look(c, func() { b, scope = r.RoomPart.AppendSync(dst, c, player) })
	return b, scope
}

// Replay implements part.Replayer.
func (r *Room) Replay(c *part.Context, offset uint64, event string, old part.Payload) (now part.Payload) {
	r.look(c, func() { now = r.RoomPart.Replay(c, offset, event, old) })
	return now
}
