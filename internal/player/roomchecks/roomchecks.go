// Package roomchecks asks rooms in the background whether they still exist, and deletes the player part for each room that does not.
// Nothing is deleted for a room that does not reply. It also fetches the standing for a part that follows a room from outside.
package roomchecks

import (
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/standings"
	"gamed/internal/shard"
	"gamed/protocol"
)

// Player is the player whose rooms are checked.
type Player interface {
	standings.Player

	HasSession() bool
	// IsPartInUse reports whether pt has state or a timer.
	IsPartInUse(pt *entity.Part) bool
	// MayHaveOutlivedRoom reports whether pt must close with its room, but would not be told.
	MayHaveOutlivedRoom(pt *entity.Part) bool
	// AwaitsLastMessage reports whether pt's room has closed, but may still deliver a message to it.
	AwaitsLastMessage(pt *entity.Part, reply *membership.Standing) bool
	// BindToRoom binds pt to an incarnation; 0: the room is closed. It first closes a part that ends with an earlier one.
	BindToRoom(w *shard.Worker, pt *entity.Part, room part.Incarnation)
	// EndPart closes a part whose room is gone.
	EndPart(w *shard.Worker, pt *entity.Part)

	// CachedStanding returns the node's latest standing of a topic, or nil.
	CachedStanding(topic string) *entity.Standing
	// StandingOfReply returns nil if the reply omits the payload, and the node no longer has it.
	StandingOfReply(w *shard.Worker, reply *membership.Standing) *entity.Standing
}

// Checker checks the rooms of one player. CheckLimit, RequestPass and Enqueue do nothing on a nil Checker.
type Checker struct {
	player Player
	queue  []string // topics
	open   int32    // requests without a reply

	wanted, running Pass
	lastPassAt      time.Time
	sweepAt         time.Time
	retry           retry.Timer // for parts whose closed room may still deliver a message, or whose standing is missing
	retryDelay      time.Duration
}

// Pass is the reason for checking whether the rooms for which a player has a part still exist. A higher value includes the work of lower
// ones.
type Pass uint8

// The passes.
const (
	noPass    Pass = iota
	LoginPass      // also when the player nears its limit of parts
	SweepPass      // if the player has no session, it also closes parts whose room has never existed
	limitPass      // the player is at that limit. It always closes parts whose room has never existed
)

const (
	minPassInterval = time.Second // clients can cause passes
	sweepInterval   = 24 * time.Hour
)

// maxOpenRoomChecks lets a login cause only a few calls at a time.
var maxOpenRoomChecks = knob.New("player: open room checks", 4, 1)

var retryBackoff = retry.Backoff{Min: 250 * time.Millisecond, Max: time.Hour}

// New returns a checker with nothing to do.
func New(p Player) *Checker { return &Checker{player: p} }

// CheckLimit requests a pass if the player nears maxParts. Call it before the player gets another part.
func (c *Checker) CheckLimit(maxParts int) {
	if c == nil || len(c.player.Parts()) < maxParts/2 {
		return
	}

	isUnused := func(pt *entity.Part) bool { return !c.player.IsPartInUse(pt) && !c.player.IsMember(pt.Topic) }
	if used := len(slices.DeleteFunc(slices.Clone(c.player.Parts()), isUnused)); used >= maxParts {
		c.RequestPass(limitPass)
	} else if used >= maxParts/2 { // early, so that no call is rejected
		c.RequestPass(LoginPass)
	}
}

// fetchJitter spreads the requests of a room's followers. The first one loads the room, which then sends its standing to all the others.
const fetchJitter = time.Second

// FetchStandings schedules a pass for the parts whose standing is missing.
func (c *Checker) FetchStandings(now time.Time) {
	c.retryLater(now.Add(time.Duration(sched.Rand().Int64N(int64(fetchJitter)))))
}

// RequestPass schedules a check of all rooms. At most one pass starts per second.
func (c *Checker) RequestPass(pass Pass) {
	if c != nil {
		c.wanted = max(c.wanted, pass)
	}
}

// Enqueue schedules a check of one room.
func (c *Checker) Enqueue(topic string) {
	if c != nil && !slices.Contains(c.queue, topic) {
		c.queue = append(c.queue, topic)
		c.retryDelay = 0
	}
}

