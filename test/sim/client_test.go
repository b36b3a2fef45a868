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

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

const lobby = "chat:lobby"

// transferred is the amount of each transfer. A deposit adds 1, so the last digits of a balance count the deposits.
const transferred = 100_000

// client follows the protocol: it resumes its session and retries pending calls with the same refs. It checks what it receives.
type client struct {
	customer
	w         *world
	rnd       *rand.Rand
	name      string
	conn      *conn
	next      time.Duration // when it reconnects
	session   string
	ref       uint64
	open      []*call
	offset    uint64            // last offset received in the lobby's stream
	chain     *int64            // the checksum of the lobby's history that it knows; nil: none
	isCutOff  bool              // its node has said so
	heard     map[string]uint64 // the ref of each sender's last chat message
	words     map[string]bool
	said      []message // acknowledged chat messages
	refused   uint64    // calls up to this ref may be out of order, because one was rejected and retried
	busy      uint64    // the last call that hit a full queue; its rejection may hit one too
	swallowed []uint64  // the chat messages that a room has rejected without its player learning that
	isVisitor bool      // it sends BYE after its calls, and reconnects later
	isPatient bool      // it waits for WELCOME while its node runs, as the libraries do. The others log in again after 6 s
	deposits  int64     // number of acknowledged deposits
	unknown   int64     // deposits whose session was lost before their reply

	joined   span          // the call with which it has joined the lobby
	loginAt  time.Duration // when it began its session
	pushedAt time.Duration // when it last got a push of the lobby's stream
	missedAt time.Duration // when it last got "state" instead of pushes; 0: never

	ownOffset uint64 // last offset received in its own stream; 0: none, or a gap has made it void
	hasOwnGap bool   // its own stream has had a gap or a jump, and the "state" for that is due
	stateTerm uint64 // the StartTerm of its player's partition, when it last had the state of all its topics

	awaitsState  bool   // WELCOME has reported the lobby as missed, so offset is void
	resumedAfter uint64 // offset at the last HELLO
	connects     int
	degraded     []bool // the values of the push "degraded", in order
	seesDegraded bool   // according to the last WELCOME or push
	memberCount  int64  // lobby members, from the last reply to "who"

	want, balance int64 // the expected balance, and the last one that the server reported
}

// message is a line of the chat.
type message struct {
	text   string
	during span // from its call until the reply
}

type call struct {
	ref    uint64
	event  string
	name   string // identifies a call to the shop
	frame  []byte
	to     *client // recipient of a transfer
	amount int64   // what it adds to the client's account
	made   time.Duration
	sent   time.Duration // when it was last sent
	before int64         // the deposits that were acknowledged when it was made
	due    time.Duration // when it is retried; 0 while it is in flight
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
	writes        int
	closed        atomic.Bool
	goaway        protocol.Code // that has closed it
	ownOffset     uint64        // of the last push of the player's own stream that the client has read; 0: none
}

func (w *world) newConn(player string, n *node) *conn {
	w.numbers++
	k := &conn{w: w, player: player, node: n, id: w.numbers, opened: w.now(), heard: w.now()}
	w.conns = append(w.conns, k)
	return k
}

func (k *conn) ID() uint64                       { return k.id }
func (k *conn) Player() string                   { return k.player }
func (k *conn) Identity() part.Identity          { return k.w.guests[k.player] }
func (k *conn) Text() bool                       { return false }
func (k *conn) Age() time.Duration               { return k.w.now() - k.opened }
func (k *conn) HungUp() bool                     { return k.closed.Load() }
func (k *conn) Silence() time.Duration           { return 0 }
func (k *conn) IsBlocked() bool                  { return k.isBlocked }
func (k *conn) SetInPlay(bool)                   {}
func (k *conn) ChargeWithheld(_, _ int)          {}
func (k *conn) IsBehind(string) bool             { return k.isBlocked }
func (k *conn) Interleave()                      {}
func (k *conn) Close()                           { k.closed.Store(true) }
func (k *conn) Push(b []byte, _ []envelope.Mark) { k.Send(b) }
func (k *conn) Send(b []byte)                    { k.write(&k.frames, b) }
func (k *conn) Welcome(b []byte)                 { k.write(&k.welcome, b) }

// roleHolder is the only player whose token has a role.
const roleHolder = "producer"

func (k *conn) Role() string {
	if k.Identity().IsGuest {
		return part.GuestRole
	}
	if k.player == roleHolder {
		return "host"
	}
	return part.AnyRole
}

func (k *conn) Goaway(code protocol.Code, reason string, _ int64) {
	if !k.closed.Swap(true) {
		k.goaway = code
		k.w.logFor(k.player, "socket %d gets GOAWAY %s: %s", k.id, code, reason)
	}
}

