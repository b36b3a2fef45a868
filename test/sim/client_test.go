package sim

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

const lobby = "chat:lobby"

// transferred is the amount of each transfer. A deposit adds 1, so the last digits of a balance count the deposits.
const transferred = 100_000

// client plays as the protocol asks: it resumes its session and sends open calls again under their refs. It judges what it is told.
type client struct {
	customer
	w         *world
	rnd       *rand.Rand
	name      string
	conn      *conn
	next      time.Duration // when it connects again
	session   string
	ref       uint64
	open      []*call
	offset    uint64            // of the lobby's stream
	heard     map[string]uint64 // the ref of the last word of each speaker
	words     map[string]bool
	said      []string // words that were acknowledged
	refused   uint64   // calls up to this ref may be out of order, because one was refused and sent again
	busy      uint64   // the last call that met a full queue. Its refusal may meet one too.
	missed    bool
	isVisitor bool  // it says goodbye after its calls, and comes back later
	deposits  int64 // that were acknowledged
	unknown   int64 // deposits whose session was lost before their answer

	connects     int
	degraded     []bool // the values of the push "degraded", in order
	seesDegraded bool   // by the last WELCOME or push
	memberCount  int64  // of the lobby, from the last reply to "who"

	want, balance int64 // what the account must have, and what the server said last
}

type call struct {
	ref    uint64
	event  string
	name   string // of a call to the shop
	frame  []byte
	to     *client // of a transfer
	amount int64   // what it adds to the client's account
	made   time.Duration
	sent   time.Duration // last
	before int64         // the deposits that were acknowledged when it was made
	due    time.Duration // when it is sent again; 0: it is on its way
}

// conn implements gateway.Conn.
type conn struct {
	w             *world
	player        string
	isBlocked     bool // the client does not read
	node          *node
	id            uint64
	opened, heard time.Duration
	frames        []byte
	welcome       []byte
	welcomed      bool
	closed        atomic.Bool
}

func (w *world) newConn(player string, n *node) *conn {
	w.numbers++
	return &conn{w: w, player: player, node: n, id: w.numbers, opened: w.now(), heard: w.now()}
}

func (k *conn) ID() uint64                       { return k.id }
func (k *conn) Player() string                   { return k.player }
func (k *conn) Identity() part.Identity          { return part.Identity{} }
func (k *conn) Role() string                     { return part.AnyRole }
func (k *conn) Text() bool                       { return false }
func (k *conn) Age() time.Duration               { return k.w.now() - k.opened }
func (k *conn) HungUp() bool                     { return k.closed.Load() }
func (k *conn) Silence() time.Duration           { return 0 }
func (k *conn) IsBlocked() bool                  { return k.isBlocked }
func (k *conn) SetInPlay(bool)                   {}
func (k *conn) Interleave()                      {}
func (k *conn) Close()                           { k.closed.Store(true) }
func (k *conn) Push(b []byte, _ []envelope.Mark) { k.Send(b) }
func (k *conn) Send(b []byte)                    { k.write(&k.frames, b) }
func (k *conn) Welcome(b []byte)                 { k.write(&k.welcome, b) }

func (k *conn) Goaway(code protocol.Code, reason string, _ int64) {
	if !k.closed.Swap(true) {
		k.w.logFor(k.player, "GOAWAY %s: %s", code, reason)
	}
}

func (k *conn) write(to *[]byte, b []byte) {
	if !k.closed.Load() {
		k.w.record(k.node.id.Name, k.player, b)
		*to = append(*to, b...)
	}
}

func (c *client) logf(format string, args ...any) { c.w.logFor(c.name, format, args...) }

func (w *world) logFor(player, format string, args ...any) {
	if *follow == envelope.PlayerPrefix+player {
		w.logf("  "+player+": "+format, args...)
	}
}

func (c *client) call(topic, event string, payload part.Payload, amount int64, to *client) {
	c.ref++
	c.open = append(c.open, &call{ref: c.ref, event: event, frame: protocol.AppendCall(nil, c.ref, topic, event, payload), amount: amount,
		to: to, made: c.w.now(),
		before: c.deposits, due: 1})
}

