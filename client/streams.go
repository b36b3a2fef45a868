package client

import "gamed/protocol"

// maxStreams limits for how many topics the client remembers offsets. Pushes of further topics are delivered without a check for
// duplicates and gaps.
const maxStreams = 1024

// streams stores the offset of the last push of each topic. The client's mutex guards it.
type streams map[string]*stream

type stream struct {
	topic string
	seen  uint64
}

// accept checks a push against the topic's last offset. It returns the topic as a string without allocating, whether the push is new, and
// the first offset that is missing before it (0: none).
func (s streams) accept(topic []byte, offset uint64) (name string, fresh bool, missing uint64) {
	st := s[string(topic)]
	if st == nil {
		name = string(topic)
		if offset > 0 && len(s) < maxStreams {
			s[name] = &stream{topic: name, seen: offset}
		}
		return name, true, 0
	}

	switch {
	case offset == 0:
		return st.topic, true, 0
	case offset <= st.seen:
		return st.topic, false, 0
	case offset > st.seen+1:
		missing = st.seen + 1
	}

	st.seen = offset
	return st.topic, true, missing
}

// joined takes the stream's position from the answer to a join. before is the last offset seen when the join was sent. If the position is
// lower, the room's stream has started again. Pushes may have arrived before the answer.
func (s streams) joined(topic string, offset, before uint64) {
	st := s[topic]
	if st == nil {
		if len(s) < maxStreams {
			s[topic] = &stream{topic: topic, seen: offset}
		}
		return
	}

	if offset < before {
		st.seen = offset
	} else {
		st.seen = max(st.seen, offset)
	}
}

func (s streams) position(topic string) uint64 {
	if st := s[topic]; st != nil {
		return st.seen
	}
	return 0
}

// resumed forgets topics that the resumed session does not have any more, and topics whose history was too short.
func (s streams) resumed(missed map[string]bool) {
	for topic := range s {
		if lost, named := missed[topic]; lost || !named {
			delete(s, topic)
		}
	}
}

// helloRoom is how many bytes of a HELLO the offsets may take. The limit of a HELLO is protocol.MaxFrameHello, and the rest is for the
// other fields.
const helloRoom = protocol.MaxFrameHello - 512

// list returns the offsets for a HELLO in which the other fields take the given number of bytes. The player's own stream comes first. The
// server reports topics that do not fit as missed.
func (s streams) list(taken int) []protocol.Seen {
	out := make([]protocol.Seen, 0, len(s))
	room := helloRoom - taken
	add := func(st *stream) {
		if cost := len(st.topic) + 14; cost <= room {
			out = append(out, protocol.Seen{Topic: st.topic, Offset: st.seen})
			room -= cost
		}
	}

	if own := s[""]; own != nil {
		add(own)
	}

	for topic, st := range s {
		if topic != "" {
			add(st)
		}
	}
	return out
}
