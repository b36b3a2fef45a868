package sim

import (
	"slices"
	"time"

	"gamed/game"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// phone is a well-behaved client of one topic, behind a network with latency. It resumes its session and retries its calls.
type phone struct {
	w       *world
	name    string
	topic   string
	latency time.Duration // one way
	onPush  func(event string, payload part.Payload)

	conn     *conn
	retryAt  time.Duration // when it reconnects
	up, down []frame       // in flight on conn
	session  string
	offset   uint64
	ref      uint64
	open     []*phoneCall
	retries  int // number of reconnects and retried calls
}

type phoneCall struct {
	ref     uint64
	frame   []byte
	due     time.Duration // when it is sent; 0 while it is in flight
	onReply func(code protocol.Code, payload part.Payload)
}

func (w *world) addPhone(name, topic string, latency time.Duration) *phone {
	p := &phone{w: w, name: name, topic: topic, latency: latency, onPush: func(string, part.Payload) {}}
	w.actors = append(w.actors, p.act)
	return p
}

func (p *phone) call(event string, payload any, onReply func(protocol.Code, part.Payload)) {
	p.ref++
	frame := protocol.AppendCall(nil, p.ref, p.topic, event, game.Encode(payload))
	p.open = append(p.open, &phoneCall{ref: p.ref, frame: frame, due: 1, onReply: onReply})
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
		k.hangUp()
		p.conn, p.up, p.down = nil, nil, nil
		p.retryAt = w.now() + 100*time.Millisecond + 4*p.latency // for the handshake too
		p.retries++
		return
	}

	for _, c := range p.open {
		if k.welcomed && c.due != 0 && c.due <= w.now() {
			c.due = 0
			p.up = append(p.up, frame{at: w.now() + p.latency, do: func() { k.node.core.Gateway.Frames(k, c.frame) }})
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
	hello := protocol.Hello{Session: p.session, Attempt: p.conn.id}
	if p.session != "" {
		hello.Seen = []protocol.Seen{{Topic: p.topic, Offset: p.offset}}
	}

	n.core.Gateway.Hello(p.conn, hello)
	for _, c := range p.open {
		c.due = 1
	}
}

// receive queues the node's output for delivery to the phone.
func (p *phone) receive() {
	k := p.conn
	if k.welcome == nil || k.welcomed && len(k.frames) == 0 {
		return
	}

	frames := k.frames
	k.frames = nil
	p.down = append(p.down, frame{at: p.w.now() + p.latency, do: func() {
		k.welcomed = true
		p.session = k.sessionID()
		eachFrame(frames, p.handleReply, func(push protocol.Push) {
			if string(push.Topic) == p.topic && push.Offset > 0 {
				p.offset = push.Offset
			}
			p.onPush(string(push.Event), push.Payload)
		})
	}})
}

func (p *phone) handleReply(reply protocol.Reply) {
	i := slices.IndexFunc(p.open, func(c *phoneCall) bool { return c.ref == reply.Ref })
	if i < 0 {
		return
	}

	c := p.open[i]
	if reply.Status.Class() == protocol.ClassRetry {
		c.due = p.w.now() + 200*time.Millisecond
		p.retries++
		return
	}
	p.open = slices.Delete(p.open, i, i+1)
	c.onReply(reply.Status, reply.Payload)
}

func eachFrame(frames []byte, onReply func(protocol.Reply), onPush func(protocol.Push)) {
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		if reply, ok := protocol.ParseReply(frame[protocol.LengthSize:]); ok {
			onReply(reply)
		} else if push, ok := protocol.ParsePush(frame[protocol.LengthSize:]); ok {
			onPush(push)
		}
	}
}

func (n *node) acceptsPlayers() bool { return n.runs() && !n.draining && n.w.now() < n.lease }

func (k *conn) sessionID() string {
	welcome, _ := protocol.ParseWelcome(k.welcome[protocol.LengthSize:])
	return welcome.Session
}

// hangUp closes the client's end. The node notices that when it runs.
func (k *conn) hangUp() {
	k.Close()
	k.node.afterInput = append(k.node.afterInput, func() { k.node.core.ConnClosed(k) })
}