func (c *client) act() {
	w := c.w
	k := c.conn
	if (k == nil || !k.welcomed || !k.node.runs()) && len(c.open) > 0 && w.now()-c.open[0].made >= 4*time.Second {
		c.refused = c.ref // the server may have given these calls up, and could not say so
	}

	if k == nil {
		if n := w.slots[c.rnd.IntN(len(w.slots))]; (w.now() >= c.next || w.quiet) && n.runs() {
			c.connect(n)
		}
		return
	}

	if k.node.runs() {
		c.read()
	}
	if len(c.open) == 0 && k.welcomed && k.node.runs() {
		k.heard = w.now()
	}

	if k.closed.Load() || k.node.dead || w.now()-k.heard > 6*time.Second {
		c.disconnect(100 * time.Millisecond)
		return
	}

	if !k.welcomed || !k.node.runs() {
		return
	}

	if !w.quiet && len(c.open) < 4 && c.rnd.IntN(24) == 0 {
		switch to, what := w.clients[c.rnd.IntN(len(w.clients))], c.rnd.IntN(9); {
		case what > 6:
			c.callShop([]string{"sell", "sell", "sell", "order", "order", "open", "open", "buy"}[c.rnd.IntN(8)])
		case what == 6:
			c.call("bank:", "balance", nil, 0, nil)
		case what < 3 && c.isVisitor:
			c.leave()
			return
		case what == 0 && to != c:
			c.call("bank:", "transfer", part.NewMap().Text("to", to.name).Int("amount", transferred).Payload(), -transferred, to)
		case what < 3:
			c.say()
		default:
			c.call("bank:", "deposit", part.NewMap().Int("amount", 1).Payload(), 1, nil)
		}
	}

	for _, o := range c.open {
		if o.due != 0 && o.due <= w.now() {
			o.due = 0
			o.sent = w.now()
			k.node.core.Gateway.Frames(k, o.frame)
		}
	}
}

func (c *client) say() {
	c.call(lobby, "say", part.NewMap().Text("text", fmt.Sprint(c.name, " ", c.ref+1)).Payload(), 0, nil)
}

func (c *client) isWaiting() bool { return len(c.open) > 0 || c.conn == nil || !c.conn.welcomed }

func (c *client) leave() {
	if len(c.open) == 0 {
		c.conn.node.core.Gateway.Bye(c.conn)
		c.session = ""
		c.disconnect(time.Duration(c.rnd.Int64N(int64(6 * time.Second))))
	}
}

// disconnect closes the socket. The client reconnects after the pause.
func (c *client) disconnect(pause time.Duration) {
	c.conn.Close()
	if !c.conn.node.dead {
		c.conn.node.core.ConnClosed(c.conn)
	}
	c.conn, c.next = nil, c.w.now()+pause
}

func (c *client) connect(n *node) {
	w := c.w
	c.connects++
	c.logf("connects to %s", n.id.Name)
	c.conn = w.newConn(c.name, n)

	h := protocol.Hello{Session: c.session, Attempt: w.numbers}
	if c.session != "" {
		h.Ref = c.ref
		h.Seen = []protocol.Seen{{Topic: lobby, Offset: c.offset}}
	}

	n.core.Gateway.Hello(c.conn, h)
	for _, o := range c.open {
		o.due = 1
	}
}

func (c *client) read() {
	w := c.w
	k := c.conn
	b := k.frames

	welcome := k.welcome
	if welcome != nil {
		k.frames = nil
	}

	if welcome == nil {
		return
	}

	if !k.welcomed {
		f, _ := protocol.ParseWelcome(welcome[protocol.LengthSize:])
		if c.session != "" && c.session != f.Session && !(c.isVisitor && w.forks) {
			w.fail("%s has lost its session", c.name)
		}
		k.welcomed = true
		c.seesDegraded = f.Degraded
		c.session = f.Session
	}

	for len(b) > 0 {
		n := protocol.LengthSize + int(binary.BigEndian.Uint32(b))
		if r, ok := protocol.ParseReply(b[protocol.LengthSize:n]); ok {
			k.heard = w.now()
			c.answered(r)
		} else if p, ok := protocol.ParsePush(b[protocol.LengthSize:n]); ok && string(p.Topic) == lobby {
			c.pushed(p)
		} else if ok && string(p.Event) == "degraded" {
			fields := part.Payload(p.Payload).Fields()
			c.seesDegraded = fields.Bool("on")
			c.degraded = append(c.degraded, c.seesDegraded)
		}
		b = b[n:]
	}
}

