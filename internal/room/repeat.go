package room

import (
	"maps"
	"math"
	"slices"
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

// otherStream is the join offset of a member whose client has seen pushes of the other side of a split. Whatever offset the client
// names, it has missed something.
const otherStream = math.MaxUint64

// notRepeated is the answer to a command that its game does not list as repeatable.
var notRepeated = failed(protocol.CodeConflict, -1, "the other side of a split went on: the command is not repeatable")

// repeat executes a command again that the other side of a split executed before. No reply is sent: the client has the first one, and gets
// it again if it sends the call again. A player who joins this way has no socket here yet. The client on the other side was told to
// resume.
func (h *Home) repeat(w *shard.Worker, c *repeat.Command) {
	if h.impl == nil {
		return
	}
	now, m, e := notRepeated, messageOf(&c.Envelope), &c.Envelope
	switch {
	case !slices.Contains(h.game.Repeatable, c.Event):
	case c.Kind == envelope.Deliver:
		now = h.posted().Again(&h.l.change, w.Now(), e, func(m *deliver.Incoming) part.Answer {
			a, _ := h.once(w, m)
			return a
		})
	default:
		var flags uint16
		m.Repeated = true
		now, flags, _ = h.execute(w, e, m, c)
		if who := h.members.byName[m.From.Player]; flags&envelope.FlagJoined != 0 && who != nil {
			who.joined = otherStream
			h.recordMember(who)
		}
	}
	h.log.Again(h.d.Commands, &h.l.change, c)
	if _, again := h.members.answered(m.From.Player, e); !again && m.Client && e.Ref != 0 && c.First.Code != "" {
		h.keep(w.Now(), m.From.Player, e, c.First)
	}
	if now.Code != c.First.Code || c.Whole() {
		h.d.Conflict(h.key, c, now)
	}
}

// messageOf makes the message that the room gets for a call or cast.
func messageOf(e *envelope.Envelope) *part.Message {
	m := &part.Message{Event: e.Event, Payload: e.Payload, Role: e.Role, Client: e.Flags&envelope.FlagClient != 0, From: part.Address{Topic: e.FromTopic}}
	if name, ok := envelope.PlayerOf(e.From); ok {
		m.From.Player = name
	}
	return m
}

// Join returns the state from which a room goes on after a split, see [repeat.Join]. Players and nodes compare the numbers of notices and
// of attempts to collect. So these go on behind the larger number of both sides.
func Join(mine, theirs state.Sections) state.Sections {
	next, _ := repeat.Join(mine, theirs)
	if len(mine) == 0 {
		return next
	}
	next = maps.Clone(next)
	for _, name := range []string{lastSection, roundsSection} {
		if last := max(number(mine[name]), number(theirs[name])); last > number(next[name]) {
			rest := protocol.NewCursor(next[name])
			_, _ = rest.Uint()
			next[name] = append(protocol.AppendUint(nil, last), rest.Rest()...)
		}
	}
	monitor.Join(next, mine, theirs)
	delete(next, actor.QuarantineSection) // the quarantine belongs to the node that the copy was on
	return next
}

// number reads a section that begins with a number; 0 when there is none.
func number(b []byte) uint64 {
	c := protocol.NewCursor(b)
	n, _ := c.Uint()
	return n
}

// The pauses between two questions to a member's entity whether the player is a member. The question or its answer may be lost. Each pause
// is twice as long as the one before.
const (
	unsureFirst = time.Second
	unsureMost  = time.Minute
)

// question is the time of the next question to members' entities.
type question struct {
	at    time.Time // zero: no member has to be asked
	after time.Duration
}

// askUnsure asks the entities of members without a socket whether they are members, if their gateway is alive. Example: the gateway could
// not be reached for a while, so the room took the sockets away. If the player's socket is still open there, the client does not know that
// it gets nothing from the room. after is the pause before this question; 0: the members were not asked yet.
func (h *Home) askUnsure(now time.Time, alive func(envelope.NodeID) bool, after time.Duration) {
	h.unsure = question{}
	for _, m := range h.members.order {
		if m != nil && m.conn == 0 && alive(m.node) {
			h.askMember(m)
			next := min(max(unsureFirst, 2*after), unsureMost)
			h.unsure = question{now.Add(next), next}
		}
	}
}

// askMember asks a player's entity whether the player is a member.
func (h *Home) askMember(m *member) {
	h.o.Route(&envelope.Envelope{Kind: envelope.Cast, Key: envelope.PlayerPrefix + m.name, Topic: h.topic, Flags: envelope.FlagConfirm, From: h.key, Session: m.session})
}

// Lacks reports whether a state has commands that this room did not execute, or other watchers.
func (h *Home) Lacks(theirs state.Sections) bool { return h.log.Fresh(theirs) || h.mon.Lacks(theirs) }

// KeepsMany reports whether the log is so long that ForgetCommands is worth a call.
func (h *Home) KeepsMany() bool { return h.log.Long() }

// ForgetCommands drops the commands that were kept for the end of a split. It is called when every copy has them.
func (h *Home) ForgetCommands(w *shard.Worker) {
	h.start()
	h.log.Forget(h.d.Commands, h.o.Sent(), &h.l.change)
	h.finish(w)
}
