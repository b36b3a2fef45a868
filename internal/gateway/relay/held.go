package relay

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard/resend"
	"gamed/protocol"
)

// A client that joins learns the stream's offset from the reply to its join. A client that missed too much learns it from the push "state".
// Both come from the player's owner, while the stream comes directly from the room and may be faster. Therefore the relay holds the stream
// back until the reply or the state has passed. Clients need not reorder the two.

// heldPushes buffers the pushes of a stream that is held back for one client.
type heldPushes struct {
	topic    string
	frames   []byte
	release  resend.Timer // due when the reply or the state is lost
	isRepair bool         // the client has the stream up to the first of the frames
}

// hold begins to buffer a subscriber's pushes.
func (r *relayWorker) hold(sub *subscriber, held *heldPushes) {
	held.release.Sent(time.Now(), resend.Call, resend.Path{})
	sub.held = held
	r.holds[sub] = true
}

// maxHeldBytes applies to each stream and client. It is 150 ms of a large state transfer, and less than a socket's send queue.
var maxHeldBytes = knob.New("relay: bytes behind a join", 192<<10, 256)

// String identifies a subscriber whose stream is held back.
func (sub *subscriber) String() string { return fmt.Sprint(sub.held.topic, " ", sub.conn) }

// sendOrHold sends frames to the member's socket, or buffers them while the stream is held back.
func (sub *subscriber) sendOrHold(frames []byte, marks []envelope.Mark) {
	h := sub.held
	switch {
	case h == nil:
		sub.sink.Push(frames, marks)
	case maxHeldBytes.IsExceeded(len(h.frames) + len(frames)):
		sub.sink.Goaway(protocol.CodeUnavailable, "too much came before the topic's state: resume", 0)
	default:
		h.frames = append(h.frames, frames...)
	}
}

// holdPushesUntilJoinReply begins to buffer a subscriber's pushes if the room's Attach message e has FlagHold. If the reply to join has
// already gone to the client, nothing is buffered, and the pushes continue after the offset in that reply.
func (r *relayWorker) holdPushesUntilJoinReply(sub *subscriber, e *envelope.Envelope) {
	offset, wasReleased := r.earlyReleases[e.Conn][e.Topic]
	if wasReleased {
		delete(r.earlyReleases[e.Conn], e.Topic)
		if len(r.earlyReleases[e.Conn]) == 0 {
			delete(r.earlyReleases, e.Conn)
		}
		if sub.startsWithState && len(e.Payload) == 0 && offset != 0 && offset < e.Offset {
			// The state that the client got was for an earlier Attach, which was lost, so the pushes since that state are missing.
			sub.sink.Goaway(protocol.CodeUnavailable, "pushes of "+e.Topic+" were lost in transit: resume", 0)
		}
		sub.hasUpTo = max(sub.hasUpTo, offset)
		return
	}

	if e.Flags.Has(envelope.FlagHold) {
		r.hold(sub, &heldPushes{topic: e.Topic})
	}
}

// inheritHold keeps the pushes that were held back for a socket which is attached again. They count as sent, so no replay repeats them.
func (r *relayWorker) inheritHold(sub *subscriber, held *heldPushes) {
	if sub.held != nil {
		sub.held.frames = held.frames
		return
	}
	sub.held = held
	r.holds[sub] = true
}

// releaseHoldOrRememberOffset releases a held stream: the client knows everything up to offset. If the Attach has not arrived yet, it
// remembers the offset.
func (r *relayWorker) releaseHoldOrRememberOffset(conn uint64, topic string, offset uint64) {
	sub := r.subscriberOf(conn, topic)
	if sub == nil {
		if r.relays.lookup(conn) == nil {
			return
		}
		if r.earlyReleases[conn] == nil {
			r.earlyReleases[conn] = map[string]uint64{}
		}
		if len(r.earlyReleases[conn]) < maxRememberedTopics {
			r.earlyReleases[conn][strings.Clone(topic)] = offset
		}
		return
	}

	if sub.held != nil && !sub.held.isRepair {
		r.releaseHeldPushes(sub, offset)
	}
}

// InsertState writes the push "state" at its place in a connection's stream, and then calls done on the relay's goroutine. isFirst says
// that the client waits for it; otherwise it is written only if the stream is held back for it. It copies state.
func (rs *Relays) InsertState(state *envelope.Envelope, isFirst bool, done func()) {
	it := relayItem{env: state.Clone(), isFirstState: isFirst, afterState: done}
	_ = rs.mailboxOf(state.Topic).PutAlways(it) // if the mailbox is closed, the connections are closed too
}

func (r *relayWorker) insertState(state *envelope.Envelope, isFirst bool) {
	sub := r.subscriberOf(state.Conn, state.Topic)
	sink := r.relays.lookup(state.Conn)
	isHeld := sub != nil && sub.held != nil
	switch {
	case sink == nil || !isHeld && !isFirst:
	case isHeld && sub.held.isRepair:
		r.finishRepair(sub, state)
	case isHeld || sub == nil: // the stream begins with this state
		sink.Push(state.Payload, nil)
		r.releaseHoldOrRememberOffset(state.Conn, state.Topic, state.Offset)
	default:
		// The client may have later pushes, so it goes back to the state, and resumes from there. That happens when a move of the room loses
		// the Attach with FlagHold. A client can provoke it too, with a join during its resume, so no play clock waits for it.
		r.flushBatch()
		sink.Push(state.Payload, nil)
		sink.Goaway(protocol.CodeUnavailable, "the state of "+state.Topic+" is out of order: resume", 0)
	}
}

// subscriberOf returns nil if the connection does not get the topic.
func (r *relayWorker) subscriberOf(conn uint64, topic string) *subscriber {
	i := slices.IndexFunc(r.conns[conn], func(s subscription) bool { return s.topic == topic })
	if i < 0 {
		return nil
	}
	return r.topics[topic].members[r.conns[conn][i].name]
}

// releaseHeldPushes sends the buffered pushes with offsets after afterOffset. It does not filter by sub.hasUpTo, because the buffer also
// has the pushes that a late Attach has replayed, and their offsets may be lower than that.
func (r *relayWorker) releaseHeldPushes(sub *subscriber, afterOffset uint64) {
	frames := framesAfter(sub.held.frames, afterOffset)
	sub.hasUpTo = max(sub.hasUpTo, afterOffset)
	sub.held = nil
	delete(r.holds, sub)
	if len(frames) > 0 {
		sub.sink.Push(frames, nil)
	}
}

// releaseOverdueHeldPushes releases the streams whose reply or state was lost. A client that waited for a topic's state has to resume
// to get it.
func (r *relayWorker) releaseOverdueHeldPushes() {
	if len(r.holds) == 0 {
		return
	}

	now := time.Now()
	for sub := range sched.Range(r.holds) {
		if sub.held.release.Deadline().After(now) { // spares the allocations below
			continue
		}
		path := r.relays.Sender.Via(envelope.Attach, []string{envelope.RoomKey(sub.held.topic), envelope.PlayerPrefix + sub.name})
		if !sub.held.release.IsDue(now, path) {
			continue
		}
		if sub.held.isRepair {
			r.abortRepair(sub)
			continue
		}
		if sub.startsWithState {
			sub.sink.Goaway(protocol.CodeUnavailable, "the state of a topic did not come: resume", 0)
		}
		r.releaseHeldPushes(sub, 0)
	}
}
