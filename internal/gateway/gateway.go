// Package gateway connects the players' sockets on this node with the players' entities, which may be on any node.
//
// It keeps every HELLO and call until it is answered (rule 5 of docs/ARCHITECTURE.md). When the table names another term, or the link to
// the owner was replaced, it sends them again in their old order. The entity recognizes refs that it has executed, so the client notices
// nothing but a pause.
//
//	g.Hello(conn, hello)   // a client has connected
//	g.Frames(conn, calls)  // the calls go to the player's owner
//	g.TableChanged()       // that owner has died: they go to the next one
//	g.Write(answers)       // the client gets the answers, and the gateway forgets the calls
//	g.Closed(conn)
package gateway

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/protocol"
)

// Conn is a client's connection; listener.Conn describes the methods. None of them may block, or call the Gateway.
type Conn interface {
	ID() uint64
	Player() string
	Role() string
	Text() bool
	Age() time.Duration
	HungUp() bool
	Silence() time.Duration
	IsBlocked() bool
	Interleave()
	Welcome(frame []byte)
	Send(frames []byte)
	Push(frames []byte, marks []envelope.Mark)
	Goaway(code protocol.Code, reason string, retryMS int64)
	Close()
}

// Gateway has the sockets of one node. Its methods do not block, and any goroutine may call them.
type Gateway struct {
	router *shard.Router
	clock  *clock.Clock
	links  func(envelope.NodeID) uint64
	shards [64]socketMap
	near   [1 << 14]atomic.Pointer[socket] // cache of sockets found last, by the low bits of the connection's ID
	busy   busySockets
	last   *shard.Table // the newest table that had this node in it; used by TableChanged alone
}

// socket is one connection, and what it has sent that is not answered yet.
type socket struct {
	conn Conn
	id   uint64
	key  string
	part uint16

	mu       sync.Mutex // guards the fields below
	isBusy   bool       // it is in Gateway.busy
	ended    bool
	hasLanes bool          // see Conn.Interleave
	hello    *pendingHello // nil once HELLO has been answered
	calls    openCalls
	sent     route  // the route by which hello and calls were sent; zero: they have to be sent
	refusals []byte // to send before the next calls, see refuse
	own      ownStream
	states   []string // the topics whose state the client has got
}

// pendingHello is a HELLO without an answer.
type pendingHello struct {
	envelope.Envelope
	came, again time.Time
}

// New returns a gateway without sockets. links returns the number of the present mesh link to a node.
func New(router *shard.Router, clock *clock.Clock, links func(envelope.NodeID) uint64) *Gateway {
	g := &Gateway{router: router, clock: clock, links: links, busy: busySockets{all: map[*socket]struct{}{}}}
	for i := range g.shards {
		g.shards[i].conns = map[uint64]*socket{}
	}
	return g
}

const (
	helloWait  = 5 * time.Second       // how long HELLO waits for an owner
	helloAgain = time.Second           // without an answer HELLO is sent again after this time, because it may have met a full queue
	retryEvery = 50 * time.Millisecond // pause between two attempts to tell an owner about a socket
)

// lastHeard returns when the client's last bytes came. A stall between reading the clock and asking the kernel would make that too early.
func lastHeard(c Conn) time.Time {
	for {
		now := time.Now()
		if silence := c.Silence(); time.Since(now) < 10*time.Millisecond {
			return now.Add(-silence)
		}
	}
}

// Hello begins a connection.
func (g *Gateway) Hello(c Conn, h protocol.Hello) {
	key := envelope.PlayerPrefix + c.Player()
	now := time.Now()
	e := envelope.NewHello(key, g.router.Self(), c.ID(), c.Role(), h)

	// If this process was paused, the HELLO has waited in the kernel, and its client may have logged in elsewhere since. That login is later.
	e.Received = uint64(g.clock.Of(lastHeard(c)).UnixMilli()) //nolint:gosec // after 1970
	if c.Text() {
		e.Flags |= envelope.FlagText
	}

	l := &socket{
		conn:  c,
		id:    c.ID(),
		key:   key,
		part:  shard.PartitionOf(key),
		hello: &pendingHello{Envelope: e, came: now, again: now.Add(helloAgain)},
	}

	s := g.shard(l.id)
	s.mu.Lock()
	s.conns[l.id] = l
	s.mu.Unlock()

	l.mu.Lock()
	defer l.mu.Unlock()

	g.busy.add(l)
	g.follow(l)
}

