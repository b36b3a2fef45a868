package relay

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// relayWorker is one goroutine with its topics.
type relayWorker struct {
	relays          *Relays
	topics          map[string]*topicRelay
	conns           map[uint64][]subscription    // by connection. A map for each would take 300 bytes
	detachedOffsets map[uint64]map[string]uint64 // by connection and topic: the offset that the connection had when it was detached
	holds           map[*subscriber]bool         // members whose stream is held back, see heldPushes
	earlyReleases   map[uint64]map[string]uint64 // by connection and topic: the offset in a reply that passed before the Attach came
	behind          map[*topicRelay]bool         // topics that are missing pushes
	absent          map[absentMember]bool
	closed          closedSockets
	endedByTopic    map[string]*endedSockets // of the topics whose rooms probe this node
	endedSweptAt    time.Time
	batch           pushBatch

	namedMark     [1]envelope.Mark // for pushToNamedMembers, so that it allocates nothing
	attachRequest resend.Timer     // for all absent members
}

// topicRelay holds one topic's members on this node.
type topicRelay struct {
	topic           string
	deliveredOffset uint64          // the offset up to which the relay has all pushes
	announcedOffset uint64          // the largest offset that the room has mentioned
	term            uint64          // the term of the room's newest owner. Messages of an older owner are ignored
	received        stream.Ranges   // the numbers of the targeted pushes, see stream.Receipt
	unrepaired      map[string]bool // the members whose last repair has failed
	paced           pacedMembers
	isCorked        atomic.Bool // sockets may hold a batch. That limits a topic to one copy and one timer
	resendRequest   resend.Timer
	members         map[string]*subscriber // by player
	// The same members, roughly in order of arrival. That matches their sockets' layout in memory, so writing in this order is faster.
	order []*subscriber
}

func (rl *topicRelay) String() string { return rl.topic }

func (rl *topicRelay) conns(yield func(uint64) bool) {
	for _, sub := range rl.order {
		if !yield(sub.conn) {
			return
		}
	}
}

type subscriber struct {
	name            string
	index           int // in topicRelay.order
	conn            uint64
	sink            Sink
	batchStart      int         // so many pushes of the open batch came before the member was attached
	hasUpTo         uint64      // the client has the pushes up to this offset
	held            *heldPushes // nil: the stream is not held back
	isExcepted      bool        // a push of the open batch is not for this member
	startsWithState bool        // the stream begins with the topic's state, not with the reply to join or a replay
}

func (r *relayWorker) run(box *actor.Mailbox[relayItem]) {
	var batch []relayItem
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()

	var ok bool
	for {
		if batch, ok = box.Take(batch, timer.C); !ok {
			return
		}
		batch = r.awaitEndOfBurst(box, batch)
		for i := range batch {
			r.handleItem(&batch[i])
			sched.Work()
		}
		r.flushBatch()
		for rl := range sched.Range(r.behind) { // keep retrying, because a request or its reply may be lost
			r.requestResendFromRoom(rl)
		}

		r.requestAttachOfMissingMembers()
		r.releaseOverdueHeldPushes()
		timer.Reset(time.Hour)
		if len(r.behind)+len(r.absent)+len(r.holds) > 0 {
			timer.Reset(checkInterval)
		}
	}
}

// A push to a large room waits for the pushes that follow it, such as further chat lines of the same burst. A push that comes a moment too
// late costs another write to every socket, and writing to so many takes 50 ms or more.
const (
	coalesceDelay    = 10 * time.Millisecond // a burst is over after this time without a push
	maxCoalesceWaits = 4                     // so a push waits for less time than a second write would take
)

// largeRoomMembers is the number of members on this node from which a room is large.
var largeRoomMembers = knob.New("relay: members before pushes are coalesced", 4096, 2)

// awaitEndOfBurst appends further items to batch, for as long as pushes to large rooms keep coming. Corked pushes do not wait here,
// because they must reach the sockets before the players' own pushes do.
func (r *relayWorker) awaitEndOfBurst(box *actor.Mailbox[relayItem], batch []relayItem) []relayItem {
	newest := batch
	for waits := 0; waits < maxCoalesceWaits && r.hasLargeBroadcast(newest); waits++ {
		sched.Sleep(coalesceDelay)
		newest = box.Remove(func(*relayItem) bool { return true })
		batch = append(batch, newest...)
	}
	return batch
}

func (r *relayWorker) hasLargeBroadcast(items []relayItem) bool {
	for i := range items {
		e := &items[i].env
		if e.Kind != envelope.Push || e.Receivers() != "" {
			continue
		}
		if rl := r.topics[e.Topic]; rl != nil && largeRoomMembers.IsReached(len(rl.members)) && !areAllCorked(e) {
			return true
		}
	}
	return false
}

