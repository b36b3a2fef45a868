package chat

import (
	"slices"
	"strconv"

	"gamed/game"
	"gamed/protocol"
)

// Reactions do not pass the room. Each player's part adds them to a tally, and the room peeks at the sum once a second. All go into one
// round: a player remembers only its last 16 rounds, and a new one each second would push out those of a show.

const kinds = 8 // of reactions

type reaction struct {
	Kind int `limit:"0..7"`
}

type totals struct{ Counts []int64 }

// polling is the state of a room whose reactions are on.
type polling struct {
	Round  string
	Counts []int64 // as they were pushed last
}

// react is the only handler of the player part. The room shares the name of the round; "": reactions are off.
func react(_ *game.None, c *game.PlayerContext, in reaction) (game.None, error) {
	if round, _ := game.Shared[string](c); round == "" || !c.Tally(round, in.Kind, 1) {
		return game.None{}, game.Refuse(protocol.CodeForbidden, "the host has not switched reactions on")
	}
	return game.None{}, nil
}

func (r *room) switchReactions(c *game.RoomContext, isOn bool) {
	switch {
	case isOn && r.Polling == nil:
		r.Polling = &polling{Round: strconv.FormatInt(c.Now().UnixMilli(), 36), Counts: make([]int64, kinds)}
		c.Share(r.Polling.Round)
		c.After("poll", countEvery)
	case !isOn && r.Polling != nil:
		r.Polling = nil
		c.Share("")
	}
}

// poll asks for the sum. In an empty room the polling ends, and join begins it again.
func (r *room) poll(c *game.RoomContext) {
	if r.Polling != nil && c.Len() > 0 {
		c.Peek(r.Polling.Round)
	}
}

func (r *room) polled(c *game.RoomContext, t game.Tally) {
	if p := r.Polling; p != nil && p.Round == t.Round && !slices.Equal(p.Counts, t.Slots[:kinds]) {
		p.Counts = slices.Clone(t.Slots[:kinds])
		reacted.Broadcast(c, totals{p.Counts}, game.Latest("reactions"))
	}
	c.After("poll", countEvery)
}
