package relay

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/protocol"
)

// A client that joins learns from the answer to join where the stream stands. A client that missed too much learns it from the push
// "state". Both come from the player's owner, while the stream comes directly from the room and may be faster. Therefore the relay holds
// the stream back until the answer or the state has passed. Clients need not sort the two.

// held has the pushes of a stream that is held back for one client.
type held struct {
	frames []byte
	until  time.Time
}

const (
	holdFor = 3 * time.Second // after this time the answer was probably lost with a node. The client will ask again, and the stream continues
	maxHeld = 192 << 10       // bytes of one stream, for one client: the first 150 ms of a large view, and less than a socket's queue
)

// push sends frames to the member's socket, or keeps them while the stream is held back.
func (a *attached) push(frames []byte, marks []envelope.Mark) {
	h := a.held
	switch {
	case h == nil:
		a.sink.Push(frames, marks)
	case len(h.frames)+len(frames) > maxHeld:
		a.sink.Goaway(protocol.CodeUnavailable, "too much came before the topic's state: resume", 0)
	default:
		h.frames = append(h.frames, frames...)
	}
}

// hold begins to hold a stream back if the home says so. If the answer has already passed, the stream continues behind it at once.
func (r *writer) hold(a *attached, e *envelope.Envelope) {
	offset, early := r.early[e.Conn][e.Topic]
	if early {
		delete(r.early[e.Conn], e.Topic)
		if len(r.early[e.Conn]) == 0 {
			delete(r.early, e.Conn)
		}
		if a.missed && len(e.Payload) == 0 && offset != 0 && offset < e.Offset { // the state belongs to an earlier Attach, which was lost
			a.sink.Goaway(protocol.CodeUnavailable, "pushes of "+e.Topic+" were lost on the way: resume", 0)
		}
		a.from = max(a.from, offset)
		return
	}

	if e.Flags.Has(envelope.FlagHold) {
		a.held = &held{until: time.Now().Add(holdFor)}
		r.holds[a] = true
	}
}

// opened ends the holding back of a stream: the client knows everything up to offset.
func (r *writer) opened(conn uint64, topic string, offset uint64) {
	i := slices.IndexFunc(r.conns[conn], func(s seat) bool { return s.topic == topic })
	if i < 0 {
		if r.all.lookup(conn) == nil {
			return
		}
		if r.early[conn] == nil {
			r.early[conn] = map[string]uint64{}
		}
		if len(r.early[conn]) < maxHad {
			r.early[conn][strings.Clone(topic)] = offset
		}
		return
	}

	if a := r.topics[topic].members[r.conns[conn][i].name]; a != nil && a.held != nil {
		r.open(a, offset)
	}
}

// open sends the held pushes behind offset. They include what a late Attach has replayed, which may lie before a.from.
func (r *writer) open(a *attached, offset uint64) {
	frames := after(a.held.frames, offset)
	a.from = max(a.from, offset)
	a.held = nil
	delete(r.holds, a)
	if len(frames) > 0 {
		a.sink.Push(frames, nil)
	}
}

// openOverdue continues the streams that were held back for holdFor. A client that waited for a topic's state has to resume to get it.
func (r *writer) openOverdue() {
	if len(r.holds) == 0 {
		return
	}

	now := time.Now()
	for a := range r.holds {
		if now.Before(a.held.until) {
			continue
		}
		if a.missed {
			a.sink.Goaway(protocol.CodeUnavailable, "the state of a topic did not come: resume", 0)
		}
		r.open(a, 0)
	}
}