// Bye reports that the player leaves for good.
func (g *Gateway) Bye(c Conn) { g.gone(g.find(c.ID()), envelope.FlagBye) }

// Closed is the last call for a connection.
func (g *Gateway) Closed(c Conn) {
	l := g.find(c.ID())
	g.gone(l, 0)
	g.forget(l)
}

// gone reports the end of a socket to the player's owner, once.
func (g *Gateway) gone(l *socket, flags envelope.Flags) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return
	}
	l.ended = true
	g.send(l, nil, time.Now(), 0) // the last refusals
	g.sayGone(envelope.NewGone(l.key, l.id, flags), time.Now().Add(goneFor))
}

// TableChanged sends what is not answered to the new owners. One goroutine calls it, after each new table.
//
// It also asks some owners to check this node's sockets. Example: an owner's table did not contain this node for a while, so the owner
// believes that its sockets are gone. Only the owner knows whether these sockets still belong to their sessions.
func (g *Gateway) TableChanged() {
	g.Sweep(time.Now())
	t := g.router.Table()
	last := g.last
	if !t.Has(g.router.Self()) {
		return
	}

	g.last = t
	switch {
	case last == nil:
	case t.Term != last.Term+1: // this node missed a table, or was not in it
		g.recheck(func(envelope.NodeID) bool { return true })
	case !slices.Equal(t.Nodes, last.Nodes):
		g.recheck(func(owner envelope.NodeID) bool { return !last.Has(owner) })
	}
}

// Linked repairs what the old link to a node may have lost, when there is a new one.
func (g *Gateway) Linked(name string) {
	g.Sweep(time.Now())
	g.recheck(func(owner envelope.NodeID) bool { return owner.Name == name })
}

// recheck calls doubt for the sockets whose players are on some nodes.
func (g *Gateway) recheck(on func(owner envelope.NodeID) bool) {
	t := g.router.Table()
	until := time.Now().Add(goneFor)
	for l := range g.all {
		if owner, ok := t.OwnerOf(l.part); ok && on(owner) {
			g.doubt(l, until)
		}
	}
}

// goneFor is how long the gateway tries to tell an owner that a socket has ended. By default, sessions do not wait longer than that
// either.
const goneFor = time.Minute

// sayGone tells the player's owner that the socket has ended. It tries again until the owner can be reached.
func (g *Gateway) sayGone(e envelope.Envelope, until time.Time) {
	if err := g.router.Route(&e); err != nil && time.Now().Before(until) {
		time.AfterFunc(retryEvery, func() { g.sayGone(e, until) })
	}
}

