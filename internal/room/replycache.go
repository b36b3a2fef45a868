package room

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// cachedReply is the reply to a client's call that changed something. If the player's owner dies, the next owner may send the call again.
// The room then repeats the first answer instead of executing the call twice.
type cachedReply struct {
	name, session string
	ref           uint64
	seq           uint64 // counts the replies that the room has cached
	fingerprint   uint64 // identifies the call, see actor.Fingerprint
	answer        part.Answer
}

// How many replies are cached.
const (
	// of each member. evictRepliesToStaleRefs must come first, at 384 answers: only it knows which old ones the client still lacks
	maxRepliesPerMember = 512
	minNonMemberReplies = 64      // of all players who are not members; more if they came lately, see nonMemberReplies
	maxRepliesPerRoom   = 1 << 16 // of all members together, so that a busy room does not become too large for a copy
)

// replyQueueEntry is the position of a member's reply in the order of all cached replies. The reply may have been evicted, or the member
// have left.
type replyQueueEntry struct {
	name string
	seq  uint64
}

// enqueueReplyEvictingOldest queues a reply that was cached for a member. If the room has too many, it evicts the oldest one and returns
// it.
func (r *roster) enqueueReplyEvictingOldest(cached *cachedReply) (evicted cachedReply, hasEvicted bool) {
	r.replyQueue = append(r.replyQueue, replyQueueEntry{cached.name, cached.seq})
	// at least half of the entries are stale; without this cleanup a single member could occupy 1.5 MB
	if len(r.replyQueue) >= 2*maxRepliesPerMember*len(r.byName) {
		r.compactReplyQueue()
	}
	if len(r.replyQueue) <= maxRepliesPerRoom {
		return evicted, false
	}

	first := r.replyQueue[0]
	r.replyQueue = r.replyQueue[1:]
	m := r.byName[first.name]
	if m == nil || len(m.replies) == 0 || m.replies[0].seq != first.seq {
		return evicted, false
	}

	evicted = m.replies[0]
	m.replies = slices.Delete(m.replies, 0, 1)
	return evicted, true
}

// compactReplyQueue removes the entries of evicted replies.
func (r *roster) compactReplyQueue() {
	r.replyQueue = deleteAndShrink(r.replyQueue, func(t replyQueueEntry) bool {
		m := r.byName[t.name]
		if m == nil {
			return true
		}
		_, isKept := slices.BinarySearchFunc(m.replies, t.seq, func(cached cachedReply, seq uint64) int { return cmp.Compare(cached.seq, seq) })
		return !isKept
	})
}

// deleteAndShrink is slices.DeleteFunc that also frees the memory.
func deleteAndShrink[T any](list []T, shouldDelete func(T) bool) []T {
	return append([]T(nil), slices.DeleteFunc(list, shouldDelete)...)
}

// maxScannedReplies is the length from which evictRepliesToStaleRefs does not search a list of the whole room. One client cannot make a
// list so long.
const maxScannedReplies = 4096

// evictRepliesToStaleRefs deletes the answers that a member cannot ask for any more, because the player's entity answers stale_ref itself.
// Without this, a client in many rooms would leave maxRepliesPerMember answers in each.
func (r *Entity) evictRepliesToStaleRefs(stale *membership.Stale) {
	members := &r.members
	m := r.findMember(stale.Player, stale.Session)
	if m == nil {
		return
	}

	deleteIfStale := func(cached cachedReply) bool {
		isStale := cached.name == m.name &&
			(cached.session != m.session || cached.ref <= stale.UpTo && !slices.Contains(stale.Except, cached.ref))
		if isStale {
			r.local.Change.Delete(cached.sectionName())
		}
		return isStale
	}

	if stale.HasManyTopics {
		r.trimPushHistoryIfSoleMember(stale.Player, stale.Session)
	}

	m.replies = deleteAndShrink(m.replies, deleteIfStale)
	if len(members.replyQueue) < maxScannedReplies {
		members.compactReplyQueue()
	}
	if len(members.nonMemberReplies.queue) < maxScannedReplies {
		members.nonMemberReplies.removeFunc(deleteIfStale)
	}
}

// findCachedAnswer returns the first answer to a client's call that came again, or a conflict if its ref was used for another call. It
// returns false for a new call.
func (r *roster) findCachedAnswer(player string, call *envelope.Envelope) (a part.Answer, isRetry bool) {
	if !call.Flags.Has(envelope.FlagClient) || call.Ref == 0 {
		return part.Answer{}, false
	}

	if m := r.byName[player]; m != nil && m.session == call.Session {
		for i := range m.replies {
			if m.replies[i].ref == call.Ref {
				return m.replies[i].answerForRetry(call), true
			}
		}
	}

	if p := r.nonMemberReplies.byID[callID{name: player, session: call.Session, ref: call.Ref}]; p != nil {
		return p.answerForRetry(call), true
	}
	return part.Answer{}, false
}

// answerForRetry returns the answer to e, which has the same ref as this call.
func (cr *cachedReply) answerForRetry(e *envelope.Envelope) part.Answer {
	if cr.fingerprint != actor.Fingerprint(e.Topic, e.Event, e.Payload) {
		return part.Failed(protocol.CodeConflict, -1, "this ref was used for another call")
	}
	return cr.answer
}