func (r *relayWorker) handleItem(it *relayItem) {
	if !r.keepsBatchOpen(it) {
		r.flushBatch()
	}

	switch {
	case it.closedConn != 0:
		for _, s := range r.conns[it.closedConn] {
			r.removeMemberAndEmptyTopic(r.topics[s.topic], s.name, it.closedConn)
			r.noteEndedSocket(s.topic, s.name, it.closedConn, it.wasSentAway)
			r.closed.add(s.topic, s.name, it.closedConn)
		}
		delete(r.conns, it.closedConn)
		delete(r.detachedOffsets, it.closedConn)
		delete(r.earlyReleases, it.closedConn)
	case it.probe != nil:
		r.answerClockProbe(it.probe)
	case it.releasedConn != 0:
		r.releaseHoldOrRememberOffset(it.releasedConn, it.env.Topic, it.env.Offset)
	case it.afterState != nil:
		r.insertState(&it.env, it.isFirstState)
		it.afterState()
	case it.task != nil:
		it.task(r)
	case r.checkAndUpdateTerm(&it.env):
	case it.env.Kind == envelope.RollCall:
		envelope.Open(&it.env, func(page *stream.RollCall) {
			r.reconcileMembers(stream.SourceOf(&it.env), page)
		})
	case it.env.Kind == envelope.Attach:
		r.attachMember(&it.env)
	case it.env.Kind == envelope.Repair:
		if rl := r.topics[it.env.Topic]; rl != nil {
			r.beginRepair(rl, &it.env)
		}
	case it.env.Kind == envelope.AskReceipt:
		r.sendReceipt(&it.env)
	case it.env.Kind == envelope.Detach:
		r.detachMember(it.env.Topic, it.env.Member(), it.env.Conn)
	case it.env.Kind == envelope.Position:
		r.relays.allowGapNotice(it.env.Topic)
		if rl := r.topics[it.env.Topic]; rl != nil {
			r.handlePosition(rl, it.env.Offset)
		}
	case it.env.Kind == envelope.Skip:
		if rl := r.topics[it.env.Topic]; rl != nil {
			r.skipGapAndDisconnectMembers(rl, it.env.Offset)
		}
	case it.env.Kind == envelope.Push:
		if rl := r.topics[it.env.Topic]; rl != nil {
			for push := range it.env.Pushes {
				r.deliverPush(rl, push)
			}
		}
	}
}

// keepsBatchOpen reports whether an item can be handled before the collected pushes are written. When a crowd enters a room, joins and
// pushes alternate, and a write for each push would cost the square of the crowd.
func (r *relayWorker) keepsBatchOpen(it *relayItem) bool {
	isJoin := it.env.Kind == envelope.Attach || it.env.Kind == envelope.RollCall || it.releasedConn != 0 || it.afterState != nil
	return r.batch.relay != nil && r.batch.relay.topic == it.env.Topic && (isJoin || it.env.Kind == envelope.Push)
}

// checkAndUpdateTerm records the term of a message, and reports whether it comes from a stale owner of the room. The old owner may be
// paused and not know it. Its messages can be ignored: the new owner has announced the stream's position and the members.
func (r *relayWorker) checkAndUpdateTerm(e *envelope.Envelope) (isStale bool) {
	rl := r.topics[e.Topic]
	if rl == nil {
		return false
	}

	if e.Term < rl.term {
		if e.Kind == envelope.Position {
			r.relays.allowGapNotice(rl.topic)
		}
		return true
	}

	r.dropTopicIfStale(rl, e.FromTerm)
	rl.term = e.Term
	return false
}

// dropTopicIfStale closes the sockets of a topic whose room has started from the store since the relay last heard of it. A room that the
// store has lost altogether does not jump, but numbers its pushes from 1 again.
func (r *relayWorker) dropTopicIfStale(rl *topicRelay, historyTerm uint64) {
	if rl.term < historyTerm {
		r.dropTopic(rl, rl.topic+" has started from the store: resume the session")
	}
}

// handlePosition compares a room's position with the relay's. A node that is cut off goes on from its copy without a jump. That copy lacks
// pushes that the relay has delivered if the majority had already given it up, and the room would use their offsets again.
func (r *relayWorker) handlePosition(rl *topicRelay, offset uint64) {
	if offset < rl.deliveredOffset && r.relays.router.IsCutOff() {
		r.dropTopic(rl, rl.topic+" goes on from an older copy: resume the session")
		return
	}
	r.requestMissingUpTo(rl, offset)
}

