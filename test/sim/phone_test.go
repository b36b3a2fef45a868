package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/game"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/part/branch"
	"gamed/internal/wire"
	"gamed/protocol"
)

// phone is a well-behaved client behind a network with latency. It resumes its session and retries its calls.
type phone struct {
	w       *world
	name    string
	topic   string        // the default for its calls
	latency time.Duration // one way
	onPush  func(wire.Push)

	onWelcome func(wire.Welcome) // may be nil

	conn     *conn
	retryAt  time.Duration // when it reconnects
	up, down []frame       // in flight on conn
	session  string
	offsets  map[string]uint64 // the last offset of each stream
	isCutOff bool              // its node has said so
	ref      uint64
	open     []*phoneCall
	retries  int // number of reconnects and retried calls

	highestSentRef uint64
	sessions       uint64
	missedOwnAt    int64         // when WELCOME last reported a gap in the own stream, in Unix nanoseconds
	lostFramesAt   time.Duration // when a socket last closed with frames on their way to the phone
	lastGoaway     protocol.Code // of the last socket that a node has closed while the phone was using it
	sockets        int
	hasLeft        bool
	ignoresInput   bool
}

type phoneCall struct {
	ref          uint64
	topic, event string
	frame        []byte
	made         time.Duration
	due          time.Duration // when it is sent; 0 while it is in flight
	onReply      func(code protocol.Code, payload part.Payload)
}

func (w *world) addPhone(name, topic string, latency time.Duration) *phone {
	p := &phone{w: w, name: name, topic: topic, latency: latency, onPush: func(wire.Push) {}, offsets: map[string]uint64{"": 0}}
	w.phones = append(w.phones, p)
	return p
}

func (p *phone) call(event string, payload any, onReply func(protocol.Code, part.Payload)) {
	p.callTopic(p.topic, event, payload, onReply)
}

func (p *phone) callTopic(topic, event string, payload any, onReply func(protocol.Code, part.Payload)) {
	p.ref++
	p.w.calls++
	frame := wire.AppendCall(nil, p.ref, topic, event, game.Encode(payload))
	p.open = append(p.open, &phoneCall{ref: p.ref, topic: topic, event: event, frame: frame, made: p.w.now(), due: 1, onReply: onReply})
}

// cast does nothing without a connection.
func (p *phone) cast(topic, event string, payload any) {
	if p.conn != nil && p.conn.welcomed {
		p.send(wire.AppendCall(nil, 0, topic, event, game.Encode(payload)))
	}
}

func (p *phone) send(frames []byte) {
	k := p.conn
	p.w.logFor(p.name, "sends %q", frames)
	p.up = append(p.up, frame{at: p.w.now() + p.latency, do: func() { k.node.core.Gateway.Frames(k, frames) }})
}

// disconnect closes the socket, if there is one. The phone resumes after the pause.
func (p *phone) disconnect(pause time.Duration) {
	if p.conn != nil {
		p.conn.hangUp()
		if len(p.down) > 0 {
			p.lostFramesAt = p.w.now()
		}
		p.conn, p.up, p.down = nil, nil, nil
		p.retryAt = p.w.now() + pause
		p.retries++
	}
}

// leave switches the phone off for good.
func (p *phone) leave(saysBye bool) {
	if k := p.conn; saysBye && k != nil && k.node.runs() {
		k.node.core.Gateway.Bye(k)
	}
	p.disconnect(0)
	p.hasLeft = true
}

// callAll makes the same call on all phones, and waits for their replies, which must be ok.
func (w *world) callAll(event string, payload any, phones ...*phone) []part.Payload {
	replies := make([]part.Payload, len(phones))
	pending := len(phones)
	for i, p := range phones {
		p.call(event, payload, func(code protocol.Code, reply part.Payload) {
			if code != protocol.CodeOK {
				w.fail("%s: %s returned %s: %q", p.name, event, code, reply)
			}
			replies[i] = reply
			pending--
		})
	}

	if !w.run(time.Minute, func() bool { return pending == 0 }) {
		w.fail("%s has no reply after a minute", event)
	}
	return replies
}

// silenceLimit is the time within which a client in play notices a silent node.
const silenceLimit = 6 * time.Second

func (p *phone) act() {
	w, k := p.w, p.conn
	if k == nil {
		if n := w.slots[w.noise.IntN(len(w.slots))]; w.now() >= p.retryAt && n.acceptsPlayers() {
			p.connect(n)
		}
		return
	}

	if k.node.runs() {
		k.heard = w.now()
		p.receive()
		w.deliverDue(&p.up)
	}
	w.deliverDue(&p.down)

	isClosed := k.closed.Load() || k.node.dead && !k.node.dark
	if isClosed || w.now()-k.heard > silenceLimit {
		p.lastGoaway = k.goaway
		p.disconnect(100*time.Millisecond + 4*p.latency) // for the handshake too
		return
	}

	for _, c := range p.open {
		if k.welcomed && c.due != 0 && c.due <= w.now() {
			c.due = 0
			p.highestSentRef = max(p.highestSentRef, c.ref)
			p.send(c.frame)
		}
	}
}

