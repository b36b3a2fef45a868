package gateway

import (
	"errors"
	"slices"
	"sync"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// route is a way to a player's entity. What is sent along one route arrives in order, and if something is lost, so is all that follows.
// So a call never overtakes an earlier one, provided that all open calls are sent again whenever the route changes.
type route struct {
	term uint64 // of the partition's owner; 0: there is no way
	link uint64 // number of the mesh link to it
}

// follow sends everything again that is not answered, if the route has changed. The caller holds the socket's mutex.
func (g *Gateway) follow(l *socket) {
	t := g.router.Table()
	now := route{}
	if owner, ok := t.OwnerOf(l.part); ok {
		now.term = t.PartitionTerm[l.part]
		if owner != g.router.Self() {
			now.link = g.links(owner)
		}
	}

	if now == l.sent || l.ended {
		return
	}

	l.sent = now
	if now.term == 0 {
		return
	}

	g.sayHello(l, 0, 0)
	for _, b := range l.calls.again() {
		g.send(l, b.frames, b.received, envelope.FlagAgain)
	}
}

// sayHello sends HELLO if it has not been answered. The owner recognizes one that it has seen before. The caller holds the socket's mutex.
func (g *Gateway) sayHello(l *socket, flags envelope.Flags, ref uint64) {
	if l.hello == nil || l.ended {
		return
	}
	e := l.hello.Envelope
	e.Flags = e.Flags | flags
	e.Ref = ref
	e.Age = l.conn.Age()
	if g.router.RouteToPartition(&e, l.part) != nil {
		l.sent = route{}
	}
}

// Frames takes the frames of one read. It keeps the calls among them; casts are sent at most once.
func (g *Gateway) Frames(c Conn, frames []byte) {
	l := g.find(c.ID())
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()

	g.follow(l)
	frames = l.calls.keep(now, frames, func(frame []byte) { l.refuse(frame, shard.ErrBusy) })
	g.busy.add(l)

	if l.calls.aged { // follow sends each call with its own time
		l.calls.aged = false
		l.sent = route{}
		l.remember(shard.Refusals(frames))
		g.follow(l)
		return
	}
	g.send(l, frames, now, 0)
}

// send sends frames to the player's entity, with the time at which they were received. The caller holds the socket's mutex.
func (g *Gateway) send(l *socket, frames []byte, received time.Time, flags envelope.Flags) {
	if len(l.refusals) > 0 {
		frames = append(l.refusals, frames...)
		l.refusals = nil
	}
	if len(frames) == 0 {
		return
	}

	err := shard.ErrNoOwner
	if l.sent.term != 0 {
		e := envelopes.Get().(*envelope.Envelope)
		*e = envelope.NewFrames(l.key, l.id, frames)
		e.Term = l.sent.term
		e.Flags = flags
		e.Link = uint32(l.sent.link) + 1
		e.Received = uint64(g.clock.Of(received).UnixMilli()) //nolint:gosec // after 1970
		err = g.router.RouteToPartition(e, l.part)
		e.Payload = nil
		envelopes.Put(e)
	}

	if err == nil {
		return
	}

	l.remember(shard.Refusals(frames))
	if errors.Is(err, actor.ErrFull) { // the owner is this node; another owner would send the refusals itself
		l.tell(l.calls.answered(shard.RefuseFrames(nil, frames, err)))
	} else {
		l.sent = route{}
	}
}

// Sweep sends again what could not be sent, and gives up what has waited for too long. Call it about ten times a second.
func (g *Gateway) Sweep(now time.Time) {
	for _, l := range g.busy.list() {
		g.sweep(l, now)
	}
}

func (g *Gateway) sweep(l *socket, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.ended || l.hello == nil && l.calls.idle(now) {
		g.busy.remove(l)
		return
	}

	g.follow(l)
	limit := openFor
	if l.sent.term == 0 && len(l.calls.open) > 0 && l.calls.age(now, 0) > holdFor {
		limit = -1 // the younger calls fail with the oldest. Otherwise the next owner would execute them before its retry
	}

	late := l.calls.expire(now, limit, func(ref uint64) {
		l.tell(protocol.AppendReplyError(nil, ref, protocol.CodeUnavailable, "the player's owner does not answer", 500))
	})
	switch h := l.hello; {
	case h == nil:
	case l.sent.term == 0 && now.Sub(h.came) > helloWait:
		l.hello = nil
		l.conn.Goaway(protocol.CodeUnavailable, "the player's owner cannot be reached", 1000)
	case now.After(h.again):
		late, h.again = true, now.Add(now.Sub(h.came))
	}

	if late {
		l.sent = route{}
		g.follow(l)
	}
}

// Waits reports whether a call for this topic is still open that was received before the given moment.
func (g *Gateway) Waits(topic string, before time.Time) bool {
	return slices.ContainsFunc(g.busy.list(), func(l *socket) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return !l.ended && l.calls.waits(topic, before, time.Now())
	})
}

// refuse tells the client that its calls were not executed. The player's entity must know that too, because the client may use their refs
// again. It gets the refusals with the next calls. The caller holds the socket's mutex.
func (l *socket) refuse(frames []byte, why error) {
	l.remember(shard.Refusals(frames))
	l.tell(shard.RefuseFrames(nil, frames, why))
}

func (l *socket) tell(refusals []byte) {
	l.conn.Send(refusals)
	l.remember(refusals)
}

// remember keeps refusals until the next calls go to the player's entity. The caller holds the socket's mutex.
func (l *socket) remember(replies []byte) {
	if len(l.refusals)+len(replies) <= maxRefused {
		l.refusals = append(l.refusals, replies...)
	}
}

// rememberRetries keeps those replies that ask the client to send a call again. Without them the entity would take the client's retry for
// one of the gateway, and refuse it every time. The caller holds the socket's mutex.
//
// A refusal by the owner's node is not kept if the call was sent twice, because it may have overtaken the first attempt. That attempt could
// answer the client's retry with "not enough money", and the entity would execute the retry all the same.
func (l *socket) rememberRetries(frames []byte, byNode bool) {
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		r, ok := protocol.ParseReply(frame[protocol.LengthSize:])
		if ok && r.Status.Class() == protocol.ClassRetry && (!byNode || l.calls.closed(r.Ref) < 0) {
			l.remember(frame)
		}
	}
}

// maxRefused bounds the refusals that are kept for one connection, in bytes. That is enough for more refs than a session remembers as
// open.
const maxRefused = 32 << 10

// envelopes recycles envelopes: each read needs one. It can be used again as soon as it has been sent, because the receiver copies it.
var envelopes = sync.Pool{New: func() any { return new(envelope.Envelope) }}
