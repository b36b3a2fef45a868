package client

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"gamed/internal/wire"
	"gamed/internal/wire/delta"
)

// maxEndedRooms is how many rooms still get their last pushes after the membership has ended.
const maxEndedRooms = 16

// room is a topic that the player has joined, or is joining or leaving. The client's mutex guards it.
type room struct {
	topic       string
	ending      error  // why the server has ended the membership
	isWanted    bool   // the app's last request was join, not leave
	isMember    bool   // as confirmed by the server
	joinPayload []byte // the payload of the join that the server accepted, to be repeated in a new session

	mirror      delta.Mirror
	viewRequest *Pending      // the last call that requested the room's whole synchronized state
	viewReady   chan struct{} // closed when mirror has received the whole state, or ending is set
	viewParts   int           // counts the parts of views that extend the wait for viewReady
	viewStarts  int           // how often a view has begun since the last join
}

// recordJoinOrLeaveIntent records a join or leave when the app asks for it. So the app's newest request wins, whichever replies are still
// in flight.
func (c *Client) recordJoinOrLeaveIntent(call *Pending, hasPayload bool) {
	isJoin := call.event == "join"
	if !isJoin && call.event != "leave" {
		return
	}
	if isJoin && c.rooms[call.topic] == nil {
		c.endedRooms = slices.DeleteFunc(c.endedRooms, func(r *room) bool { return r.topic == call.topic })
		c.leftTopics = slices.DeleteFunc(c.leftTopics, func(topic string) bool { return topic == call.topic })
		c.rooms[call.topic] = &room{topic: call.topic, viewReady: make(chan struct{})}
	}

	call.room = c.rooms[call.topic]
	if call.room == nil {
		return
	}

	call.room.isWanted = isJoin
	call.room.viewStarts = 0
	switch {
	case !isJoin:
		call.room.joinPayload = nil
	case !hasPayload && call.room.joinPayload != nil:
		call.payload = call.room.joinPayload
	}
}

// applyJoinOrLeaveResult updates the room and its offset when a join or leave has ended.
func (c *Client) applyJoinOrLeaveResult(call *Pending, answer []byte, err error) {
	r := call.room
	if err == nil {
		r.isMember = call.event == "join"
	}

	if err == nil && r.isMember {
		if r.isWanted {
			r.joinPayload = call.payload
		}
		if offset, ok := parseJoinOffset(answer); ok {
			c.seen.recordJoinOffset(call.topic, offset, call.offsetAtSend)
		}
	}

	if r.isMember {
		c.settleGap(call, answer)
		return
	}

	delete(c.seen, call.topic)
	if !c.hasPendingJoinOrLeave(r) {
		delete(c.rooms, call.topic)
		c.leftTopics = append(c.leftTopics, call.topic)
		if len(c.leftTopics) > maxEndedRooms {
			c.leftTopics = slices.Delete(c.leftTopics, 0, 1)
		}
		if call.origin == byRejoin && c.ctx.Err() == nil {
			c.callbacks.enqueueOrDrop(bindCallback(c.opts.OnTopicLost, TopicLost{Topic: call.topic, Err: err}))
		}
	}
}

// handleGap reports a gap, unless it may lie between two memberships. Pushes can come after the reply to leave, and a resume replays pushes
// ahead of the reply to a retried join. While a join is pending, its reply decides.
func (c *Client) handleGap(gap Gap) {
	if slices.Contains(c.leftTopics, gap.Topic) {
		return
	}
	for _, call := range c.calls {
		if call.ref != 0 && call.event == "join" && call.topic == gap.Topic {
			call.gap = &gap
			return
		}
	}

	c.stats.Gaps++
	c.callbacks.enqueueOrDrop(bindCallback(c.opts.OnGap, gap))
}

// settleGap reports the part of a join's gap that the reply's state does not include.
func (c *Client) settleGap(join *Pending, answer []byte) {
	if join.gap == nil {
		return
	}

	gap := *join.gap
	if offset, ok := parseJoinOffset(answer); ok {
		gap.From = max(gap.From, offset+1)
	}
	if gap.From <= gap.To {
		c.handleGap(gap)
	}
}

// findRoom returns the room of a topic, also shortly after the membership has ended, or nil.
func (c *Client) findRoom(topic string) *room {
	if r := c.rooms[topic]; r != nil {
		return r
	}
	return c.findEndedRoom(topic)
}