// dropTopic makes all members of a topic resume, and forgets its stream.
func (r *relayWorker) dropTopic(rl *topicRelay, reason string) {
	r.flushBatch()
	for _, sub := range slices.Clone(rl.order) {
		r.sendAway(rl, sub, reason)
		r.removeSubscription(sub.conn, rl.topic)
		r.removeMemberAndEmptyTopic(rl, sub.name, sub.conn)
	}
}

// sendAway makes a member's client resume. A play clock waits for it.
func (r *relayWorker) sendAway(rl *topicRelay, sub *subscriber, reason string) {
	r.noteEndedSocket(rl.topic, sub.name, sub.conn, true)
	sub.sink.Goaway(protocol.CodeUnavailable, reason, 0)
}

func (r *relayWorker) attachMember(e *envelope.Envelope) {
	delete(r.absent, absentMember{topic: e.Topic, name: e.Member(), conn: e.Conn})
	sink := r.relays.lookup(e.Conn)
	if sink == nil {
		r.closed.add(strings.Clone(e.Topic), strings.Clone(e.Member()), e.Conn)
		return
	}

	rl := r.topics[e.Topic]
	if rl == nil {
		rl = &topicRelay{topic: strings.Clone(e.Topic), deliveredOffset: e.Offset, announcedOffset: e.Offset, term: e.Term,
			members: map[string]*subscriber{}}
		r.topics[rl.topic] = rl
	}

	if rl.members[e.Member()] != nil || e.Offset < rl.deliveredOffset {
		r.flushBatch()
	}
	if e.Offset < rl.deliveredOffset {
		rl.disconnectAllAfterStreamReset()
		rl.deliveredOffset = e.Offset
		rl.announcedOffset = e.Offset
	}

	startsWithState := e.Flags.Has(envelope.FlagMissed)
	if sub := rl.members[e.Member()]; sub != nil && sub.conn == e.Conn && sub.startsWithState && startsWithState {
		return // the room has answered two requests for an absent member, and the state comes only once
	}

	name := strings.Clone(e.Member())
	// If the client got the topic's state before this Attach came, that state already reflects some pushes. Those are not replayed.
	replay := framesAfter(e.Payload, max(r.offsetAlreadySent(rl, name, e), r.earlyReleases[e.Conn][e.Topic]))
	old := rl.members[name]
	if old != nil {
		r.removeSubscription(old.conn, rl.topic)
		r.removeSubscriber(rl, old)
	}

	sub := &subscriber{name: name, index: len(rl.order), conn: e.Conn, sink: sink, hasUpTo: e.Offset, startsWithState: startsWithState,
		batchStart: len(r.batch.pushes)}
	rl.members[name] = sub
	rl.order = append(rl.order, sub)
	r.holdPushesUntilJoinReply(sub, e)
	if old != nil && old.conn == e.Conn && old.held != nil {
		r.inheritHold(sub, old.held)
	}
	r.conns[e.Conn] = append(r.conns[e.Conn], subscription{rl.topic, name})

	if len(replay) > 0 {
		sub.sendOrHold(replay, nil)
	}
	r.requestMissingUpTo(rl, e.Offset)
}

// disconnectAllAfterStreamReset closes the connections that know the previous stream. The room's owner and all copies were lost, so the
// room's stream restarted.
func (rl *topicRelay) disconnectAllAfterStreamReset() {
	for _, sub := range sched.Range(rl.members) {
		sub.sink.Goaway(protocol.CodeUnavailable, rl.topic+" was restarted: resume the session", 0)
	}
}

// offsetAlreadySent returns the offset up to which a connection has the stream already when it is attached again. After a failover, the new
// owner may replay pushes that the old owner had replayed.
func (r *relayWorker) offsetAlreadySent(rl *topicRelay, member string, attach *envelope.Envelope) uint64 {
	offset := r.detachedOffsets[attach.Conn][rl.topic]
	if sub := rl.members[member]; sub != nil && sub.conn == attach.Conn {
		offset = max(offset, sub.hasUpTo, rl.deliveredOffset)
	}
	if offset > attach.Offset { // the offset belongs to the stream that was there before this one
		return 0
	}
	return offset
}

