package client

import (
	"maps"
	"slices"

	"gamed/game"
	"gamed/protocol"
	"gamed/protocol/delta"
)

// room is a topic that the player has joined, or is joining or leaving. The client's mutex guards it.
type room struct {
	isWanted bool   // the app's last word was join, not leave
	isMember bool   // as far as the server has answered
	join     []byte // the payload of the join that the server accepted, to be repeated in a new session

	mirror  delta.Mirror
	asking  *Pending      // the last call for the whole view
	hasView chan struct{} // closed when the mirror has a view
}

// noteWish notes a join or leave when the app asks for it. So the app's newest wish counts, whichever answers are still on their way.
func (c *Client) noteWish(k *Pending, hasPayload bool) {
	isJoin := k.event == "join"
	if !isJoin && k.event != "leave" {
		return
	}
	if isJoin && c.rooms[k.topic] == nil {
		c.rooms[k.topic] = &room{hasView: make(chan struct{})}
	}

	k.room = c.rooms[k.topic]
	if k.room == nil {
		return
	}

	k.room.isWanted = isJoin
	switch {
	case !isJoin:
		k.room.join = nil
	case !hasPayload && k.room.join != nil:
		k.payload = k.room.join
	}
}

// noteOutcome notes the end of a join or leave.
func (c *Client) noteOutcome(k *Pending, answer []byte, err error) {
	r := k.room
	if err == nil {
		r.isMember = k.event == "join"
	}

	if err == nil && r.isMember {
		if r.isWanted {
			r.join = k.payload
		}
		if offset, ok := offsetOf(answer); ok {
			c.seen.joined(k.topic, offset, k.before)
		}
	}

	if r.isMember {
		return
	}

	delete(c.seen, k.topic)
	if !c.isChanging(r) {
		delete(c.rooms, k.topic)
		if k.origin == byRejoin && c.ctx.Err() == nil {
			c.notes.tell(noteOf(c.opts.OnTopicLost, TopicLost{Topic: k.topic, Err: err}))
		}
	}
}

// isChanging reports whether a join or leave of the room is open.
func (c *Client) isChanging(r *room) bool {
	return slices.ContainsFunc(c.calls, func(k *Pending) bool { return k.room == r })
}

func offsetOf(answer []byte) (offset uint64, ok bool) {
	f := game.Payload(answer).Fields()
	n := f.Int("offset")
	return uint64(n), f.Err() == nil && n >= 0
}

// dropConnection removes the calls that end with their connection: casts, those whose callers have given up, and the client's own joins.
// The next WELCOME says which joins are needed.
func (c *Client) dropConnection() {
	for _, k := range slices.Clone(c.calls) {
		k.isSent = false
		if k.origin == byRejoin {
			k.room = nil
		}
		if k.isOver || k.origin == byRejoin {
			c.settle(k, nil, ErrNotConnected)
		}
	}
}

// dropSession ends the calls that were sent in a lost session, because nobody knows whether they were executed. Joins and leaves are
// different: a new session has left every room, and a join can be repeated as a new call.
func (c *Client) dropSession() {
	for _, k := range slices.Clone(c.calls) {
		switch {
		case k.room != nil && k.event == "leave":
			c.settle(k, protocol.AppendMap(nil, 0), nil)
		case k.room != nil && k.room.isWanted:
			k.ref = 0
			k.refusal = nil
		case k.room != nil || k.ref != 0:
			c.settle(k, nil, ErrSessionLost)
		}
	}
}

// restoreRooms makes the session of a new connection agree with the app's wishes. member has the topics that the session is in.
func (c *Client) restoreRooms(isResumed bool, member map[string]bool) {
	for topic, r := range c.rooms {
		_, r.isMember = member[topic]
	}
	if !isResumed {
		c.dropSession()
	}

	for _, topic := range slices.Backward(slices.Sorted(maps.Keys(c.rooms))) {
		switch r := c.rooms[topic]; {
		case r.isMember || c.isChanging(r):
		case !r.isWanted:
			delete(c.rooms, topic)
		default:
			k := &Pending{topic: topic, event: "join", payload: r.join, origin: byRejoin, room: r, done: make(chan struct{})}
			if k.payload == nil {
				k.payload = protocol.AppendMap(nil, 0)
			}
			c.begin(c.ctx, k, 0) // before the calls that need it
		}
	}
}