func (c *Client) findEndedRoom(topic string) *room {
	for _, r := range c.endedRooms {
		if r.topic == topic {
			return r
		}
	}
	return nil
}

func (c *Client) handleEndedPush(payload Payload) {
	fields := payload.Fields()
	reason := fields.Text("reason")
	c.mu.Lock()
	defer c.mu.Unlock()

	if r := c.rooms[fields.Text("topic")]; r != nil && reason != "" {
		c.endMembership(r, reason)
	}
}

// endMembership removes a room whose membership the server has ended, and tells the app. If a join or leave is pending, the room stays, and
// the reply to that call decides whether it is removed.
func (c *Client) endMembership(r *room, reason string) {
	r.isMember = false
	delete(c.seen, r.topic)
	if c.hasPendingJoinOrLeave(r) {
		return
	}

	delete(c.rooms, r.topic)
	c.endedRooms = append(c.endedRooms, r)
	if len(c.endedRooms) > maxEndedRooms {
		c.endedRooms = slices.Delete(c.endedRooms, 0, 1)
	}

	r.ending = fmt.Errorf("%w: %s", ErrMembershipEnded, reason)
	if !r.mirror.HasView() {
		close(r.viewReady)
	}
	if r.isWanted {
		c.callbacks.enqueueOrDrop(bindCallback(c.opts.OnTopicLost, TopicLost{Topic: r.topic, Reason: reason, Err: r.ending}))
	}
}

// hasPendingJoinOrLeave reports whether a join or leave of the room is open.
func (c *Client) hasPendingJoinOrLeave(r *room) bool {
	return slices.ContainsFunc(c.calls, func(call *Pending) bool { return call.room == r })
}

func parseJoinOffset(answer []byte) (offset uint64, ok bool) {
	f := Payload(answer).Fields()
	n := f.Int("offset")
	return uint64(n), f.Err() == nil && n >= 0
}

// dropConnectionBoundCalls removes the calls that end with their connection: casts, those whose callers have given up, and the client's own
// joins. The next WELCOME says which joins are needed.
func (c *Client) dropConnectionBoundCalls() {
	for _, call := range slices.Clone(c.calls) {
		call.isSent = false
		if call.origin == byRejoin {
			call.room = nil
		}
		if call.isDone || call.origin == byRejoin {
			c.dequeueAndCompleteCall(call, nil, ErrNotConnected)
		}
	}
}

// endCallsOfLostSession fails the calls that were sent in a lost session, because it is unknown whether they were executed. Joins and
// leaves are different: a new session has left every room, and a join can be repeated as a new call.
func (c *Client) endCallsOfLostSession() {
	for _, call := range slices.Clone(c.calls) {
		switch {
		case call.room != nil && call.event == "leave":
			c.dequeueAndCompleteCall(call, wire.AppendMap(nil, 0), nil)
		case call.room != nil && call.room.isWanted:
			call.deadline.skipSuspension(time.Now())
			call.ref = 0
			call.unknownSends = 0
			call.refusal = nil
		case call.room != nil || call.ref != 0:
			c.dequeueAndCompleteCall(call, nil, ErrSessionLost)
		}
	}
}

// rejoinRooms reconciles the session of a new connection with the joins and leaves that the app has requested. missed and ended are the
// fields Missed and Ended of the WELCOME frame.
func (c *Client) rejoinRooms(isResumed bool, missed map[string]bool, ended []string) {
	for topic, r := range c.rooms {
		_, isMember := missed[topic]
		isMember = isMember || slices.Contains(ended, topic) // counts as joined until its push "ended" is replayed
		if r.isMember && !isMember && missed[""] {
			c.endMembership(r, "ended") // the push "ended" was lost: the server's history of the player's stream was too short
		}
		r.isMember = isMember
	}
	if !isResumed {
		c.endCallsOfLostSession()
	}

	for _, topic := range slices.Backward(slices.Sorted(maps.Keys(c.rooms))) {
		switch r := c.rooms[topic]; {
		case r.isMember || c.hasPendingJoinOrLeave(r):
		case !r.isWanted:
			delete(c.rooms, topic)
		default:
			call := &Pending{topic: topic, event: "join", payload: r.joinPayload, origin: byRejoin, room: r, done: make(chan struct{})}
			if call.payload == nil {
				call.payload = wire.AppendMap(nil, 0)
			}
			c.enqueueCall(c.ctx, call, 0) // before the calls that need it
		}
	}
}