// framesAfter drops the frames of one stream up to an offset, and returns the rest. Pushes without an offset are kept if they follow the
// last dropped push. The room may have sent them after its reply to join.
func framesAfter(frames []byte, offset uint64) []byte {
	for frame, rest := envelope.CutFrame(frames); offset > 0 && frame != nil; frame, rest = envelope.CutFrame(rest) {
		f, ok := wire.ParsePush(frame[wire.LengthSize:])
		if !ok || f.Offset > offset {
			break
		}
		if f.Offset > 0 {
			frames = rest
		}
	}
	return frames
}

// maxRememberedTopics is the number of detached topics, for each connection, whose offset is remembered.
const maxRememberedTopics = 256

func (r *relayWorker) detachMember(topic, member string, conn uint64) {
	r.flushBatch()
	delete(r.absent, absentMember{topic: topic, name: member, conn: conn})
	r.closed.remove(topic, member, conn)
	rl := r.topics[topic]
	if rl == nil {
		return
	}

	if sub := rl.members[member]; sub != nil && sub.conn == conn {
		offsets := r.detachedOffsets[conn]
		if offsets == nil {
			offsets = map[string]uint64{}
			r.detachedOffsets[conn] = offsets
		}

		for old := range sched.Range(offsets) {
			if len(offsets) < maxRememberedTopics {
				break
			}
			delete(offsets, old)
		}

		if sub.held == nil { // otherwise the socket has not even got the replay
			offsets[rl.topic] = max(sub.hasUpTo, rl.deliveredOffset)
		}

		r.removeSubscription(conn, topic)
		r.removeMemberAndEmptyTopic(rl, member, conn)
	}
}

// subscription says under which name a connection gets the stream of a topic.
type subscription struct{ topic, name string }

func (r *relayWorker) removeSubscription(conn uint64, topic string) {
	r.conns[conn] = slices.DeleteFunc(r.conns[conn], func(s subscription) bool { return s.topic == topic })
}

func (r *relayWorker) removeMemberAndEmptyTopic(rl *topicRelay, member string, conn uint64) {
	if sub := rl.members[member]; sub != nil && sub.conn == conn {
		r.removeSubscriber(rl, sub)
	}
	if len(rl.members) == 0 {
		delete(r.topics, rl.topic)
		delete(r.behind, rl)
	}
}

func (r *relayWorker) removeSubscriber(rl *topicRelay, sub *subscriber) {
	last := len(rl.order) - 1
	rl.order[sub.index], rl.order[last].index = rl.order[last], sub.index
	rl.order = slices.Delete(rl.order, last, last+1)
	delete(rl.members, sub.name)
	delete(rl.unrepaired, sub.name)
	delete(rl.paced, sub.name)
	delete(r.holds, sub)
}

// requestMissingUpTo records that the room's stream is at offset, and asks the room for the pushes that are not here.
func (r *relayWorker) requestMissingUpTo(rl *topicRelay, offset uint64) {
	rl.announcedOffset = max(rl.announcedOffset, offset)
	if rl.announcedOffset > rl.deliveredOffset {
		if !r.behind[rl] {
			rl.resendRequest.Stop()
		}
		r.behind[rl] = true
		r.requestResendFromRoom(rl)
	}
}

// markDeliveredUpTo records that the relay has all pushes up to offset.
func (r *relayWorker) markDeliveredUpTo(rl *topicRelay, offset uint64) {
	rl.deliveredOffset = offset
	rl.resendRequest.ResetBackoff()
	if rl.announcedOffset <= offset {
		rl.announcedOffset = offset
		delete(r.behind, rl)
	}
}

// maxBatchBytes is the number of bytes after which collected pushes are written to the sockets.
var maxBatchBytes = knob.New("relay: bytes in one write", 32<<10, 32)

// deliverPush adds a push to the batch that each socket gets in one write, or writes it to the members that it names.
func (r *relayWorker) deliverPush(rl *topicRelay, e *envelope.Envelope) {
	batch := &r.batch
	switch {
	case e.Receivers() != "" && e.Offset > rl.deliveredOffset: // after this "state", the client would discard the missing pushes
		r.requestMissingUpTo(rl, e.Offset)
		return
	case e.Receivers() != "":
		r.flushBatch()
		rl.received.Add(e.Ref)
		r.pushToNamedMembers(rl, e)
		return
	case e.Offset == 0:
		rl.received.Add(e.Ref)
	case e.Offset <= rl.deliveredOffset:
		return
	case e.Offset > rl.deliveredOffset+1:
		r.requestMissingUpTo(rl, e.Offset)
		return
	default:
		r.markDeliveredUpTo(rl, e.Offset)
		if batch.firstOffset == 0 {
			batch.firstOffset = e.Offset
		}
	}

	p := batchedPush{offset: e.Offset, except: e.Member(), start: len(batch.bytes), end: len(batch.bytes) + len(e.Payload)}
	p.class, p.key = e.PushClass()
	if p.class != part.ClassKept {
		batch.marks = append(batch.marks, p.dropPolicyMarkAt(rl.topic, p.start))
	}
	if sub := rl.members[p.except]; sub != nil {
		sub.isExcepted = true
	}

	batch.relay = rl
	batch.isUrgent = batch.isUrgent || !e.IsCorked()
	batch.pushes = append(batch.pushes, p)
	batch.bytes = append(batch.bytes, e.Payload...)
	if maxBatchBytes.IsExceeded(len(batch.bytes)) {
		r.flushBatch()
	}
}

