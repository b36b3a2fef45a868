package relay

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// writer is one goroutine with its topics.
type writer struct {
	all    *Relays
	topics map[string]*relay
	conns  map[uint64][]seat            // by connection. A map for each would take 300 bytes
	had    map[uint64]map[string]uint64 // by connection and topic: the offset that the connection had when it was detached
	holds  map[*attached]bool           // members whose stream is held back, see held
	early  map[uint64]map[string]uint64 // by connection and topic: the offset in an answer that passed before the Attach came
	behind map[*relay]bool              // topics that miss pushes
	absent map[absent]bool
	group  group

	namedMark [1]envelope.Mark // for pushToNamed, so that it allocates nothing
	askedRoll time.Time        // when the homes were last asked for absent members
}

// relay has one topic's members on this node.
type relay struct {
	topic   string
	last    uint64 // the offset up to which the relay has all pushes
	known   uint64 // the largest offset that the home has mentioned
	term    uint64 // the term of the newest home. Messages of an older home are ignored
	asked   time.Time
	members map[string]*attached // by player
	order   []*attached          // the same, roughly as they came. So their sockets lie in memory, and writing in this order is faster
}

type attached struct {
	name   string
	index  int // in relay.order
	conn   uint64
	sink   Sink
	from   uint64 // the client has the pushes up to this offset
	held   *held  // nil: the stream is not held back
	missed bool   // the stream begins with the topic's state, not with the answer to join or a replay
}

func (r *writer) run(box *actor.Mailbox[relayItem]) {
	var batch []relayItem
	alarm := time.NewTimer(time.Hour)
	defer alarm.Stop()

	var ok bool
	for {
		if batch, ok = box.Take(batch, alarm.C); !ok {
			return
		}
		if len(batch) > 0 && r.isForCrowd(&batch[len(batch)-1].env) {
			time.Sleep(linger)
			batch = append(batch, box.Remove(func(*relayItem) bool { return true })...)
		}
		for i := 0; i < len(batch); {
			i += r.handle(batch[i:])
		}
		for rl := range r.behind { // asked again and again, because a question or its answer may be lost
			r.ask(rl)
		}

		r.askForAbsent()
		r.openOverdue()
		alarm.Reset(time.Hour)
		if len(r.behind)+len(r.absent)+len(r.holds) > 0 {
			alarm.Reset(askEvery)
		}
	}
}

// A push to a crowd waits a moment for the pushes that follow it, such as the other lines of a chat's window. Each of them would cost
// another write to every socket, and writing to so many takes 50 ms or more.
const (
	crowd  = 4096                 // members on this node
	linger = 2 * time.Millisecond // a longer one lets the caches go cold
)

func (r *writer) isForCrowd(e *envelope.Envelope) bool {
	rl, isForAll := r.topics[e.Topic], e.Kind == envelope.Push && e.Receivers() == ""
	return isForAll && rl != nil && len(rl.members) >= crowd
}

// handle handles the first item, together with the pushes of the same topic that follow it. It returns the number of items handled.
func (r *writer) handle(items []relayItem) int {
	it := &items[0]
	n := 1
	switch {
	case it.gone != 0:
		for _, s := range r.conns[it.gone] {
			r.forget(r.topics[s.topic], s.name, it.gone)
		}
		delete(r.conns, it.gone)
		delete(r.had, it.gone)
		delete(r.early, it.gone)

	case it.opened != 0:
		r.opened(it.opened, it.env.Topic, it.env.Offset)
	case it.ask != nil:
		for topic, rl := range r.topics {
			if it.ask(topic) {
				r.ask(rl)
			}
		}

	case r.stale(&it.env):
	case it.env.Kind == envelope.RollCall:
		envelope.Open(&it.env, func(page *stream.RollCall) { r.roll(stream.Source{Topic: it.env.Topic, Term: it.env.Term}, page) })
	case it.env.Kind == envelope.Attach:
		r.attach(&it.env)
	case it.env.Kind == envelope.Detach:
		r.detach(it.env.Topic, it.env.Member(), it.env.Conn)

	case it.env.Kind == envelope.Position:
		r.gapRead(it.env.Topic)
		if rl := r.topics[it.env.Topic]; rl != nil {
			r.missing(rl, it.env.Offset)
		}

	case it.env.Kind == envelope.Skip:
		if rl := r.topics[it.env.Topic]; rl != nil {
			r.skip(rl, it.env.Offset)
		}
	case it.env.Kind == envelope.Push:
		for n < len(items) && items[n].env.Kind == envelope.Push && items[n].env.Topic == it.env.Topic {
			n++
		}
		r.pushes(items[:n])
	}
	return n
}