func (k *conn) write(to *[]byte, b []byte) {
	if !k.closed.Load() {
		k.w.record(k.node.id.Name, k.player, b)
		k.w.clientWrites++
		k.writes++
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
	c.open = append(c.open, &call{ref: c.ref, event: event, frame: wire.AppendCall(nil, c.ref, topic, event, payload), amount: amount,
		to: to, made: c.w.now(),
		before: c.deposits, due: 1})
}

func (c *client) act() {
	w := c.w
	k := c.conn
	if (k == nil || !k.welcomed || !k.node.runs()) && len(c.open) > 0 && w.now()-c.open[0].made >= 4*time.Second {
		c.refused = c.ref // these calls may have timed out on the server, which could not report that
	}

	if k == nil {
		if n := w.slots[c.rnd.IntN(len(w.slots))]; (w.now() >= c.next || w.quiet) && n.isOpen() {
			c.connect(n)
		}
		return
	}

	if k.node.runs() {
		c.read()
	}
	if mayBeSilent := k.welcomed && len(c.open) == 0 || !k.welcomed && c.isPatient; mayBeSilent && k.node.runs() {
		k.heard = w.now()
	}

	if k.closed.Load() || k.node.dead || w.now()-k.heard > 6*time.Second {
		c.disconnect(100 * time.Millisecond)
		return
	}

	if !k.welcomed || !k.node.runs() {
		return
	}

	if !w.quiet && len(c.open) < 4 && c.rnd.IntN(w.callOdds) == 0 {
		switch to, what := w.clients[c.rnd.IntN(len(w.clients))], c.rnd.IntN(9); {
		case what > 6 && w.aims && c.rnd.IntN(2) == 0:
			c.callShop("ring")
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

// isOpen reports whether a node takes connections. A real one rejects them at once until a table lists its process.
func (n *node) isOpen() bool { return n.runs() && n.machine.Table().MemberOf(n.id) != nil }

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

	h := wire.Hello{Session: c.session, Attempt: w.numbers}
	if c.session == "" {
		c.loginAt = w.now()
	} else {
		h.Ref = c.ref
		c.resumedAfter = c.offset
		h.Seen = []wire.Seen{{Topic: lobby, Offset: c.offset}}
		if c.awaitsState {
			h.Seen[0].Offset = wire.ForkedOffset
		}
		if c.ownOffset != 0 {
			h.Seen = append(h.Seen, wire.Seen{Offset: c.ownOffset})
		}
		for i := 0; c.isCutOff && i < len(h.Seen); i++ {
			h.Seen[i].Offset = wire.ForkedOffset
		}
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
		f, _ := wire.ParseWelcome(welcome[wire.LengthSize:])
		if c.session != "" && c.session != f.Session && !(c.isVisitor && w.hasForkSince(c.loginAt)) {
			w.fail("%s has lost its session", c.name)
		}
		k.welcomed = true
		c.awaitsState = slices.Contains(f.Missed, wire.Missed{Topic: lobby, Missed: true})
		c.isCutOff = false
		c.seesDegraded = f.Degraded
		c.session = f.Session
		c.continueStreams(f)
	}

	for len(b) > 0 {
		n := wire.LengthSize + int(binary.BigEndian.Uint32(b))
		if r, ok := wire.ParseReply(b[wire.LengthSize:n]); ok {
			k.heard = w.now()
			c.answered(r)
		} else if p, ok := wire.ParsePush(b[wire.LengthSize:n]); ok && string(p.Topic) == lobby {
			c.pushed(p)
		} else if ok && string(p.Event) == "degraded" {
			fields := part.Payload(p.Payload).Fields()
			c.seesDegraded = fields.Bool("on")
			if !fields.Bool("cut_off") {
				c.degraded = append(c.degraded, c.seesDegraded)
			} else {
				c.isCutOff = true
			}
		} else if ok && len(p.Topic) == 0 && p.Offset != 0 {
			k.checkOwnStream(p)
			c.ownOffset = p.Offset
			c.hasOwnGap = c.hasOwnGap || string(p.Event) == wire.EventOffsetReset
		}
		b = b[n:]
	}
}

func (c *client) answered(r wire.Reply) {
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
		if isExplained := c.w.hasForkSince(o.made) || c.mayHaveLostSeat(); o.event != "say" || !isExplained {
			c.w.fail("%s: %s (ref %d) returned %s, want ok", c.name, o.event, o.ref, r.Status)
		}
	case o.event == "say":
		c.said = append(c.said, message{text: fmt.Sprint(c.name, " ", o.ref), during: span{from: o.made, until: c.w.now()}})
	case o.event == "join":
		c.joined = span{from: o.made, until: c.w.now()}
		c.chain = nil // the reply has the room's state
	case o.event == "balance":
		c.balance = f.Int("balance")
	default:
		c.want += o.amount
		if o.to != nil {
			o.to.want -= o.amount
		}
	}
}

// judgeBalance checks that no durable change is ever undone: a balance includes every deposit that was acknowledged before its call.
func (c *client) judgeBalance(o *call, balance int64) {
	least := o.before
	if o.amount == 1 {
		least++
		c.deposits++
	}
	wasGuessed := c.w.guesses.overlap(span{from: o.made, until: c.w.now()})
	mayBeStale := o.event == "balance" && (wasGuessed || c.w.cfg.ServesWhenCutOff && c.w.hasForkSince(o.made))
	if balance%transferred < least && !mayBeStale {
		c.w.fail("%s: %s (ref %d) shows %d deposits, want at least the %d acknowledged", c.name, o.event, o.ref, balance%transferred, least)
	}

	notBefore := o.made
	if o.event == "balance" { // it shows earlier changes
		notBefore = 0
	}
	c.w.checkDurable(envelope.PlayerPrefix+c.name, fmt.Sprint("the balance ", balance), notBefore, func(s state.Sections) bool {
		account := part.Payload(s[state.PlayerPartPrefix+"bank:"]).Fields()
		return account.Int("balance")%transferred >= balance%transferred
	})
}

// pushed checks the lobby's stream: no gaps, no duplicates, and each sender's messages in order. Across a fork it may rewind.
func (c *client) pushed(p wire.Push) {
	w := c.w
	if p.Offset == 0 && string(p.Event) != "state" { // a fork may have undone the whole stream
		return
	}

	c.logf("push %d %s", p.Offset, p.Event)
	c.checkChain(p)
	before, isAcrossFork := c.offset, w.hasForkSince(c.pushedAt-staleTime)
	c.offset, c.pushedAt = p.Offset, w.now()
	if string(p.Event) == "state" {
		if c.awaitsState { // a HELLO that the gateway had to repeat may have got some pushes at first, and then "state"
			before = c.resumedAfter
		}
		c.awaitsState = false
		c.stateTerm = c.latestStartTerm()
		c.checkState(before, isAcrossFork)
		return
	}

	if before != 0 && p.Offset != before+1 && !isAcrossFork {
		w.fail("%s received offset %d after %d, want consecutive offsets", c.name, p.Offset, before)
	}
	if string(p.Event) == "said" {
		f := part.Payload(p.Payload).Fields()
		c.checkOrder(f.Text("text"))
	}
}

// checkState checks that a gap or a fork explains why the client gets "state" instead of the pushes after an offset.
func (c *client) checkState(after uint64, isAcrossFork bool) {
	isBeyondHistory := c.offset > after+uint64(stream.MaxPushes.Value())
	mayBeOfLostRoom := c.mayHaveLostSeat() && !stream.IsAfterJump(after)
	if !isBeyondHistory && !isAcrossFork && !c.hasOwnGap && !mayBeOfLostRoom {
		c.w.fail("%s received state at offset %d after %d, want the pushes, which the room still has", c.name, c.offset, after)
	}
	c.missedAt = c.w.now()
	c.hasOwnGap = false
}

func (c *client) checkOrder(word string) {
	w := c.w
	name, number, _ := strings.Cut(word, " ")
	ref, _ := strconv.ParseUint(number, 10, 64)
	speaker := w.clients[slices.IndexFunc(w.clients, func(o *client) bool { return o.name == name })]
	refused := max(speaker.refused, speaker.busy)
	// Those that were swallowed together are retried in order. Only a later one that got through may overtake them.
	hasLostPlace := ref <= refused || slices.Contains(speaker.swallowed, ref) && !slices.Contains(speaker.swallowed, c.heard[name])

	if isWrong := c.words[word] || ref < c.heard[name] && !hasLostPlace; isWrong && !speaker.wasSaidNearFork(word, ref) {
		w.fail("%s received %q after ref %d (duplicate: %v), want each message once and in order", c.name, word, c.heard[name], c.words[word])
	}

	c.words[word] = true
	c.heard[name] = ref
}

func (c *client) wasSaidNearFork(word string, ref uint64) bool {
	return slices.ContainsFunc(c.said, func(m message) bool { return m.text == word && c.w.forks.overlap(m.during) }) ||
		slices.ContainsFunc(c.open, func(o *call) bool { return o.ref == ref && c.w.hasForkSince(o.made) })
}

// hasLost reports whether an acknowledged message has not arrived, and neither "state" nor a fork explains that.
func (c *client) hasLost(m message) bool {
	isReplacedByState := m.during.from < c.missedAt
	return !c.words[m.text] && !c.isVisitor && !isReplacedByState && !c.w.forks.overlap(m.during) && !c.mayHaveLostSeat()
}

// mayHaveLostSeat reports whether a fork may have undone the client's join of the lobby.
func (c *client) mayHaveLostSeat() bool { return c.w.forks.overlap(c.joined) }

func (c *client) hasMissed() bool { return c.missedAt != 0 }