// pushBatch collects the pushes that go to each socket in one write.
type pushBatch struct {
	relay         *topicRelay // nil: the batch is empty
	isUrgent      bool        // one of the pushes is not corked
	bytes         []byte
	pushes        []batchedPush
	firstOffset   uint64 // the offset of the first numbered push; 0: there is none
	marks         []envelope.Mark
	filtered      []byte // the bytes for one member who does not get all pushes; filteredMarks are their marks
	filteredMarks []envelope.Mark
}

// batchedPush is one push in a pushBatch.
type batchedPush struct {
	offset     uint64
	except     string // the player who does not get it
	start, end int
	class      part.Class
	key        string
}

// dropPolicyMarkAt returns the envelope.Mark that lets a slow socket drop or replace the push, whose bytes begin at start.
func (p *batchedPush) dropPolicyMarkAt(topic string, start int) envelope.Mark {
	return envelope.Mark{Start: start, End: start + p.end - p.start, Class: p.class, Topic: topic, Key: p.key}
}

func (batch *pushBatch) reset() {
	clear(batch.pushes)
	clear(batch.marks)
	clear(batch.filteredMarks)
	*batch = pushBatch{bytes: batch.bytes[:0], pushes: batch.pushes[:0], marks: batch.marks[:0],
		filtered: batch.filtered[:0], filteredMarks: batch.filteredMarks[:0]}
}

func (batch *pushBatch) isWhollyFor(sub *subscriber) bool {
	isNewToMember := batch.firstOffset == 0 || sub.hasUpTo < batch.firstOffset
	return isNewToMember && !sub.isExcepted && sub.batchStart == 0
}

// framesForMember returns the pushes that are for a member, and that it does not have yet.
func (batch *pushBatch) framesForMember(topic string, sub *subscriber) ([]byte, []envelope.Mark) {
	if batch.isWhollyFor(sub) {
		return batch.bytes, batch.marks
	}

	batch.filtered = batch.filtered[:0]
	batch.filteredMarks = batch.filteredMarks[:0]
	for i := sub.batchStart; i < len(batch.pushes); i++ {
		p := &batch.pushes[i]
		if p.offset > 0 && p.offset <= sub.hasUpTo || p.except == sub.name {
			continue
		}
		if p.class != part.ClassKept {
			batch.filteredMarks = append(batch.filteredMarks, p.dropPolicyMarkAt(topic, len(batch.filtered)))
		}
		batch.filtered = append(batch.filtered, batch.bytes[p.start:p.end]...)
	}
	return batch.filtered, batch.filteredMarks
}

// skipGapAndDisconnectMembers continues the stream at upTo, although this node has lost pushes before it. It closes the connections that
// are missing these pushes: their clients resume, and learn that they missed something.
func (r *relayWorker) skipGapAndDisconnectMembers(rl *topicRelay, upTo uint64) {
	if upTo <= rl.deliveredOffset {
		return
	}
	r.markDeliveredUpTo(rl, upTo)
	for _, sub := range sched.Range(rl.members) {
		if sub.hasUpTo < upTo {
			r.sendAway(rl, sub, "pushes of "+rl.topic+" were lost in transit: resume the session")
		}
	}
}

// checkInterval is how often an idle relay checks its resend timers, while it has any.
const checkInterval = 50 * time.Millisecond

// requestResendFromRoom asks for the missing pushes, unless they may be on their way.
func (r *relayWorker) requestResendFromRoom(rl *topicRelay) {
	now := time.Now()
	path := r.relays.Sender.ToEntity(envelope.Resend, envelope.RoomKey(rl.topic))
	if rl.resendRequest.IsSet() && !rl.resendRequest.IsDue(now, path) {
		return
	}
	rl.resendRequest.Sent(now, resend.Urgent, path)
	r.relays.sendToRoom(rl.topic, &stream.Resend{Node: r.relays.router.Self(), After: rl.deliveredOffset})
}