// stale reports whether a message comes from an old home that another has replaced. The old home may be paused and not know it. Its
// messages can be ignored: the new home has announced the stream's position and the members.
func (r *writer) stale(e *envelope.Envelope) bool {
	rl := r.topics[e.Topic]
	if rl == nil {
		return false
	}

	if e.Term < rl.term {
		if e.Kind == envelope.Position {
			r.gapRead(rl.topic)
		}
		return true
	}

	rl.term = e.Term
	return false
}

func (r *writer) attach(e *envelope.Envelope) {
	delete(r.absent, absent{topic: e.Topic, name: e.Member(), conn: e.Conn})
	sink := r.all.lookup(e.Conn)
	if sink == nil {
		return
	}

	rl := r.topics[e.Topic]
	if rl == nil {
		rl = &relay{topic: strings.Clone(e.Topic), last: e.Offset, known: e.Offset, term: e.Term, members: map[string]*attached{}}
		r.topics[rl.topic] = rl
	}

	if e.Offset < rl.last {
		rl.beganAnew()
		rl.last = e.Offset
		rl.known = e.Offset
	}

	missed := e.Flags.Has(envelope.FlagMissed)
	if a := rl.members[e.Member()]; a != nil && a.conn == e.Conn && a.missed && missed {
		return // the home has answered two questions for an absent member, and the state comes only once
	}

	name := strings.Clone(e.Member())
	replay := after(e.Payload, max(r.has(rl, name, e), r.early[e.Conn][e.Topic])) // a state that came before the Attach contains pushes too
	if old := rl.members[name]; old != nil {
		r.unseat(old.conn, rl.topic)
		r.remove(rl, old)
	}

	a := &attached{name: name, index: len(rl.order), conn: e.Conn, sink: sink, from: e.Offset, missed: missed}
	rl.members[name] = a
	rl.order = append(rl.order, a)
	r.hold(a, e)
	r.conns[e.Conn] = append(r.conns[e.Conn], seat{rl.topic, name})

	if len(replay) > 0 {
		a.push(replay, nil)
	}
	r.missing(rl, e.Offset)
}

// beganAnew closes the connections that know the stream which was there before. The home and all copies were lost, so the room's stream
// began again.
func (rl *relay) beganAnew() {
	for _, a := range rl.members {
		a.sink.Goaway(protocol.CodeUnavailable, rl.topic+" began anew: resume to be told so", 0)
	}
}

// has returns the offset up to which a connection has the stream already when it is attached again. After a failover, the new home may
// replay pushes that the old home had replayed.
func (r *writer) has(rl *relay, name string, e *envelope.Envelope) uint64 {
	has := r.had[e.Conn][rl.topic]
	if a := rl.members[name]; a != nil && a.conn == e.Conn {
		has = max(has, a.from, rl.last)
	}
	if has > e.Offset { // the offset belongs to the stream that was there before this one
		return 0
	}
	return has
}

// after returns the frames behind an offset, of frames of one stream. Pushes without an offset stay if they follow the last push that is
// cut off. The room may have sent them after its answer to join.
func after(frames []byte, offset uint64) []byte {
	for frame, rest := envelope.CutFrame(frames); offset > 0 && frame != nil; frame, rest = envelope.CutFrame(rest) {
		f, ok := protocol.ParsePush(frame[protocol.LengthSize:])
		if !ok || f.Offset > offset {
			break
		}
		if f.Offset > 0 {
			frames = rest
		}
	}
	return frames
}

// maxHad is the number of detached topics, for each connection, whose offset is remembered.
const maxHad = 256

func (r *writer) detach(topic, name string, conn uint64) {
	delete(r.absent, absent{topic: topic, name: name, conn: conn})
	rl := r.topics[topic]
	if rl == nil {
		return
	}

	if a := rl.members[name]; a != nil && a.conn == conn {
		had := r.had[conn]
		if had == nil {
			had = map[string]uint64{}
			r.had[conn] = had
		}

		for old := range had {
			if len(had) < maxHad {
				break
			}
			delete(had, old)
		}

		if a.held == nil { // otherwise the socket has not even got the replay
			had[rl.topic] = max(a.from, rl.last)
		}

		r.unseat(conn, topic)
		r.forget(rl, name, conn)
	}
}

// seat says under which name a connection gets the stream of a topic.
type seat struct{ topic, name string }

func (r *writer) unseat(conn uint64, topic string) {
	r.conns[conn] = slices.DeleteFunc(r.conns[conn], func(s seat) bool { return s.topic == topic })
}

func (r *writer) forget(rl *relay, name string, conn uint64) {
	if a := rl.members[name]; a != nil && a.conn == conn {
		r.remove(rl, a)
	}
	if len(rl.members) == 0 {
		delete(r.topics, rl.topic)
		delete(r.behind, rl)
	}
}

func (r *writer) remove(rl *relay, a *attached) {
	last := len(rl.order) - 1
	rl.order[a.index], rl.order[last].index = rl.order[last], a.index
	rl.order = slices.Delete(rl.order, last, last+1)
	delete(rl.members, a.name)
	delete(r.holds, a)
}

