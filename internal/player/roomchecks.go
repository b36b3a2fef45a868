package player

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/knob"
	"gamed/internal/part"
	"gamed/internal/retry"
	"gamed/internal/sched"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/timing"
	"gamed/protocol"
)

// roomChecks asks rooms in the background whether they still exist, and deletes the player's game state (part) for each room that does not.
// Nothing is deleted for a room that does not reply. It also fetches the standing for a part that follows a room from outside.
// withNewPart, requestPass and enqueue accept a nil receiver.
type roomChecks struct {
	player *Entity
	queue  []string // topics
	open   int      // requests without a reply

	wanted, running checkPass
	lastPassAt      time.Time
	sweepAt         time.Time
	retry           retry.Timer // for parts whose closed room may still deliver a message, or whose standing is missing
	retryDelay      time.Duration
}

// checkPass is the reason for checking whether the rooms for which a player has game state still exist. A higher value includes the work of
// lower ones.
type checkPass uint8

const (
	noPass    checkPass = iota
	loginPass           // also when the player nears maxParts
	sweepPass           // if the player has no session, it also closes parts whose room has never existed
	limitPass           // the player has maxParts. It always closes parts whose room has never existed
)

const (
	minPassInterval = time.Second // clients can cause passes
	sweepInterval   = 24 * time.Hour
)

// maxOpenRoomChecks lets a login cause only a few calls at a time.
var maxOpenRoomChecks = knob.New("player: open room checks", 4, 1)

var retryBackoff = retry.Backoff{Min: 250 * time.Millisecond, Max: time.Hour}

// withNewPart is called before a player gets pt, its game state for another topic. It requests a check of the rooms if the number of such
// states nears maxParts, and returns the player's roomChecks.
func (c *roomChecks) withNewPart(p *Entity, pt *entity.Part) *roomChecks {
	if c == nil && pt.EndsWithRoom {
		c = &roomChecks{player: p}
	}
	if c == nil || len(p.parts) < maxParts/2 {
		return c
	}

	isUnused := func(pt *entity.Part) bool { return !p.isPartInUse(pt) && !p.session.isMemberOf(pt.Topic) }
	if used := len(slices.DeleteFunc(slices.Clone(p.parts), isUnused)); used >= maxParts {
		c.requestPass(limitPass)
	} else if used >= maxParts/2 { // early, so that no call is rejected
		c.requestPass(loginPass)
	}
	return c
}

func (c *roomChecks) requestPass(pass checkPass) {
	if c != nil {
		c.wanted = max(c.wanted, pass)
	}
}

func (c *roomChecks) enqueue(topic string) {
	if c != nil && !slices.Contains(c.queue, topic) {
		c.queue = append(c.queue, topic)
		c.retryDelay = 0
	}
}

// run is called at the end of each message.
func (c *roomChecks) run(w *shard.Worker) {
	if !c.sweepAt.After(w.Now()) {
		if !c.sweepAt.IsZero() {
			c.requestPass(sweepPass)
		}
		c.sweepAt = w.Now().Add(sweepInterval)
	}
	w.WakeAt(c.sweepAt)
	if c.retry.IsDue(w.Now()) {
		c.retry.Stop()
		c.requestPass(loginPass)
	}
	c.retry.Schedule(w)

	c.sendQueued(w)
	if c.open == 0 {
		c.running = noPass
		c.startWantedPass(w)
	}
}

func (c *roomChecks) startWantedPass(w *shard.Worker) {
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
	for _, pt := range c.player.parts {
		if c.player.mayHaveOutlivedRoom(pt) || c.player.mustFetchStanding(pt) {
			c.queue = append(c.queue, pt.Topic)
		}
	}
	c.sendQueued(w)
}

func (c *roomChecks) sendQueued(w *shard.Worker) {
	p := c.player
	for ; len(c.queue) > 0 && !maxOpenRoomChecks.IsReached(c.open); c.queue = c.queue[1:] {
		pt := p.findPart(c.queue[0])
		if pt == nil || p.session.isMemberOf(pt.Topic) {
			continue
		}

		q := &entity.Request{GiveUpAt: w.Now().Add(timing.CallWithoutOwner), IsRead: true}
		q.Envelope = envelope.NewCall(envelope.Call, p.Key, pt.Topic, part.Address{Topic: pt.Topic}, part.StandingEvent, nil)
		q.Flags = envelope.FlagClient | envelope.FlagHeavy // an overloaded room sheds it first
		q.Ref = stateRefBase
		if cached := p.deps.Standings.latest(pt.Topic); cached != nil {
			q.Offset = cached.Digest
		}
		c.open++
		p.Send(w, q)
	}
}

func isRoomCheck(q *entity.Request) bool { return q.Event == part.StandingEvent && q.Session == "" }

func (c *roomChecks) handleReply(w *shard.Worker, topic string, a part.Answer) {
	c.open--
	p := c.player
	pt := p.findPart(topic)
	if pt == nil || p.session.isMemberOf(topic) {
		return
	}

	var standing membership.Standing
	if a.Code == protocol.CodeOK && envelope.Unmarshal(a.Payload, &standing) == nil {
		c.applyStanding(w, pt, &standing)
	}
	if p.mustFetchStanding(pt) {
		c.retryLater(w.Now())
	}
}

// retryLater schedules another pass, with exponential backoff.
func (c *roomChecks) retryLater(now time.Time) {
	c.retryDelay = retryBackoff.Next(c.retryDelay)
	c.retry.SetIfEarlier(now.Add(c.retryDelay))
}

func (c *roomChecks) applyStanding(w *shard.Worker, pt *entity.Part, standing *membership.Standing) {
	p := c.player
	switch {
	case !p.mustFetchStanding(pt):
	case standing.Room == pt.Incarnation:
		p.adoptStanding(w, pt, p.standingOfReply(w, standing))
	case !pt.EndsWithRoom: // its room has closed, and it must not follow a new one that the player has never joined
		p.bindToRoom(w, pt, 0)
		return
	}

	pt.CheckedAt = w.Now().UnixNano()
	if p.awaitsLastMessage(pt, standing) {
		c.retryLater(w.Now())
		return
	}

	closesUnbound := c.running == limitPass || c.running == sweepPass && p.session == nil
	if standing.Room == 0 && closesUnbound && pt.EndsWithRoom {
		p.endPart(w, pt)
	}
	p.bindToRoom(w, pt, standing.Room)
}

// HasPartThatEnds reports whether a stored player has game state (a part) that must be deleted when its room closes.
func HasPartThatEnds(s state.Sections, games map[string]*part.Game) bool {
	for section := range sched.Range(s) {
		topic, isPart := strings.CutPrefix(section, state.PlayerPartPrefix)
		name, id, _ := protocol.SplitTopic(topic)
		if g := games[name]; isPart && g != nil && g.EndsWithRoom(id) {
			return true
		}
	}
	return false
}