// cacheReply caches the answer to a client's call.
func (r *Entity) cacheReply(now time.Time, player string, call *envelope.Envelope, a part.Answer) {
	a.Payload = a.Payload.Clone()
	r.lastReplySeq++
	cached := cachedReply{name: strings.Clone(player), session: call.Session, ref: call.Ref, seq: r.lastReplySeq,
		fingerprint: actor.Fingerprint(call.Topic, call.Event, call.Payload), answer: a}
	m := r.members.byName[player]
	switch {
	case m != nil && m.session == call.Session:
		if len(m.replies) >= maxRepliesPerMember {
			r.local.Change.Delete(m.replies[0].sectionName())
			m.replies = slices.Delete(m.replies, 0, 1)
		}
		m.replies = append(m.replies, cached)
		if old, ok := r.members.enqueueReplyEvictingOldest(&cached); ok {
			r.local.Change.Delete(old.sectionName())
		}
	case m == nil && call.Session != "": // the player's last call before leaving, or a call of a player who never joined
		cached.session = strings.Clone(cached.session)
		r.cacheNonMemberReply(now, cached)
	default:
		return
	}
	r.putReplySection(&r.local.Change, &cached)
}

// cacheNonMemberReply caches the reply to a player who is not a member.
func (r *Entity) cacheNonMemberReply(now time.Time, cached cachedReply) {
	r.deleteReplySections(r.members.nonMemberReplies.add(&cached, now))
}

func (r *Entity) deleteReplySections(replies []*cachedReply) {
	for _, cached := range replies {
		r.local.Change.Delete(cached.sectionName())
	}
}

// retainRepliesOfLeaver keeps the cached replies of a member who is removed while the session goes on. Example: a client sends join, say
// and leave at once, and a node dies with the three answers. All three calls come again.
func (r *Entity) retainRepliesOfLeaver(now time.Time, m *member) {
	for _, cached := range m.replies {
		r.cacheNonMemberReply(now, cached)
	}
	m.replies = nil
}

// cacheJoinReplyOfLeaver caches a reply to the join of a member who leaves. If it came again, the player would be a member again, and stay
// one: the leave behind it is not executed twice. The first answer is not cached, see executeCall, so this one has only the offset.
func (r *Entity) cacheJoinReplyOfLeaver(now time.Time, m *member) {
	if m.joinRef == 0 || r.members.nonMemberReplies.byID[callID{name: m.name, session: m.session, ref: m.joinRef}] != nil {
		return
	}
	r.lastReplySeq++
	cached := cachedReply{name: m.name, session: m.session, ref: m.joinRef, seq: r.lastReplySeq, fingerprint: m.joinFingerprint,
		answer: part.Answer{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap.WithOffset(m.joinOffset)}}
	r.cacheNonMemberReply(now, cached)
	r.putReplySection(&r.local.Change, &cached)
}

// codeDeferred marks a call that was executed and whose answer is deferred.
const codeDeferred protocol.Code = ""

// cacheDeferredAnswer caches the answer to a call that is marked codeDeferred. If the answer says that nothing was done, the entry is
// removed. It returns false if the call changed nothing.
func (r *Entity) cacheDeferredAnswer(to part.ReplyTo, a part.Answer) (isCached bool) {
	name, _ := envelope.PlayerOf(to.Key)
	id := callID{name: name, session: to.Session, ref: to.Ref}
	if cached := r.members.nonMemberReplies.byID[id]; cached != nil && cached.answer.Code == codeDeferred {
		isCached = r.updateCachedReply(cached, a)
		if !isCached {
			r.members.nonMemberReplies.remove(cached)
		}
	}

	if m := r.members.byName[name]; m != nil {
		i := slices.IndexFunc(m.replies, func(cached cachedReply) bool {
			return cached.ref == to.Ref && cached.session == to.Session && cached.answer.Code == codeDeferred
		})
		if i >= 0 && r.updateCachedReply(&m.replies[i], a) {
			isCached = true
		} else if i >= 0 {
			m.replies = slices.Delete(m.replies, i, i+1)
		}
	}
	return isCached
}

// updateCachedReply sets the answer of a cached reply. It returns false if the answer says that nothing was done. Then the caller has to
// remove the entry.
func (r *Entity) updateCachedReply(cached *cachedReply, a part.Answer) (isFinal bool) {
	if a.Code.Class() == protocol.ClassRetry {
		r.local.Change.Delete(cached.sectionName())
		return false
	}
	cached.answer = a
	cached.answer.Payload = a.Payload.Clone()
	r.putReplySection(&r.local.Change, cached)
	return true
}

// deleteMemberSections deletes a member and the member's cached replies from the copy.
func (r *Entity) deleteMemberSections(m *member) {
	r.local.Change.Delete(memberSection + m.name)
	for i := range m.replies {
		r.local.Change.Delete(m.replies[i].sectionName())
	}
}

// sectionName returns the name of a cached reply's section. Names of players and sessions contain no slash.
func (cr *cachedReply) sectionName() string {
	return replySection + cr.name + "/" + cr.session + "/" + strconv.FormatUint(cr.ref, 10)
}

func (cr *cachedReply) appendEncoded(b []byte) []byte {
	b = protocol.AppendUint(protocol.AppendUint(b, cr.seq), cr.fingerprint)
	b = protocol.AppendStr(b, string(cr.answer.Code))
	return protocol.AppendBin(b, envelope.AnswerPayload(cr.answer))
}

func parseCachedReply(name string, b []byte) (cached cachedReply, ok bool) {
	fields := strings.Split(name, "/")
	if len(fields) != 3 {
		return cached, false
	}

	c := protocol.NewCursor(b)
	ref, err := strconv.ParseUint(fields[2], 10, 64)
	seq, ok1 := c.Uint()
	fingerprint, ok4 := c.Uint()
	code, ok2 := c.Text()
	payload, ok3 := c.Text()
	a := envelope.AnswerOf(string(code), append([]byte{}, payload...))
	cached = cachedReply{name: fields[0], session: fields[1], ref: ref, seq: seq, fingerprint: fingerprint, answer: a}
	return cached, err == nil && ok1 && ok2 && ok3 && ok4
}
