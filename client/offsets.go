package client

import (
	"gamed/internal/wire"
	"gamed/protocol"
)

// maxStreams limits for how many topics the client remembers offsets. Pushes of further topics are delivered without a check for
// duplicates and gaps.
const maxStreams = 1024

// topicOffsets stores the offset of the last push of each topic. The client's mutex guards it.
type topicOffsets map[string]*topicOffset

type topicOffset struct {
	topic string
	seen  uint64
	// The reply to a repeated join has overtaken the pushes after the first of these offsets, up to the second. Its state includes them.
	overtakenAfter, overtakenUpTo uint64
}

// recordPushOffset checks a push against the topic's last offset. It returns the topic as a string without allocating, whether the push is
// new, and the first offset that is missing before it (0: none).
func (o topicOffsets) recordPushOffset(topic []byte, offset uint64) (name string, isNew bool, firstMissing uint64) {
	st := o[string(topic)]
	if st == nil {
		name = string(topic)
		if offset > 0 && len(o) < maxStreams {
			o[name] = &topicOffset{topic: name, seen: offset}
		}
		return name, true, 0
	}

	switch {
	case offset == 0:
		return st.topic, true, 0
	case offset <= st.seen:
		return st.topic, false, 0
	case offset > st.seen+1:
		firstMissing = st.seen + 1
	}

	st.seen = offset
	return st.topic, true, firstMissing
}

// rewind makes the pushes after a state new again, because the state has undone them.
func (o topicOffsets) rewind(topic string, offset uint64) {
	if st := o[topic]; st != nil {
		*st = topicOffset{topic: topic, seen: offset}
	}
}

// recordJoinOffset takes the stream's position from the reply to a join. offsetAtSend is the last offset seen when the join was sent. If
// the position is lower, the room's stream has restarted. Pushes may have arrived before the reply.
func (o topicOffsets) recordJoinOffset(topic string, offset, offsetAtSend uint64) {
	st := o[topic]
	if st == nil {
		if len(o) < maxStreams {
			o[topic] = &topicOffset{topic: topic, seen: offset}
		}
		return
	}

	if offset < offsetAtSend {
		*st = topicOffset{topic: topic, seen: offset}
	} else if offset > st.seen {
		if st.overtakenUpTo < st.seen {
			st.overtakenAfter = st.seen
		}
		st.overtakenUpTo = offset
		st.seen = offset
	}
}

// takeOvertaken reports whether an old push comes for the first time, after the reply to a join that includes it.
func (o topicOffsets) takeOvertaken(topic string, offset uint64) bool {
	st := o[topic]
	if st == nil || offset <= st.overtakenAfter || offset > st.overtakenUpTo {
		return false
	}
	st.overtakenAfter = offset
	return true
}

func (o topicOffsets) lastOffset(topic string) uint64 {
	if st := o[topic]; st != nil {
		return st.seen
	}
	return 0
}

// pruneAfterResume removes topics that the resumed session does not have any more, and topics whose history was too short.
func (o topicOffsets) pruneAfterResume(missed map[string]bool) {
	for topic := range o {
		if lost, named := missed[topic]; lost || !named {
			delete(o, topic)
		}
	}
}

// helloOffsetBytes is how many bytes of a HELLO the offsets may take. The limit of a HELLO is protocol.MaxFrameHello, and the rest is for
// the other fields.
const helloOffsetBytes = protocol.MaxFrameHello - 512

// offsetsForHello returns the offsets for a HELLO in which the other fields take usedBytes. The player's own stream comes first. The
// server reports topics that do not fit as missed.
func (o topicOffsets) offsetsForHello(usedBytes int, areForked bool) []wire.Seen {
	out := make([]wire.Seen, 0, len(o))
	room := helloOffsetBytes - usedBytes
	add := func(st *topicOffset) {
		seen := wire.Seen{Topic: st.topic, Offset: st.seen}
		if areForked {
			seen.Offset = wire.ForkedOffset
		}
		if cost := len(st.topic) + 14; cost <= room {
			out = append(out, seen)
			room -= cost
		}
	}

	if own := o[""]; own != nil {
		add(own)
	}

	for topic, st := range o {
		if topic != "" {
			add(st)
		}
	}
	return out
}
