package branch

import (
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/protocol"
)

// queueReportToParent appends a report to the log that this room's parent reads.
func (r *Room) queueReportToParent(c *part.Context, m report) {
	r.SentMembers = r.countSubtreeMembers(c)
	m.Members = r.SentMembers
	m.IsStopped = r.IsStopped
	displaced := (&subtreeClock{PlayClock: c.Clock, room: r}).Displaced()
	m.Returning = displaced.Returning
	m.GivenUp = displaced.GivenUp
	r.ReportLog.appendMessage(c, encode(&m))
	c.Changed()
}

func (r *Room) handleFollowerReport(c *part.Context, followerName string, m report) error {
	p := r.Followers[followerName]
	p.Members = max(m.Members, 0)
	p.noteClockState(c.At, &m)

	switch {
	case m.Sum != nil:
		r.mergeFollowerSum(c, followerName, m.Sum)
	case m.Answer != nil:
		r.queueIslandReplyForGame(c, m.Answer)
	case m.Message != nil && m.Message.Number != 0 && m.Message.Number <= p.LastDurable: // duplicate, resent after a power cut
	case m.Message != nil:
		p.LastDurable = max(p.LastDurable, m.Message.Number)
		return r.forwardToLead(c, m.Message)
	}
	return nil
}

// forwardToLead sends a Deliver message on to the lead. From now on its sender considers it delivered.
func (r *Room) forwardToLead(c *part.Context, m *forwardedMessage) error {
	if m.IsDurable { // only then does the number survive a power cut
		m.Number = max(r.LastDurable+1, c.At.UnixNano()) // so the numbers also rise after this room has expired
		r.LastDurable = m.Number
		c.Durable()
	}

	switch {
	case r.isLeadOfRoomTree(): // in a separate message, so that a rejection or a panic makes a dead letter and does not stop the log
		c.Deliver(c.Me, forwardEvent, encode(m))
	case len(m.Payload) > part.MaxDelivery/2:
		return codedError{protocol.CodeInvalid, "a message to a room with branches may have 32 KiB"}
	case maxChunks.IsReached(len(r.ReportLog.IDs)):
		return codedError{protocol.CodeBusy, "too many messages wait for the lead"}
	default:
		r.queueReportToParent(c, report{Message: m})
	}
	return nil
}

// passForwardedMessageToGame gives the game a Deliver message that was sent to a follower, and forwarded to this one.
func (r *Room) passForwardedMessageToGame(c *part.Context, m *part.Message) error {
	forwarded, err := decode[forwardedMessage](m.Payload)
	if err == nil {
		c.Message = &part.Message{Event: forwarded.Event, Payload: forwarded.Payload, From: forwarded.From, IsDeliver: true}
		r.runGameHandler(c, func() { r.inner.OnCall(c, c.Message) })
	}
	return err
}

// pendingIslandCall is an islandCall whose reply the game has not got yet.
type pendingIslandCall struct {
	Tag    []byte
	Until  time.Time
	Answer *islandReply `msgpack:",omitempty"` // it is on its way to the game
}

// queueIslandReplyForGame keeps the first reply to an islandCall. The game gets the reply in a separate message that the room sends to
// itself, as with a forwardedMessage.
func (r *Room) queueIslandReplyForGame(c *part.Context, a *islandReply) {
	if call, isOpen := r.PendingCalls[a.ID]; isOpen && call.Answer == nil {
		r.PendingCalls[a.ID] = pendingIslandCall{Tag: call.Tag, Until: call.Until, Answer: a}
		c.Deliver(c.Me, answerEvent, encode(&islandReply{ID: a.ID})) // a whole reply may be too long for Deliver
	}
}

func (r *Room) passIslandReplyToGame(c *part.Context, m *part.Message) error {
	a, err := decode[islandReply](m.Payload)
	if call := r.PendingCalls[a.ID]; call.Answer != nil {
		c.Message = nil // the handler of a reply has no Message
		r.runGameHandler(c, func() { r.inner.OnReply(c, string(call.Tag), call.Answer.Code, call.Answer.Payload) })
		c.Message = m
		c.Outcome().IsUnknown = false
	}
	return err
}

func (r *Room) expireIslandCalls(c *part.Context) {
	for _, id := range slices.Sorted(maps.Keys(r.PendingCalls)) {
		if r.PendingCalls[id].Until.Before(c.At) {
			r.queueIslandReplyForGame(c, &islandReply{
				ID:      id,
				Code:    protocol.CodeUnavailable,
				Payload: part.NewMap().Text("message", "the island does not answer").Payload(),
			})
		}
	}
}

// Audience is the roster that the game sees in a room with branches. Len counts the members of all branches. The other methods know only
// the members of this one, and fail the handler if it asks about others.
type Audience struct {
	part.Roster
	scope
	cluster part.Cluster
}

// Len implements part.Roster.
func (a *Audience) Len() int { return max(a.room.TotalMembers, a.Roster.Len()) }

// Lag returns how far the time that the game sees in this room is behind the cluster's clock.
func (a *Audience) Lag() time.Duration { return a.room.Lag }

// ClockOffset returns an upper bound for this cluster's clock minus the hub's.
func (a *Audience) ClockOffset() time.Duration { return a.room.ClockOffset }

// Islands returns this cluster. In the lead, the other clusters that take part follow it.
func (a *Audience) Islands(now time.Time) []part.Island {
	own := part.Island{Seen: now, IsCounted: true}
	own.Name, _ = a.cluster.Island()
	for _, p := range sched.Range(a.room.Followers) {
		if p.Origin == 0 {
			own.Players += p.Members
			own.Delay = max(own.Delay, p.Delay)
		}
	}
	return append([]part.Island{own}, a.room.listIslands()...)
}

// SetIslandCounted decides whether sums wait for an island and include it. It returns false if there is no such island.
func (a *Audience) SetIslandCounted(name string, isCounted bool) bool {
	if own, _ := a.cluster.Island(); name == own {
		return a.room.setOwnBranchesCounted(isCounted)
	}

	p := a.room.Followers[name]
	if p == nil || p.Origin == 0 {
		return false
	}
	p.IsGivenUp = !isCounted
	return true
}

// setOwnBranchesCounted stops waiting for this cluster's branches whose sums are overdue or, with isCounted, includes all its branches
// again. It returns false if there is none to exclude.
func (r *Room) setOwnBranchesCounted(isCounted bool) (ok bool) {
	overdue := strings.Split(r.WaitsFor, ", ")
	for name, p := range sched.Range(r.Followers) {
		if p.Origin == 0 && (isCounted || slices.Contains(overdue, name)) {
			p.IsGivenUp = !isCounted
			ok = true
		}
	}
	return ok || isCounted
}

func (r *Room) listIslands() (list []part.Island) {
	for _, name := range slices.Sorted(maps.Keys(r.Followers)) {
		if p := r.Followers[name]; p.Origin != 0 {
			list = append(list, describeIsland(name, p))
		}
	}
	return list
}

func describeIsland(name string, p *peer) part.Island {
	return part.Island{Name: name, Players: p.Members, Delay: p.Delay, Seen: p.Seen, IsCounted: p.isCounted()}
}

// Status implements part.Room.
func (r *Room) Status() part.Status {
	if r.location.isBranch() {
		return part.Status{}
	}

	status := part.Status{WaitingSince: r.WaitingSince, WaitsFor: r.WaitsFor}
	if r.isLeadOfRoomTree() && r.WaitingSince.IsZero() {
		status = r.inner.Status()
	}
	status.Members = r.TotalMembers
	status.Islands = r.listIslands()
	return status
}
