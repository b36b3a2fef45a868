// Package chat is the game of chat rooms: players join a room, topic "chat:<room>", and everybody in it sees what is said.
//
//	join        → {members, count, offset}
//	say {text}  → {offset}, and every member gets the push said {from, text}
//	who         → the same as join
//	leave       → {}
//
// Members also learn who comes and goes, by announcements outside the stream. In rooms of up to 1,000 members these are joined and left
// with the player's name. In larger rooms it is count {count}, at most once per second: thousands of players who come at the same moment
// would otherwise cause millions of messages.
//
// The game has a room part only, because everything in it is shared.
package chat

import (
	"errors"
	"strings"
	"time"
	"unicode/utf8"

	"gamed/game"
	"gamed/protocol"
)

// Limits of a room.
const (
	MaxText   = 2000 // longest text, in bytes
	MaxListed = 1000 // members listed in an answer; in larger rooms, comings and goings have no names
)

const (
	countEvery = time.Second // a large room announces its count at most this often
	forget     = time.Minute // how long a room is kept after the last member has left
)

// Game returns the game chat for the server.
func Game() game.Game {
	return game.Game{
		Name:     "chat",
		HasTopic: func(id string) bool { return id != "" },
		Room:     func(string) game.Room { return &room{} },
		Words: []game.Word{
			{Name: "say", Usage: "<text>", Help: "say something in the room joined last", Event: "say", Parse: parseSay},
			{Name: "who", Help: "who is in the room joined last", Event: "who"},
			{Name: "leave", Help: "leave the topic joined last", Event: "leave"},
		},
	}
}

func parseSay(args string, _ game.Memory) (game.Payload, error) {
	if strings.TrimSpace(args) == "" {
		return nil, errors.New("say what?")
	}
	return game.NewMap().Text("text", args).Payload(), nil
}

// room is one chat room. The server keeps its members and its stream.
type room struct {
	counting bool // the timer "count" is set: a new count will be announced
	kept     bool // the server has a committed state of the room
}

// Call implements game.Room.
func (r *room) Call(c *game.Context, m *game.Message) {
	me, f := m.From.Player, m.Payload.Fields()
	if me == "" || m.From.Topic != c.Self().Topic {
		c.Fail(protocol.CodeNotFound, "only players are in rooms")
		return
	}
	switch m.Event {
	case "join":
		if !valid(c, &f) {
			return
		}
		if c.Join() {
			if r.kept && c.Roster.Len() == 1 {
				c.ExpireAfter(0)
			}
			r.announce(c, "joined", me)
		}
		c.Reply(listed(c))
	case "who", "leave", "say":
		if !c.Roster.Has(me) {
			c.Fail(protocol.CodeForbidden, "join first")
			return
		}
		r.member(c, m.Event, me, f)
	default:
		c.Fail(protocol.CodeNotFound, "chat has no event %q", m.Event)
	}
}

// member handles the events that only members may use.
func (r *room) member(c *game.Context, event, me string, f game.Fields) {
	var text string
	if event == "say" {
		text = f.Text("text")
	}
	if !valid(c, &f) {
		return
	}
	switch event {
	case "who":
		c.Reply(listed(c))
	case "leave":
		c.Leave(me)
		r.Left(c, me)
		c.Reply(game.EmptyMap)
	case "say":
		if len(text) == 0 || len(text) > MaxText || !utf8.ValidString(text) {
			c.Fail(protocol.CodeInvalid, "text: want 1 to %d bytes of UTF-8", MaxText)
			return
		}
		offset := c.Broadcast("said", game.NewMap().Text("from", me).Text("text", text))
		c.Reply(game.NewMap().Int("offset", int64(offset)))
	}
}

// Left implements game.Leaver: a member's session has ended.
func (r *room) Left(c *game.Context, player string) {
	r.announce(c, "left", player)
	if r.kept && c.Roster.Len() == 0 {
		c.ExpireAfter(forget)
	}
}

// announce tells the other members that a player came or left. In a small room it names the player. In a large room it announces the new
// count a little later.
func (r *room) announce(c *game.Context, event, player string) {
	if c.Roster.Len() <= MaxListed {
		c.Announce(event, game.NewMap().Text("player", player), player)
		return
	}
	if !r.counting {
		r.counting, r.kept = true, true
		c.Changed()
		c.After("count", countEvery)
	}
}

// Timer implements game.Timed.
func (r *room) Timer(c *game.Context, _ string) {
	r.counting = false
	c.Changed()
	c.AnnounceLatest("count", "count", game.NewMap().Int("count", int64(c.Roster.Len())), "")
}

// listed is the answer to join and who.
func listed(c *game.Context) *game.Map {
	n := c.Roster.Len()
	members := make([]string, 0, min(n, MaxListed))
	c.Roster.Each(func(player string) bool {
		members = append(members, player)
		return len(members) < MaxListed
	})
	return game.NewMap().Texts("members", members).Int("count", int64(n)).Int("offset", int64(c.StreamOffset()))
}

func valid(c *game.Context, f *game.Fields) bool {
	if err := f.Err(); err != nil {
		c.Fail(protocol.CodeInvalid, "%v", err)
		return false
	}
	return true
}

// Snapshot implements game.Stater.
func (r *room) Snapshot(dst []byte) []byte { return protocol.AppendBool(dst, r.counting) }

// Restore implements game.Stater.
func (r *room) Restore(b []byte) error {
	s := game.ReadState(b)
	r.counting, r.kept = s.Bool(), true
	return s.Err()
}