// AfterMessage sends the checks that are due. Call it at the end of each message.
func (c *Checker) AfterMessage(w *shard.Worker) {
	if !c.sweepAt.After(w.Now()) {
		if !c.sweepAt.IsZero() {
			c.RequestPass(SweepPass)
		}
		c.sweepAt = w.Now().Add(sweepInterval)
	}
	w.WakeAt(c.sweepAt)
	if c.retry.IsDue(w.Now()) {
		c.retry.Stop()
		c.RequestPass(LoginPass)
	}
	c.retry.Schedule(w)

	c.sendQueued(w)
	if c.open == 0 {
		c.running = noPass
		c.startWantedPass(w)
	}
}

func (c *Checker) startWantedPass(w *shard.Worker) {
	if c.wanted == noPass {
		return
	}
	if earliest := c.lastPassAt.Add(minPassInterval); earliest.After(w.Now()) {
		w.WakeAt(earliest)
		return
	}

	c.running = c.wanted
	c.wanted = noPass
	c.lastPassAt = w.Now()
	c.queue = nil
	for _, pt := range c.player.Parts() {
		if c.player.MayHaveOutlivedRoom(pt) || standings.MustFetch(c.player, pt) {
			c.queue = append(c.queue, pt.Topic)
		}
	}
	c.sendQueued(w)
}

func (c *Checker) sendQueued(w *shard.Worker) {
	p := c.player
	for ; len(c.queue) > 0 && !maxOpenRoomChecks.IsReached(int(c.open)); c.queue = c.queue[1:] {
		pt := p.FindPart(c.queue[0])
		if pt == nil || p.IsMember(pt.Topic) {
			continue
		}

		q := &entity.Request{GiveUpAt: w.Now().Add(timing.CallWithoutOwner), IsRead: true}
		q.Envelope = envelope.NewCall(envelope.Call, p.Runtime().Key, pt.Topic, part.Address{Topic: pt.Topic}, part.StandingEvent, nil)
		q.Flags = envelope.FlagClient | envelope.FlagHeavy // an overloaded room sheds it first
		q.Ref = membership.StateRefBase
		if cached := p.CachedStanding(pt.Topic); cached != nil {
			q.Offset = cached.Digest
		}
		c.open++
		p.Runtime().Send(w, q)
	}
}

// IsCheck reports whether a Checker has sent q.
func IsCheck(q *entity.Request) bool { return q.Event == part.StandingEvent && q.Session == "" }

// HandleReply handles the outcome of a request for which [IsCheck] is true.
func (c *Checker) HandleReply(w *shard.Worker, topic string, a part.Reply) {
	c.open--
	p := c.player
	pt := p.FindPart(topic)
	if pt == nil || p.IsMember(topic) {
		return
	}

	var standing membership.Standing
	if a.Code == protocol.CodeOK && envelope.Unmarshal(a.Payload, &standing) == nil {
		c.applyStanding(w, pt, &standing)
	}
	if standings.MustFetch(p, pt) {
		c.retryLater(w.Now())
	}
}

// retryLater schedules another pass, with exponential backoff.
func (c *Checker) retryLater(now time.Time) {
	c.retryDelay = retryBackoff.Next(c.retryDelay)
	c.retry.SetIfEarlier(now.Add(c.retryDelay))
}

func (c *Checker) applyStanding(w *shard.Worker, pt *entity.Part, standing *membership.Standing) {
	p := c.player
	switch {
	case !standings.MustFetch(p, pt):
	case standing.Room == pt.Incarnation:
		standings.Adopt(w, p.Runtime(), pt, p.StandingOfReply(w, standing))
	case !pt.EndsWithRoom: // its room has closed, and it must not follow a new one that the player has never joined
		p.BindToRoom(w, pt, 0)
		return
	}

	pt.CheckedAt = w.Now().UnixNano()
	if p.AwaitsLastMessage(pt, standing) {
		c.retryLater(w.Now())
		return
	}

	closesUnbound := c.running == limitPass || c.running == SweepPass && !p.HasSession()
	if standing.Room == 0 && closesUnbound && pt.EndsWithRoom {
		p.EndPart(w, pt)
	}
	p.BindToRoom(w, pt, standing.Room)
}