func (w *world) deliverDue(queue *[]frame) {
	for len(*queue) > 0 && (*queue)[0].at <= w.now() {
		next := (*queue)[0]
		*queue = (*queue)[1:]
		next.do()
	}
}

func (p *phone) connect(n *node) {
	p.conn = p.w.newConn(p.name, n)
	p.sockets++
	hello := wire.Hello{Session: p.session, Attempt: p.conn.id}
	if p.session != "" {
		hello.Ref = p.highestSentRef
		for topic, offset := range sched.Range(p.offsets) {
			if p.isCutOff {
				offset = wire.ForkedOffset
			}
			hello.Seen = append(hello.Seen, wire.Seen{Topic: topic, Offset: offset})
		}
	}

	p.w.logFor(p.name, "connects to %s with %v", n.id.Name, hello.Seen)
	n.core.Gateway.Hello(p.conn, hello)
	for _, c := range p.open {
		c.due = 1
	}
}

// receive queues the node's output for delivery to the phone.
func (p *phone) receive() {
	k := p.conn
	if p.ignoresInput || k.welcome == nil || k.welcomed && len(k.frames) == 0 {
		return
	}

	frames := k.frames
	k.frames = nil
	p.down = append(p.down, frame{at: p.w.now() + p.latency, do: func() {
		if !k.welcomed {
			k.welcomed = true
			p.handleWelcome(k.welcome)
		}
		eachFrame(frames, p.handleReply, func(push wire.Push) {
			k.checkOwnStream(push)
			p.handlePush(push)
		})
	}})
}

func (p *phone) handleWelcome(frame []byte) {
	welcome, _ := wire.ParseWelcome(frame[wire.LengthSize:])
	p.w.logFor(p.name, "is welcomed: resumed %v, missed %v", welcome.Resumed, welcome.Missed)
	p.isCutOff = false
	for _, m := range welcome.Missed {
		if m.Missed && m.Topic != "" {
			delete(p.offsets, m.Topic)
		}
	}
	if p.onWelcome != nil {
		p.onWelcome(welcome)
	}
	if welcome.Session != p.session {
		p.session = welcome.Session
		p.sessions++
	}
	if slices.Contains(welcome.Missed, wire.Missed{Topic: "", Missed: true}) {
		p.missedOwnAt = time.Now().UnixNano()
	}
}

func (p *phone) handlePush(push wire.Push) {
	p.w.logFor(p.name, "gets %q %d %s %.200q", push.Topic, push.Offset, push.Event, push.Payload)
	p.onPush(push)
	if fields := part.Payload(push.Payload).Fields(); string(push.Event) == wire.EventDegraded && fields.Bool("cut_off") {
		p.isCutOff = true
	}
	if push.Offset > 0 {
		p.offsets[string(push.Topic)] = push.Offset
	}
}

// branchOf returns the topic that a player joins: its branch, if the room has any.
func branchOf(topic, player string) string {
	if location, hasBranches := branch.ParseTopic(topic); hasBranches {
		return fmt.Sprint(topic, ".", xxhash.Sum64String(player)%uint64(location.Branches))
	}
	return topic
}

func (p *phone) handleReply(reply wire.Reply) {
	i := slices.IndexFunc(p.open, func(c *phoneCall) bool { return c.ref == reply.Ref })
	if i < 0 {
		return
	}

	c := p.open[i]
	p.w.logFor(p.name, "%s %d returns %s %.200q", c.event, c.ref, reply.Status, reply.Payload)
	if reply.Status.Class() == protocol.ClassRetry {
		c.due = p.w.now() + 150*time.Millisecond + time.Duration(p.w.noise.Int64N(int64(50*time.Millisecond)))
		p.retries++
		return
	}
	p.open = slices.Delete(p.open, i, i+1)
	if fields := part.Payload(reply.Payload).Fields(); c.event == "join" && reply.Status == protocol.CodeOK {
		p.offsets[c.topic] = max(p.offsets[c.topic], uint64(fields.Int("offset")))
	}
	c.onReply(reply.Status, reply.Payload)
}

func eachFrame(frames []byte, onReply func(wire.Reply), onPush func(wire.Push)) {
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		if reply, ok := wire.ParseReply(frame[wire.LengthSize:]); ok {
			onReply(reply)
		} else if push, ok := wire.ParsePush(frame[wire.LengthSize:]); ok {
			onPush(push)
		}
	}
}

func (n *node) acceptsPlayers() bool { return n.runs() && !n.draining && n.w.now() < n.lease }

func (k *conn) sessionID() string {
	welcome, _ := wire.ParseWelcome(k.welcome[wire.LengthSize:])
	return welcome.Session
}

// hangUp closes the client's end. The node notices that when it runs.
func (k *conn) hangUp() {
	k.Close()
	k.node.afterInput = append(k.node.afterInput, func() { k.node.core.ConnClosed(k) })
}
