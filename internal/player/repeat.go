package player

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/deliver"
	"gamed/internal/entity/monitor"
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/repeat"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// comeAgain is the pause after which a client should reconnect if its socket does not get a topic's stream.
const comeAgain = 50 * time.Millisecond

// otherStream is the beginning of a session whose client has seen pushes of the other side of a split. Whatever offset the client names,
// it has missed something.
const otherStream = math.MaxUint64

// notRepeated is the answer to a command that its game does not list as repeatable.
var notRepeated = failed(protocol.CodeConflict, -1, "the other side of a split went on: the command is not repeatable")

// keep adds a command that changed something to the log, for the end of a split. It is called when the command is done.
func (p *Entity) keep(e *envelope.Envelope, out *part.Outcome) {
	if p.dirty&dirtyState != 0 {
		p.log.Add(p.d.Commands, p.o.Sent(), &p.l.change, e, &out.Answer, out.Effects)
	}
}

// repeat executes a command again that the other side of a split executed before. No reply is sent: the client has the first one.
func (p *Entity) repeat(w *shard.Worker, c *repeat.Command) {
	now := notRepeated
	pt, _, _ := p.target([]byte(c.Topic))
	switch {
	case pt == nil || !slices.Contains(pt.game.Repeatable, c.Event):
	case c.Kind == envelope.Deliver:
		now = p.posted().Again(&p.l.change, w.Now(), &c.Envelope, func(m *deliver.Incoming) part.Answer {
			a, _ := p.once(w, m)
			return a
		})
	default:
		f := p.begin(w, pt)
		p.l.msg = messageOf(&c.Envelope)
		p.l.msg.Repeated = true
		if c.Flags&envelope.FlagClient != 0 {
			p.l.msg.From = part.Address{Player: p.Name(), Topic: pt.topic}
		}
		f.Message, f.Wants, f.To = &p.l.msg, true, part.ReplyTo{Key: p.key, Client: c.Flags&envelope.FlagClient != 0, Session: c.Session, Ref: c.Ref}
		out := p.handle(w, pt)
		now, p.l.msg.Repeated = out.Answer, false
		p.effects(w, pt, out.Effects)
	}
	p.log.Again(p.d.Commands, &p.l.change, c)
	if now.Code != c.First.Code || c.Whole() {
		p.d.Conflict(p.key, c, now)
	}
}

// messageOf makes the message that a part gets for another entity's call or cast.
func messageOf(e *envelope.Envelope) part.Message {
	m := part.Message{Event: e.Event, Payload: e.Payload, From: part.Address{Topic: e.FromTopic}, Role: e.Role, Client: e.Flags&envelope.FlagClient != 0}
	if name, ok := envelope.PlayerOf(e.From); ok {
		m.From.Player = name
	}
	return m
}

// Join returns the state from which a player goes on after a split, see [repeat.Join].
//
// The session is chosen separately, because a client that only reads, or only talks in rooms, changes nothing else. The session of the
// side that goes on stays if its client is connected there; otherwise that of the other side stays. Calls that either side answered in
// this session stay answered.
func Join(mine, theirs state.Sections) state.Sections {
	next, whole := repeat.Join(mine, theirs)
	if len(mine) == 0 || repeat.Found(theirs) && !whole && !repeat.Repeats(next) {
		return next
	}
	here, there := sessionOf(mine), sessionOf(theirs)
	next = maps.Clone(next)
	if there == nil || repeat.Found(theirs) || here != nil && here.conn != 0 {
		takeSession(next, here, there, mine, theirs)
	} else {
		if repeat.Repeats(next) || !bytes.Equal(next[offsetSection], theirs[offsetSection]) {
			there.began = otherStream
		}
		takeSession(next, there, here, theirs, mine)
	}
	monitor.Join(next, mine, theirs)
	delete(next, actor.QuarantineSection) // the quarantine belongs to the node that the copy was on
	return next
}

func sessionOf(copy state.Sections) *session {
	if b, ok := copy[sessionSection]; ok {
		if s, ok := parseSession(b); ok {
			return s
		}
	}
	return nil
}

