package room

import "time"

// callID identifies a client's call. The ref alone does not, because refs count within a session.
type callID struct {
	name, session string
	ref           uint64
}

// nonMemberReplies caches the replies to calls of players who are not members. Examples: the call that ended a membership, and the calls of
// a show's host, who never joined. The zero value is empty.
//
// A call comes again if the player's or the room's owner dies before the answer was out. It comes while its client still waits, that is
// within a short time. So the number of cached replies depends on how many came in that time. In a quiet room the last minNonMemberReplies
// calls stay.
type nonMemberReplies struct {
	byID  map[callID]*cachedReply
	queue []timedReply // oldest first
}

type timedReply struct {
	*cachedReply
	cachedAt time.Time // when it was cached; after a restore: when this owner began
}

// nonMemberReplyTTL is how long a reply is cached at least, unless there are more than maxRepliesPerRoom. A client's call may be open for
// 10 s. It takes the player's owner some more seconds to find out that the room has another owner.
const nonMemberReplyTTL = 30 * time.Second

func (cr *cachedReply) callID() callID {
	return callID{name: cr.name, session: cr.session, ref: cr.ref}
}

// add caches a reply, and returns those that are evicted for it.
func (n *nonMemberReplies) add(cached *cachedReply, now time.Time) (evicted []*cachedReply) {
	if n.byID == nil {
		n.byID = map[callID]*cachedReply{}
	}
	n.byID[cached.callID()] = cached
	n.queue = append(n.queue, timedReply{cached, now})
	return n.evictOlderThan(now.Add(-nonMemberReplyTTL), minNonMemberReplies)
}

// evictOlderThan evicts the replies from before cutoff, and returns them. The last minKept replies stay.
func (n *nonMemberReplies) evictOlderThan(cutoff time.Time, minKept int) (evicted []*cachedReply) {
	for len(n.queue) > maxRepliesPerRoom || len(n.queue) > minKept && n.queue[0].cachedAt.Before(cutoff) {
		old := n.queue[0].cachedReply
		n.queue[0] = timedReply{}
		n.queue = n.queue[1:]
		if n.byID[old.callID()] == old { // otherwise it was removed before
			delete(n.byID, old.callID())
			evicted = append(evicted, old)
		}
	}
	return evicted
}

func (n *nonMemberReplies) remove(cached *cachedReply) { delete(n.byID, cached.callID()) }

// removeFunc removes replies. It builds the map anew, because a map never shrinks.
func (n *nonMemberReplies) removeFunc(shouldRemove func(cachedReply) bool) {
	n.queue = deleteAndShrink(n.queue, func(t timedReply) bool { return n.byID[t.callID()] != t.cachedReply || shouldRemove(*t.cachedReply) })
	n.byID = make(map[callID]*cachedReply, len(n.queue))
	for _, t := range n.queue {
		n.byID[t.callID()] = t.cachedReply
	}
}