// missing notes that the home's stream is at offset, and asks the home for the pushes that are not here.
func (r *writer) missing(rl *relay, offset uint64) {
	rl.known = max(rl.known, offset)
	if rl.known > rl.last {
		r.behind[rl] = true
		r.ask(rl)
	}
}

// arrived notes that the relay has all pushes up to offset.
func (r *writer) arrived(rl *relay, offset uint64) {
	rl.last = offset
	if rl.known <= offset {
		rl.known = offset
		delete(r.behind, rl)
	}
}

// maxWrite is the number of bytes after which collected pushes are written to the sockets.
const maxWrite = 32 << 10

// pushes handles pushes of one topic that came together. Each socket gets them in one write.
func (r *writer) pushes(items []relayItem) {
	rl := r.topics[items[0].env.Topic]
	if rl == nil {
		return
	}

	g := &r.group
	g.reset()
	for i := range items {
		e := &items[i].env
		switch {
		case i > 0 && r.stale(e):
			continue
		case e.Receivers() != "":
			r.write(rl, g)
			r.pushToNamed(rl, e)
			continue
		case e.Offset == 0:
		case e.Offset <= rl.last:
			continue
		case e.Offset > rl.last+1:
			r.missing(rl, e.Offset)
			continue

		default:
			r.arrived(rl, e.Offset)
			if g.first == 0 {
				g.first = e.Offset
			}
		}

		p := piece{offset: e.Offset, except: e.Member(), start: len(g.bytes), end: len(g.bytes) + len(e.Payload)}
		p.class, p.key = e.PushClass()
		if p.class != part.ClassKept {
			g.marks = append(g.marks, p.mark(rl.topic, p.start))
		}

		g.pieces = append(g.pieces, p)
		g.excepts = g.excepts || e.Member() != ""
		g.bytes = append(g.bytes, e.Payload...)
		if len(g.bytes) > maxWrite {
			r.write(rl, g)
		}
	}
	r.write(rl, g)
}

// group collects the pushes that go to each socket in one write.
type group struct {
	bytes   []byte
	pieces  []piece
	first   uint64 // the offset of the first numbered push; 0: there is none
	excepts bool   // some pieces are not for all members
	marks   []envelope.Mark
	own     []byte // the bytes for one member who does not get all pieces; ownMark are their marks
	ownMark []envelope.Mark
}

// piece is one push in a group.
type piece struct {
	offset     uint64
	except     string // the player who does not get it
	start, end int
	class      part.Class
	key        string
}

// mark returns the mark of a piece that begins at start.
func (p *piece) mark(topic string, start int) envelope.Mark {
	return envelope.Mark{Start: start, End: start + p.end - p.start, Class: p.class, Topic: topic, Key: p.key}
}

func (g *group) reset() {
	clear(g.pieces)
	clear(g.marks)
	clear(g.ownMark)
	*g = group{bytes: g.bytes[:0], pieces: g.pieces[:0], marks: g.marks[:0], own: g.own[:0], ownMark: g.ownMark[:0]}
}

// of returns the pushes for a member that already has everything up to offset from.
func (g *group) of(topic, name string, from uint64) ([]byte, []envelope.Mark) {
	if !g.excepts && (g.first == 0 || from < g.first) {
		return g.bytes, g.marks
	}

	g.own = g.own[:0]
	g.ownMark = g.ownMark[:0]
	for i := range g.pieces {
		p := &g.pieces[i]
		if p.offset > 0 && p.offset <= from || p.except != "" && p.except == name {
			continue
		}
		if p.class != part.ClassKept {
			g.ownMark = append(g.ownMark, p.mark(topic, len(g.own)))
		}
		g.own = append(g.own, g.bytes[p.start:p.end]...)
	}
	return g.own, g.ownMark
}

// skip continues the stream at offset, although this node has lost pushes before it. It closes the connections that miss these pushes:
// their clients resume, and learn that they missed something.
func (r *writer) skip(rl *relay, offset uint64) {
	if offset <= rl.last {
		return
	}
	r.arrived(rl, offset)
	for _, a := range rl.members {
		if a.from < offset {
			a.sink.Goaway(protocol.CodeUnavailable, "pushes of "+rl.topic+" were lost on the way: resume to be told what", 0)
		}
	}
}

// askEvery is the time between two questions of a relay to the home about missing pushes. A relay asks until it has them.
const askEvery = 100 * time.Millisecond

func (r *writer) ask(rl *relay) {
	now := time.Now()
	if now.Sub(rl.asked) < askEvery {
		return
	}
	rl.asked = now
	r.all.askRoom(rl.topic, &stream.Resend{Node: r.all.router.Self(), After: rl.last})
}