// takeSession puts the session that stays into a state, with its answers. Rooms that only the other session was in are told that it left.
func takeSession(next state.Sections, stays, goes *session, from, other state.Sections) {
	maps.DeleteFunc(next, func(name string, _ []byte) bool { return ofSession(name) })
	for name, b := range from {
		if ofSession(name) {
			next[name] = b
		}
	}
	if stays == nil {
		return
	}
	next[sessionSection] = stays.append(nil)
	switch {
	case goes == nil:
	case goes.id == stays.id:
		takeAnswers(next, from, other)
	default:
		for _, topic := range goes.topics {
			if !slices.Contains(stays.topics, topic) {
				next[callsSection] = protocol.AppendStr(protocol.AppendStr(protocol.AppendStr(slices.Clip(next[callsSection]), topic), ""), goes.id)
			}
		}
	}
}

func ofSession(name string) bool {
	return name == sessionSection || name == refsSection || name == openSection || strings.HasPrefix(name, answerSection)
}

// takeAnswers adds the answers that the other side gave in the same session. If the client sends one of these calls again, it gets the
// first answer.
func takeAnswers(next, from, other state.Sections) {
	for name, b := range other {
		if strings.HasPrefix(name, answerSection) && next[name] == nil {
			next[name] = b
		}
	}
	if x, y := numbers(from[refsSection]), numbers(other[refsSection]); len(x) >= 2 && len(y) >= 2 {
		refs := protocol.AppendUint(protocol.AppendUint(nil, max(x[0], y[0])), max(x[1], y[1]))
		next[refsSection] = appendNumbers(refs, union(x[2:], y[2:]))
	} else if len(y) >= 2 {
		next[refsSection] = other[refsSection]
	}
	open := slices.DeleteFunc(union(numbers(from[openSection]), numbers(other[openSection])), func(ref uint64) bool {
		return next[answerName(ref)] != nil
	})
	next[openSection] = appendNumbers(nil, open)
}

func union(a, b []uint64) []uint64 {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

func appendNumbers(b []byte, list []uint64) []byte {
	for _, n := range list {
		b = protocol.AppendUint(b, n)
	}
	return b
}

// roomAsks answers a room that does not know whether the player is a member, or where the player's socket is. If the player is a member,
// the client has to resume. Otherwise the room is told that the player has left.
func (p *Entity) roomAsks(e *envelope.Envelope) {
	if !p.s.in(e.Topic) {
		p.o.Route(&envelope.Envelope{Kind: envelope.Cast, Key: envelope.RoomKey(e.Topic), Topic: e.Topic, Flags: envelope.FlagLeft, From: p.key, Session: e.Session})
		return
	}
	p.resumeFor(e.Topic)
}

// resumeFor makes the client resume, because a room's stream does not reach its socket. The session keeps the socket until the gateway
// says that the socket has ended: this message may be lost, and is sent again then.
func (p *Entity) resumeFor(topic string) {
	if p.s.conn != 0 && p.s.resume == nil { // otherwise it is resuming already, or will
		p.o.ToNode(p.s.node, &envelope.Envelope{Kind: envelope.Out, Key: p.key, Conn: p.s.conn, Flags: envelope.FlagClose, Payload: protocol.AppendGoaway(nil, protocol.Goaway{
			Code: protocol.CodeMoved, Reason: "topic " + topic + " does not reach this connection: resume", RetryMS: comeAgain.Milliseconds()})})
	}
}

// Lacks reports whether a state has something that this entity has not: commands, watchers, or a connected client.
func (p *Entity) Lacks(theirs state.Sections) bool {
	return p.log.Fresh(theirs) || p.mon.Lacks(theirs) || (p.s == nil || p.s.conn == 0) && !repeat.Found(theirs) && Connected(p.key, theirs)
}

// Connected reports whether s is the state of a player whose client was connected.
func Connected(key string, s state.Sections) bool {
	if _, ok := envelope.PlayerOf(key); !ok {
		return false
	}
	session := sessionOf(s)
	return session != nil && session.conn != 0
}

// KeepsMany reports whether the log is so long that ForgetCommands is worth a call.
func (p *Entity) KeepsMany() bool { return p.log.Long() }

// ForgetCommands drops the commands that were kept for the end of a split. It is called when every copy has them.
func (p *Entity) ForgetCommands(w *shard.Worker) {
	p.start()
	p.log.Forget(p.d.Commands, p.o.Sent(), &p.l.change)
	p.finish(w)
}