func (c *client) answered(r protocol.Reply) {
	i := slices.IndexFunc(c.open, func(o *call) bool { return o.ref == r.Ref })
	if i < 0 {
		return
	}

	o, f := c.open[i], part.Payload(r.Payload).Fields()
	c.logf("%s %d: %s, balance %d", o.event, r.Ref, r.Status, f.Int("balance"))
	if o.event == "work" && c.w.noteWorkAnswer(o, r) {
		c.open = slices.Delete(c.open, i, i+1)
		return
	}
	if r.Status.Class() == protocol.ClassRetry {
		o.due = c.w.now() + 200*time.Millisecond
		c.refused = max(c.refused, o.ref)
		return
	}

	c.open = slices.Delete(c.open, i, i+1)
	if o.event == "who" {
		c.memberCount = f.Int("count")
		return
	}
	if c.noteShopAnswer(o, r) {
		return
	}
	if r.Status == protocol.CodeOK && o.event != "say" && o.event != "join" {
		c.judgeBalance(o, f.Int("balance"))
	}

	switch {
	case r.Status == protocol.CodeSessionLost && c.isVisitor:
		c.unknown += o.amount
	case r.Status != protocol.CodeOK:
		if o.event != "say" || !c.w.forks {
			c.w.fail("%s: %s %d is answered %s", c.name, o.event, o.ref, r.Status)
		}
	case o.event == "say":
		c.said = append(c.said, fmt.Sprint(c.name, " ", o.ref))
	case o.event == "balance":
		c.balance = f.Int("balance")
	default:
		c.want += o.amount
		if o.to != nil {
			o.to.want -= o.amount
		}
	}
}

// judgeBalance checks that no durable answer is ever undone: a balance has every deposit that was acknowledged before its call.
func (c *client) judgeBalance(o *call, balance int64) {
	least := o.before
	if o.amount == 1 {
		least++
		c.deposits++
	}
	mayBeStale := o.event == "balance" && (c.w.guesses || c.w.cfg.ServesWhenCutOff && c.w.forks)
	if balance%transferred < least && !mayBeStale {
		c.w.fail("%s: %s %d shows %d deposits, but %d were acknowledged", c.name, o.event, o.ref, balance%transferred, least)
	}
}

// pushed checks the lobby's stream: no gap, nothing twice, and each speaker's words in order. After a loss the stream may go back.
func (c *client) pushed(p protocol.Push) {
	w := c.w
	before := c.offset
	if p.Offset == 0 {
		return
	}

	c.logf("push %d %s", p.Offset, p.Event)
	c.offset = p.Offset
	if w.forks || string(p.Event) == "state" {
		c.missed = true
		return
	}
	if before != 0 && p.Offset != before+1 {
		w.fail("%s gets push %d after %d", c.name, p.Offset, before)
	}
	if string(p.Event) != "said" {
		return
	}

	f := part.Payload(p.Payload).Fields()
	word := f.Text("text")
	name, number, _ := strings.Cut(word, " ")
	ref, _ := strconv.ParseUint(number, 10, 64)
	speaker := w.clients[slices.IndexFunc(w.clients, func(o *client) bool { return o.name == name })]
	refused := max(speaker.refused, speaker.busy)

	if c.words[word] || ref < c.heard[name] && ref > refused {
		w.fail("%s hears %q after %d; twice: %v", c.name, word, c.heard[name], c.words[word])
	}

	c.words[word] = true
	c.heard[name] = ref
}
