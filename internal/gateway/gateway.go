// Package gateway connects the players' sockets on this node with the players' entities, which may be on any node.
//
// It buffers every HELLO and call until the reply arrives (rule 5 of docs/how-it-works/architecture.md). When the owner's term changes in
// the cluster's table, or the link to the owner is replaced, it resends them in their original order. The entity deduplicates calls by ref,
// so the client notices only a pause.
//
//	g.Hello(conn, hello)   // a client has connected
//	g.Frames(conn, calls)  // the calls go to the player's owner
//	g.Sweep(now)           // that owner has died: they go to the next one
//	g.Write(answers)       // the client gets the answers, and the gateway forgets the calls
//	g.Closed(conn, hasStalled)
package gateway

import (
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/cluster/clock"
	"gamed/internal/entity/audit"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Conn is a client's connection; listener.Conn describes the methods. None of them may block, or call the Gateway.
type Conn interface {
	ID() uint64
	Player() string
	Role() string
	Identity() part.Identity
	Text() bool
	Age() time.Duration
	HungUp() bool
	Silence() time.Duration
	IsBlocked() bool
	IsBehind(topic string) bool
	Interleave()
	SetInPlay(isInPlay bool)
	ChargeWithheld(before, now int)
	Welcome(frame []byte)
	Send(frames []byte)
	Push(frames []byte, marks []envelope.Mark)
	Goaway(code protocol.Code, reason string, retryMS int64)
	Close()
}

// Relays write the rooms' streams to the sockets; relay.Relays describes the methods.
type Relays interface {
	ReleaseStream(conn uint64, topic string, offset uint64)
	InsertState(state *envelope.Envelope, isFirst bool, done func())
}

// Gateway manages the sockets of one node. Its methods do not block and are safe for concurrent use.
type Gateway struct {
	// AfterWelcome, if not nil, is called when a connection has received its WELCOME. It must not block. Set it before the first Hello.
	AfterWelcome func(c Conn, w wire.Welcome)
	// Relays must be set before the first Hello.
	Relays Relays
	// Sender decides about resends. Set it before the first Hello.
	Sender resend.Sender
	// HasMajority reports whether this node is in touch with the cluster's majority. It is nil unless nodes serve while they are cut off. Set
	// it before the first Hello.
	HasMajority func(now time.Time) bool

	router      *shard.Router
	clock       *clock.Clock
	links       func(envelope.NodeID) uint64
	shards      [64]socketMap
	socketCache [1 << 14]atomic.Pointer[socket] // cache of sockets found last, by the low bits of the connection's ID
	busy        socketsWithOpenCalls
	ended       endedSockets
	resumedAt   atomic.Int64 // when a client last named a session in its HELLO, as time since createdAt
	createdAt   time.Time
	isLeaving   atomic.Bool // the node is about to disconnect all clients and leave
}

// socket is one connection and its pending requests.
type socket struct {
	conn CorkedConn
	id   uint64
	// tokenExpiresAt is in Unix seconds. It is 0 if the socket may outlive its token, as a guest's does.
	tokenExpiresAt int64

	isBacklogWatched atomic.Bool   // the player's entity is notified until the client has caught up
	countedTopics    atomic.Uint64 // see CountTopic
	// behindState is nil unless it is the turn of a state. It changes under mu, which also guards the queue.
	behindState atomic.Pointer[writeQueue]

	mu             sync.Mutex // guards the fields below
	key            string     // of the player; see redirect
	partition      uint16
	isBusy         bool // it is in Gateway.busy
	hasEnded       bool
	hasBacklog     bool          // hello or a call has to be sent, and new calls wait behind it
	wasSentAway    bool          // GoawayAll has disconnected it
	isInPlay       bool          // the client must detect within seconds that this node has stopped responding
	knowsAnnounced bool          // WELCOME has said for which topics a state will come
	hello          *pendingHello // nil once HELLO has been answered
	urgentReads    limit.Bucket
	calls          openCalls
	doubts         doubtfulCalls
	route          route  // by which hello and calls were sent
	refusals       []byte // to send before the next calls, see refuseCalls
	own            playerPushStream
	sample         audit.Sample
	states         []topicState
}

// pendingHello is a HELLO without a reply.
type pendingHello struct {
	envelope.Envelope
	dueSince time.Time // when HELLO was received, or a loss probe last made it due
	timer    resend.Timer
	timeout  resend.Timeout
}

// loginQueues is how many queues in a row a login may have to wait in: two for HELLO and the check of its socket, and two for each four
// rooms that it resumes. A login that timed out in a queue would only be followed by another one. See docs/adr/0201.
const loginQueues = 16

// New returns a gateway without sockets. links returns the number of the current mesh link to a node.
func New(router *shard.Router, clock *clock.Clock, links func(envelope.NodeID) uint64) *Gateway {
	g := &Gateway{router: router, clock: clock, links: links, createdAt: time.Now(), busy: socketsWithOpenCalls{all: map[uint64]*socket{}}}
	g.ended = endedSockets{gateway: g, byConn: map[uint64]*endedSocket{}}
	for i := range g.shards {
		g.shards[i].conns = map[uint64]*socket{}
	}
	return g
}

// lastReceivedAt returns when the client's last bytes arrived. It retries if the process stalled between reading the clock and asking the
// kernel how long the socket has been silent, because the result would be too early.
func lastReceivedAt(c Conn) time.Time {
	for {
		now := time.Now()
		if silence := c.Silence(); time.Since(now) < 10*time.Millisecond {
			return now.Add(-silence)
		}
	}
}

// clusterMillis converts a local time to the unit of envelope.Envelope.Received.
func (g *Gateway) clusterMillis(local time.Time) uint64 {
	return uint64(max(g.clock.Of(local).UnixMilli(), 0))
}

// Hello registers a new connection and forwards its HELLO to the player's owner.
func (g *Gateway) Hello(c Conn, h wire.Hello) {
	key := envelope.PlayerPrefix + c.Player()
	now := time.Now()
	e := envelope.NewHello(key, g.router.Self(), c.ID(), c.Role(), h)
	e.SetIdentity(c.Identity())

	if h.Session != "" {
		g.resumedAt.Store(int64(now.Sub(g.createdAt)))
	}

	// If this process was paused, the HELLO has waited in the kernel, and its client may have logged in elsewhere since. The time of arrival
	// keeps this HELLO from counting as the newer login.
	e.Received = g.clusterMillis(lastReceivedAt(c))
	if c.Text() {
		e.Flags |= envelope.FlagText
	}

	timeout := resend.NewTimeout(now.Add(timing.LoginTimeout), loginQueues)
	sock := &socket{
		conn:       CorkedConn{Conn: c},
		id:         c.ID(),
		key:        key,
		partition:  shard.PartitionOf(key),
		hello:      &pendingHello{Envelope: e, dueSince: now, timeout: timeout},
		hasBacklog: true,
		doubts:     doubtfulCalls{highestRef: h.Ref, upTo: h.Ref},
	}
	if c.Role() != part.GuestRole {
		sock.tokenExpiresAt = c.Identity().ExpiresAt
	}

	m := g.socketMapFor(sock.id)
	m.mu.Lock()
	m.conns[sock.id] = sock
	m.mu.Unlock()

	sock.mu.Lock()
	defer sock.mu.Unlock()

	g.busy.add(sock)
	g.flush(sock)
}

// HasResumedWithin reports whether a client has connected to resume its session within the last d.
func (g *Gateway) HasResumedWithin(d time.Duration) bool {
	at := time.Duration(g.resumedAt.Load())
	return at != 0 && time.Since(g.createdAt)-at < d
}

// Bye reports that the player is ending the session.
func (g *Gateway) Bye(c Conn) { g.notifyOwnerOfSocketEnd(g.findSocket(c.ID()), envelope.FlagBye) }

// Closed is the last call for a connection. It reports whether the node is to blame: it has stalled, or has disconnected all its clients.
func (g *Gateway) Closed(c Conn, hasStalled bool) (wasSentAway bool) {
	sock := g.findSocket(c.ID())
	sock.mu.Lock()
	wasSentAway = hasStalled || sock.wasSentAway || g.isLeaving.Load()
	sock.dropQueued()
	sock.mu.Unlock()

	var flags envelope.Flags
	if wasSentAway {
		flags = envelope.FlagDisplaced
	}
	g.notifyOwnerOfSocketEnd(sock, flags)
	g.removeSocket(sock)
	return wasSentAway
}

// MarkLeaving records that the node is about to disconnect all clients and leave.
func (g *Gateway) MarkLeaving() { g.isLeaving.Store(true) }

// MarkStaying undoes MarkLeaving.
func (g *Gateway) MarkStaying() { g.isLeaving.Store(false) }

// notifyOwnerOfSocketEnd reports the end of a socket to the player's owner, once.
func (g *Gateway) notifyOwnerOfSocketEnd(sock *socket, flags envelope.Flags) {
	sock.mu.Lock()
	defer sock.mu.Unlock()
	if sock.hasEnded {
		return
	}
	sock.hasEnded = true
	g.sendToOwner(sock, nil, time.Now()) // the last rejections
	g.ended.add(sock.key, sock.id, flags)
}

func (g *Gateway) welcome(sock *socket, frame []byte) {
	sock.conn.Conn.Welcome(frame)
	w, ok := wire.ParseWelcome(frame[min(wire.LengthSize, len(frame)):])
	if !ok {
		return
	}

	sock.expectStates(w.Missed)
	if g.AfterWelcome != nil {
		g.AfterWelcome(sock.conn.Conn, w)
	}
}

// Write handles a message of a player's entity to a connection: Out, AskSeen or AskOpen.
func (g *Gateway) Write(e *envelope.Envelope) {
	if e.Flags.Has(envelope.FlagConfirm) {
		g.ended.confirm(e.Conn)
	}

	sock := g.findSocket(e.Conn)
	switch {
	case sock == nil:
		if e.Key != "" { // tell the owner that the socket is gone
			_ = g.router.Route(new(envelope.NewGone(e.Key, e.Conn, 0))) // otherwise it asks again
		}
	case sock.queueIfBehindState(e):
	case e.Flags.Has(envelope.FlagState):
		g.writeInTurn(sock, e)
	default:
		g.write(sock, e)
	}
}

// write handles a message that is no state, and whose turn has come.
func (g *Gateway) write(sock *socket, e *envelope.Envelope) {
	if e.Kind == envelope.Out && e.Topic != "" { // the relay has held back the room's pushes until this reply
		sock.noteStreamBegins(e.Topic)
		defer g.Relays.ReleaseStream(e.Conn, e.Topic, e.Offset)
	}

	switch {
	case e.Flags.Has(envelope.FlagAudit): // the socket is open, as the owner believes
	case e.Kind == envelope.AskOpen:
		if e.TTL > 0 {
			ref := e.Ref // the caller reuses the envelope
			sched.AfterFunc(e.TTL, func() { g.resendHelloIfStillOpen(sock, ref) })
		} else {
			g.resendHelloIfStillOpen(sock, e.Ref)
		}
	case e.Flags.Has(envelope.FlagRedirect):
		g.redirect(sock, e.Alias(), string(e.Payload))
	case e.Flags.Has(envelope.FlagWelcome):
		sock.mu.Lock()
		first := sock.hello != nil
		if first {
			sock.hello = nil
			sock.calls.resetAges(time.Now())
			sock.own.setStartOffsetOnce(e.Offset)
		}
		sock.mu.Unlock()
		if first {
			g.welcome(sock, e.Payload)
		}
		if e.Flags.Has(envelope.FlagInterleave) { // after the replay, which would otherwise fill the outbox
			sock.conn.Interleave()
		}
	case e.Flags.Has(envelope.FlagClose):
		sock.mu.Lock()
		sock.hello = nil // this also settles HELLO: a client that got GOAWAY must not take over the session again
		sock.mu.Unlock()
		if len(e.Payload) > 4 {
			if f, ok := wire.ParseGoaway(e.Payload[4:]); ok {
				sock.conn.Goaway(f.Code, f.Reason, f.RetryMS)
				return
			}
		}
		sock.conn.Close()
	default:
		sock.mu.Lock()
		defer sock.mu.Unlock()

		frames := g.withoutDoubtfulErrors(sock, e.Payload)
		hasGap := false
		if e.Flags.Has(envelope.FlagOwnPushes) {
			sock.conn.expectOwnPush(time.Now())
			if !g.router.Table().IsCutOff { // the terms of nodes that are cut off have no order
				frames = sock.own.dropOvertakenPushes(frames, e.FromTerm)
			}
			frames, hasGap = sock.own.dropDuplicateAndEarlyPushes(frames)
		}

		if e.Flags.Has(envelope.FlagInterleave) {
			sock.conn.Interleave()
		}

		// Announce heartbeats before sending the reply. Otherwise, if the node froze between the two writes, a player who has joined would expect
		// no heartbeat and would not notice the freeze.
		if e.Flags.Has(envelope.FlagInPlay|envelope.FlagNotInPlay) && sock.hello == nil {
			sock.setInPlay(e.Flags.Has(envelope.FlagInPlay))
		}

		if sock.conn.isInterleaved.Load() && sock.conn.IsBlocked() {
			frames = sock.sendRepliesTaggedWithTopic(frames)
		} else if frames = sock.calls.closeAnsweredCalls(frames); len(frames) > 0 {
			sock.conn.Send(frames)
		}

		if e.Flags.Has(envelope.FlagRefused) {
			sock.queueRefusalsForOwner(frames)
		}
		if hasGap || e.Kind == envelope.AskSeen { // a gap: pushes were lost on the way
			g.reportStreamOffsetToOwner(sock)
			g.requestDueStates(sock)
		}
	}
}

// redirect handles a login with an account that was linked to a guest. It assigns the socket to that guest's player, and resends its HELLO
// and calls there.
func (g *Gateway) redirect(sock *socket, alias, player string) {
	sock.mu.Lock()
	defer sock.mu.Unlock()

	switch {
	case sock.key != envelope.PlayerPrefix+alias: // a duplicate
	case sock.hello == nil:
		sock.conn.Goaway(protocol.CodeUnavailable, "the account was linked: say hello again", 100)
	default:
		sock.key = envelope.PlayerPrefix + player
		sock.partition = shard.PartitionOf(sock.key)
		sock.hello.Key = sock.key
		sock.hello.SetAlias(alias)
		sock.markAllLost()
		g.flush(sock)
	}
}

// setInPlay notifies the connection of a change. The caller holds the socket's mutex.
func (sock *socket) setInPlay(isInPlay bool) {
	if isInPlay != sock.isInPlay {
		sock.isInPlay = isInPlay
		sock.conn.SetInPlay(isInPlay)
	}
}

// sendRepliesTaggedWithTopic tags each reply with its topic, so that it waits behind the pushes of this topic and of no other. It returns
// the frames that were sent. The caller holds the socket's mutex.
func (sock *socket) sendRepliesTaggedWithTopic(frames []byte) (sent []byte) {
	topics := map[uint64]string{}
	for i := range sock.calls.open {
		call, _ := sock.calls.parse(&sock.calls.open[i])
		topics[call.Ref] = string(call.Topic)
	}

	frames = sock.calls.closeAnsweredCalls(frames)
	var marks []envelope.Mark
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		ref, isReply := wire.Ref(frame[wire.LengthSize:], wire.KindReply)
		if end := len(frames) - len(rest); isReply && topics[ref] != "" {
			marks = append(marks, envelope.Mark{Start: end - len(frame), End: end, Topic: topics[ref]})
		}
	}

	sock.conn.Push(frames, marks)
	return frames
}

// resendHelloIfStillOpen replies to an owner that asks whether a socket is still open: it resends HELLO. If the client has closed the
// socket, it does not, even when the EOF has not been read yet. The client may have connected to another node.
func (g *Gateway) resendHelloIfStillOpen(sock *socket, ref uint64) {
	if sock.conn.HungUp() {
		return
	}
	sock.mu.Lock()
	defer sock.mu.Unlock()
	g.sendPendingHello(sock, envelope.FlagConfirm, ref)
}
