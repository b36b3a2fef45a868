package gateway

import (
	"errors"
	"sync"
	"time"

	"gamed/internal/auth"
	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// route is a path to a player's entity. Messages on one route arrive in order, and if one is lost, so are all later ones. So a call never
// overtakes an earlier one, provided that all open calls are resent whenever the route changes.
type route struct {
	term uint64 // the term of the partition's owner; 0: no route
	link uint64 // number of the mesh link to it
}

// updateRoute moves all pending requests to the backlog if the route has changed. The caller holds the socket's mutex.
func (g *Gateway) updateRoute(sock *socket) (hasChanged bool) {
	t := g.router.Table()
	current := route{}
	if owner, ok := t.OwnerOf(sock.partition); ok {
		current.term = t.PartitionTerm[sock.partition]
		if owner != g.router.Self() {
			current.link = g.links(owner)
		}
	}

	if current == sock.route {
		return false
	}
	if sock.route != (route{}) && len(sock.calls.open) > 0 {
		g.pathOf(envelope.Frames, sock).CountResend()
	}
	sock.route = current
	sock.markAllLost()
	return true
}

// flush sends the HELLO and the calls that are not in flight, in order. The caller holds the socket's mutex.
func (g *Gateway) flush(sock *socket) {
	g.updateRoute(sock)
	if !sock.hasBacklog || sock.hasEnded || sock.route.term == 0 {
		return
	}

	sock.hasBacklog = false
	if sock.hello != nil && !sock.hello.timer.IsInFlight() {
		g.sendPendingHello(sock, 0, 0)
	}
	if sock.hasBacklog {
		return
	}
	for _, b := range sock.calls.collectBacklog() {
		g.sendToOwner(sock, b.frames, b.received)
		if sock.hasBacklog {
			return
		}
		sock.calls.markSent(b.frames)
	}
}

func (sock *socket) markAllLost() {
	sock.hasBacklog = true
	sock.calls.markAllLost()
	if sock.hello != nil {
		sock.hello.timer.Set(time.Time{})
	}
}

func (g *Gateway) pathOf(kind envelope.Kind, sock *socket) resend.Path {
	return g.Sender.ToEntity(kind, sock.key)
}

// sendPendingHello sends HELLO if it has not been answered. The owner deduplicates it. The caller holds the socket's mutex.
func (g *Gateway) sendPendingHello(sock *socket, flags envelope.Flags, ref uint64) {
	if sock.hello == nil || sock.hasEnded {
		return
	}
	e := sock.hello.Envelope
	e.Flags = e.Flags | flags
	e.Ref = ref
	e.Age = sock.conn.Age()
	sock.hello.timer.Sent(time.Now(), resend.Normal, g.pathOf(envelope.Hello, sock))
	if g.router.RouteToPartition(&e, sock.partition) != nil {
		sock.markAllLost()
	}
}

// Frames handles the frames of one read. It buffers the calls for resending; casts are sent at most once.
func (g *Gateway) Frames(c Conn, frames []byte) {
	sock := g.findSocket(c.ID())
	now := time.Now()
	read := cutRead(frames)
	defer read.release()

	sock.mu.Lock()
	defer sock.mu.Unlock()

	g.trackDoubts(sock, read)
	if g.updateRoute(sock) { // any other backlog waits for Sweep, or each tiny read could cause a copy of it
		g.flush(sock)
	}
	earlier := len(sock.calls.open)
	sock.calls.admitCalls(now, read, func(frame []byte) { g.refuseCalls(sock, frame, shard.ErrBusy) })
	g.busy.add(sock)

	if sock.calls.hasAgedRetry {
		// Do not resend the other open calls. In an overload they would be rejected, and each of their retries would trigger another resend.
		for _, b := range sock.calls.splitByAge(now, read, earlier) {
			g.sendToOwner(sock, b.frames, b.received)
		}
	} else {
		g.sendToOwner(sock, read.data, now)
	}
	sock.calls.hasAgedRetry = false

	if sock.hasBacklog {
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

	if sock.hello != nil { // a client must not backdate a call by delaying its own login
		received = time.Now()
	}

	err := shard.ErrNoOwner
	if !sock.hasBacklog {
		e := envelopes.Get().(*envelope.Envelope)
		*e = envelope.NewFrames(sock.key, sock.id, frames)
		e.Term = sock.route.term
		e.Link = uint32(sock.route.link) + 1
		e.Received = g.clusterMillis(received)
		if g.HasMajority != nil {
			e.Ref = sock.doubts.upTo
		}
		if sock.isInPlay && len(frames) <= shard.MaxUrgentBytes && sock.urgentReads.Take(time.Now().UnixNano(), shard.HandRate) {
			e.Flags |= envelope.FlagUrgent
		}
		if auth.HasExpired(sock.tokenExpiresAt, 0) {
			e.Flags |= envelope.FlagExpired
		}
		err = g.router.RouteToPartition(e, sock.partition)
		e.Payload = nil
		envelopes.Put(e)
	}

	if err == nil {
		return
	}

	sock.queueRefusalsForOwner(shard.Refusals(frames))
	if errors.Is(err, actor.ErrFull) { // the owner is this node; another owner would send the rejections itself
		g.sendRefusalsToClient(sock, sock.calls.closeAnsweredCalls(shard.RefuseFrames(nil, frames, err)))
	} else {
		sock.hasBacklog = true
	}
}

// Sweep retries failed sends and expires requests that have timed out. Call it about ten times a second, and after each new
// table or link.
func (g *Gateway) Sweep(now time.Time) {
	defer g.ended.resend(now)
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

	g.trackDoubts(sock, nil)
	g.flush(sock)
	limit := timing.CallTimeout
	if sock.hasBacklog && sock.calls.hasWaitedFor(now, timing.CallWithoutOwner) {
		limit = -1 // newer calls fail with the oldest, or the next owner would execute them before the oldest is retried
	}

	sock.calls.expireOldCalls(now, limit, func(ref uint64) {
		g.sendRefusalsToClient(sock, wire.AppendReplyError(nil, ref, protocol.CodeUnavailable, "the player's owner does not respond", 500))
	})
	switch h := sock.hello; {
	case h == nil:
		sock.hasBacklog = sock.hasBacklog || sock.calls.detectLoss(now, g.pathOf(envelope.Frames, sock))
	case sock.hasBacklog && now.Sub(h.dueSince) > timing.HelloWithoutOwner:
		sock.hello = nil
		sock.conn.Goaway(protocol.CodeUnavailable, "the player's owner cannot be reached", 1000)
	case h.timeout.HasExpired(now, g.Sender.Prober):
		sock.hello = nil
		sock.conn.Goaway(protocol.CodeUnavailable, "the player's owner did not respond", 1000)
	case h.timer.IsDue(now, g.pathOf(envelope.Hello, sock)):
		if !sock.hasBacklog {
			h.dueSince = now
		}
		sock.markAllLost()
	}
	g.flush(sock)
}

// refuseCalls tells the client that its calls were not executed. The player's entity must know that too, because the client may reuse their
// refs. The entity gets the rejections together with the client's next calls. The caller holds the socket's mutex.
func (g *Gateway) refuseCalls(sock *socket, frames []byte, cause error) {
	sock.queueRefusalsForOwner(shard.Refusals(frames))
	g.sendRefusalsToClient(sock, shard.RefuseFrames(nil, frames, cause))
}

func (g *Gateway) sendRefusalsToClient(sock *socket, refusals []byte) {
	sock.conn.Send(g.withoutDoubtfulErrors(sock, refusals))
	sock.queueRefusalsForOwner(refusals)
}

// queueRefusalsForOwner buffers rejections until the next calls go to the player's entity. The caller holds the socket's mutex.
func (sock *socket) queueRefusalsForOwner(replies []byte) {
	if len(sock.refusals)+len(replies) <= maxRefusalBytes {
		sock.refusals = append(sock.refusals, replies...)
	}
}

// maxRefusalBytes bounds the rejections that one connection buffers for the player's entity, in bytes. That is enough for more calls than a
// session tracks as open.
const maxRefusalBytes = 32 << 10

// envelopes recycles envelopes: each read from a socket needs one. An envelope can be reused as soon as it has been sent, because the
// receiver copies it.
var envelopes = sync.Pool{New: func() any { return new(envelope.Envelope) }}