// Write handles a message of a player's entity to a connection: Out, AskSeen or AskOpen.
func (g *Gateway) Write(e *envelope.Envelope) {
	l := g.find(e.Conn)
	switch {
	case l == nil:
		if e.Key != "" { // tell the owner that the socket is gone
			g.sayGone(envelope.NewGone(strings.Clone(e.Key), e.Conn, 0), time.Now())
		}
	case e.Kind == envelope.AskOpen:
		if e.TTL > 0 {
			ref := e.Ref // the caller reuses the envelope
			time.AfterFunc(e.TTL, func() { g.confirm(l, ref) })
		} else {
			g.confirm(l, e.Ref)
		}

	case e.Flags.Has(envelope.FlagWelcome):
		l.mu.Lock()
		first := l.hello != nil
		if first {
			l.hello = nil
			l.own.begin(e.Offset)
		}
		l.mu.Unlock()
		if first {
			l.conn.Welcome(e.Payload)
		}
		if e.Flags.Has(envelope.FlagInterleave) { // after the replay, which would otherwise fill the outbox
			l.conn.Interleave()
		}

	case e.Flags.Has(envelope.FlagClose):
		l.mu.Lock()
		l.hello = nil // this answers HELLO too: a client that was sent away must not take over the session again
		l.mu.Unlock()
		if len(e.Payload) > 4 {
			if f, ok := protocol.ParseGoaway(e.Payload[4:]); ok {
				l.conn.Goaway(f.Code, f.Reason, f.RetryMS)
				return
			}
		}
		l.conn.Close()

	default:
		l.mu.Lock()
		defer l.mu.Unlock()

		frames := e.Payload
		gap := false
		if e.Flags.Has(envelope.FlagOwnPushes) {
			frames, gap = l.own.take(frames)
		}

		byNode := e.Flags.Has(envelope.FlagRefused)
		mayRefuse := l.calls.resent || byNode
		if e.Flags.Has(envelope.FlagInterleave) && !l.hasLanes {
			l.hasLanes = true
			l.conn.Interleave()
		}

		if l.hasLanes && l.conn.IsBlocked() {
			frames = l.answerInLanes(frames)
		} else if frames = l.calls.answered(frames); len(frames) > 0 {
			l.conn.Send(frames)
		}

		if mayRefuse {
			l.rememberRetries(frames, byNode)
		}
		if gap || e.Kind == envelope.AskSeen { // a gap: pushes were lost on the way
			_ = g.saySeen(l)
		}
	}
}

// answerInLanes names the topic of each answer, so that it waits behind the pushes of this topic and of no other. It returns the frames
// that were sent. The caller holds the socket's mutex.
func (l *socket) answerInLanes(frames []byte) []byte {
	topics := map[uint64]string{}
	for i := range l.calls.open {
		call, _ := protocol.ParseCall(l.calls.frame(&l.calls.open[i])[protocol.LengthSize:])
		topics[call.Ref] = string(call.Topic)
	}

	frames = l.calls.answered(frames)
	var marks []envelope.Mark
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		ref, isReply := protocol.Ref(frame[protocol.LengthSize:], protocol.KindReply)
		if end := len(frames) - len(rest); isReply && topics[ref] != "" {
			marks = append(marks, envelope.Mark{Start: end - len(frame), End: end, Topic: topics[ref]})
		}
	}

	l.conn.Push(frames, marks)
	return frames
}

// TakesState reports whether a connection is to get the state of a topic. That is true only once. Each repeated HELLO causes another
// state, and the topic's stream waits only for the first one. A later one could overtake pushes, or undo them.
func (g *Gateway) TakesState(conn uint64, topic string) bool {
	l := g.find(conn)
	if l == nil {
		return false
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if slices.Contains(l.states, topic) {
		return false
	}

	l.states = append(l.states, strings.Clone(topic))
	return true
}

// confirm answers an owner that asks whether a socket is still open: it sends HELLO again. If the client has closed the socket, it does
// not, even when the end has not been read yet. The client may have connected to another node.
func (g *Gateway) confirm(l *socket, ref uint64) {
	if l.conn.HungUp() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	g.sayHello(l, envelope.FlagConfirm, ref)
}

// doubt asks the player's owner to check whether a socket still belongs to the session. It tries again until the owner can be reached.
func (g *Gateway) doubt(l *socket, until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := g.saySeen(l); err != nil && time.Now().Before(until) {
		time.AfterFunc(retryEvery, func() { g.doubt(l, until) })
	}
}

// saySeen tells the player's owner how far the client has received the own stream. If the message is lost, the owner asks again. The
// caller holds the socket's mutex.
func (g *Gateway) saySeen(l *socket) error {
	if !l.own.known || l.ended {
		return nil
	}
	e := envelope.NewSeen(l.key, l.conn.ID(), l.own.at, l.conn.Age())
	return g.router.RouteToPartition(&e, l.part)
}
