package gateway

import (
	"errors"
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

// resendIfRouteChanged sends everything again that is not answered, if the route has changed. The caller holds the socket's mutex.
func (g *Gateway) resendIfRouteChanged(sock *socket) {
	t := g.router.Table()
	current := route{}
	if owner, ok := t.OwnerOf(sock.partition); ok {
		current.term = t.PartitionTerm[sock.partition]
		if owner != g.router.Self() {
			current.link = g.links(owner)
		}
	}

	if current == sock.sentRoute || sock.hasEnded {
		return
	}

	sock.sentRoute = current
	if current.term == 0 {
		return
	}

	g.sendPendingHello(sock, 0, 0)
	for _, b := range sock.calls.collectForResend() {
		g.sendToOwner(sock, b.frames, b.received)
	}
	if sock.sentRoute.term != 0 {
		sock.calls.markAllSent()
	}
}

// sendPendingHello sends HELLO if it has not been answered. The owner recognizes one that it has seen before. The caller holds the socket's
// mutex.
func (g *Gateway) sendPendingHello(sock *socket, flags envelope.Flags, ref uint64) {
	if sock.hello == nil || sock.hasEnded {
		return
	}
	e := sock.hello.Envelope
	e.Flags = e.Flags | flags
	e.Ref = ref
	e.Age = sock.conn.Age()
	if g.router.RouteToPartition(&e, sock.partition) != nil {
		sock.sentRoute = route{}
	}
}

// Frames takes the frames of one read. It keeps the calls among them; casts are sent at most once.
func (g *Gateway) Frames(c Conn, frames []byte) {
	sock := g.findSocket(c.ID())
	now := time.Now()
	sock.mu.Lock()
	defer sock.mu.Unlock()

	g.resendIfRouteChanged(sock)
	earlier := len(sock.calls.open)
	frames = sock.calls.admitCalls(now, frames, func(frame []byte) { sock.refuseCalls(frame, shard.ErrBusy) })
	g.busy.add(sock)

	switch {
	case sock.calls.hasRejoined: // that call has kept its place among the open ones, and may have been lost
		sock.sentRoute = route{}
		sock.queueRefusalsForOwner(shard.Refusals(frames))
		g.resendIfRouteChanged(sock)
	case sock.calls.hasAgedRetry:
		// The other open calls must not be sent again. In an overload they would be refused, and their retries would do the same.
		for _, b := range sock.calls.splitByAge(now, frames, earlier) {
			g.sendToOwner(sock, b.frames, b.received)
		}
	default:
		g.sendToOwner(sock, frames, now)
	}
	sock.calls.hasRejoined = false
	sock.calls.hasAgedRetry = false

	if sock.sentRoute.term == 0 {
		sock.calls.markUnsent(earlier)
	}
}

// sendToOwner sends frames to the player's entity, with the time at which they were received. The caller holds the socket's mutex.
func (g *Gateway) sendToOwner(sock *socket, frames []byte, received time.Time) {
	if len(sock.refusals) > 0 {
		frames = append(sock.refusals, frames...)
		sock.refusals = nil
	}
	if len(frames) == 0 {
		return
	}

	if sock.hello != nil { // see openCalls.resetAges
		received = time.Now()
	}

	err := shard.ErrNoOwner
	if sock.sentRoute.term != 0 {
		e := envelopes.Get().(*envelope.Envelope)
		*e = envelope.NewFrames(sock.key, sock.id, frames)
		e.Term = sock.sentRoute.term
		e.Link = uint32(sock.sentRoute.link) + 1
		e.Received = g.clusterMillis(received)
		if sock.isInPlay && len(frames) <= shard.MaxUrgentBytes && sock.urgentReads.Take(time.Now().UnixNano(), shard.HandRate) {
			e.Flags |= envelope.FlagUrgent
		}
		err = g.router.RouteToPartition(e, sock.partition)
		e.Payload = nil
		envelopes.Put(e)
	}

	if err == nil {
		return
	}

	sock.queueRefusalsForOwner(shard.Refusals(frames))
	if errors.Is(err, actor.ErrFull) { // the owner is this node; another owner would send the refusals itself
		sock.sendRefusalsToClient(sock.calls.closeAnsweredCalls(shard.RefuseFrames(nil, frames, err)))
	} else {
		sock.sentRoute = route{}
	}
}

// Sweep sends again what could not be sent, and gives up what has waited for too long. Call it about ten times a second.
func (g *Gateway) Sweep(now time.Time) {
	for _, sock := range g.busy.list() {
		g.resendOrExpireOpenCalls(sock, now)
	}
}

func (g *Gateway) resendOrExpireOpenCalls(sock *socket, now time.Time) {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	if sock.hasEnded || sock.hello == nil && sock.calls.isIdle(now) {
		g.busy.remove(sock)
		return
	}

	g.resendIfRouteChanged(sock)
	limit := callTimeout
	if sock.sentRoute.term == 0 && sock.calls.hasWaitedFor(now, noOwnerTimeout) {
		limit = -1 // the younger calls fail with the oldest. Otherwise the next owner would execute them before its retry
	}

	needsResend := sock.calls.expireOldCalls(now, limit, func(ref uint64) {
		sock.sendRefusalsToClient(protocol.AppendReplyError(nil, ref, protocol.CodeUnavailable, "the player's owner does not answer", 500))
	})
	switch h := sock.hello; {
	case h == nil:
	case sock.sentRoute.term == 0 && now.Sub(h.receivedAt) > helloTimeout:
		sock.hello = nil
		sock.conn.Goaway(protocol.CodeUnavailable, "the player's owner cannot be reached", 1000)
	case now.After(h.resendAt):
		needsResend = true
		h.resendAt = now.Add(now.Sub(h.receivedAt))
	}

	if needsResend {
		sock.sentRoute = route{}
		g.resendIfRouteChanged(sock)
	}
}

// refuseCalls tells the client that its calls were not executed. The player's entity must know that too, because the client may use their
// refs again. It gets the refusals with the next calls. The caller holds the socket's mutex.
func (sock *socket) refuseCalls(frames []byte, cause error) {
	sock.queueRefusalsForOwner(shard.Refusals(frames))
	sock.sendRefusalsToClient(shard.RefuseFrames(nil, frames, cause))
}

func (sock *socket) sendRefusalsToClient(refusals []byte) {
	sock.conn.Send(refusals)
	sock.queueRefusalsForOwner(refusals)
}

// queueRefusalsForOwner keeps refusals until the next calls go to the player's entity. The caller holds the socket's mutex.
func (sock *socket) queueRefusalsForOwner(replies []byte) {
	if len(sock.refusals)+len(replies) <= maxRefusalBytes {
		sock.refusals = append(sock.refusals, replies...)
	}
}

// maxRefusalBytes bounds the refusals that are kept for one connection, in bytes. That is enough for more refs than a session remembers as
// open.
const maxRefusalBytes = 32 << 10

// envelopes recycles envelopes: each read needs one. It can be used again as soon as it has been sent, because the receiver copies it.
var envelopes = sync.Pool{New: func() any { return new(envelope.Envelope) }}
