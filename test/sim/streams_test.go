package sim

import (
	"hash/crc32"
	"slices"
	"strings"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
)

// The invariant on streams: no client continues one history with the pushes of another. No fork excuses that. Offsets cannot show it, so
// each push of the lobby carries a checksum of all pushes before it.

// chainedRoom adds "prev" and "chain", the checksums before and after, to each push of a room's stream. It adds "chain" to the room's
// state.
type chainedRoom struct{ part.Room }

const chainTable = "chain"

// chainLobby makes the chat game's lobby a chainedRoom.
func chainLobby(chat *part.Game) {
	plain := chat.Room
	chat.Room = func(id string) part.RoomKind {
		kind := plain(id)
		if !strings.HasSuffix(lobby, ":"+id) {
			return kind
		}
		return part.NewKind(*kind.Capabilities(), func() part.Room { return chainedRoom{Room: kind.New()} })
	}
}

func chainOf(c *part.Context) int64 {
	entry, _ := c.Entries.Get(chainTable, "")
	return entry.Score
}

func (r chainedRoom) OnCall(c *part.Context, m *part.Message) {
	r.Room.OnCall(c, m)
	out := c.Outcome()
	for i := range out.Effects {
		if push := &out.Effects[i]; push.Kind == part.EffectBroadcast {
			prev := chainOf(c)
			chain := int64(crc32.Update(uint32(prev), crc32.IEEETable, push.Payload))
			c.Entries.Put(chainTable, part.Entry{Score: chain})
			push.Payload = push.Payload.With("prev", part.PayloadOf(prev)).With("chain", part.PayloadOf(chain))
		}
	}

	if m.Event == part.JoinEvent {
		out.Reply.Payload = out.Reply.Payload.With("chain", part.PayloadOf(chainOf(c)))
	}
}

func (r chainedRoom) View(c *part.Context, player string) part.Payload {
	return r.Room.View(c, player).With("chain", part.PayloadOf(chainOf(c)))
}

// checkChain checks that a push of the lobby follows the history that the client knows.
func (c *client) checkChain(p wire.Push) {
	fields := part.Payload(p.Payload).Fields()
	if string(p.Event) != "state" && c.chain != nil && fields.Int("prev") != *c.chain {
		c.w.fail("%s received offset %d after %d, from another history and without state", c.name, p.Offset, c.offset)
	}
	c.chain = new(fields.Int("chain"))
}

// checkOwnStream checks that a socket gets the pushes of its player's own stream without a gap. Only a jump leaves offsets out.
func (k *conn) checkOwnStream(p wire.Push) {
	if len(p.Topic) > 0 || p.Offset == 0 {
		return
	}

	fields := part.Payload(p.Payload).Fields()
	follows := p.Offset - 1
	if string(p.Event) == wire.EventOffsetReset && fields.Has("after") {
		follows = uint64(fields.Int("after"))
	}
	if k.ownOffset != 0 && follows != k.ownOffset {
		k.w.fail("%s received offset %d of its own stream after %d, want consecutive offsets", k.player, p.Offset, k.ownOffset)
	}
	k.ownOffset = p.Offset
}

// continueStreams forgets what WELCOME has made void.
func (c *client) continueStreams(welcome wire.Welcome) {
	isOwnMissed := slices.Contains(welcome.Missed, wire.Missed{Topic: "", Missed: true})
	if isOwnMissed || !welcome.Resumed {
		c.ownOffset = 0
	}
	c.conn.ownOffset = c.ownOffset
	c.hasOwnGap = c.hasOwnGap || isOwnMissed

	if !slices.ContainsFunc(welcome.Missed, func(m wire.Missed) bool { return m.Topic == lobby }) {
		c.chain = nil
		c.stateTerm = c.latestStartTerm()
	}
}

// latestStartTerm looks at all nodes' tables, because the gateway's may be old.
func (c *client) latestStartTerm() (term uint64) {
	for _, n := range c.w.slots {
		term = max(term, n.machine.Table().Assignments[shard.PartitionOf(envelope.PlayerPrefix+c.name)].HistoryTerm())
	}
	return term
}

// isStateDue reports whether the client's player has started from the store, and the client still believes what it saw before.
func (c *client) isStateDue() bool { return c.stateTerm < c.latestStartTerm() && !c.mayHaveLostSeat() }
