// Package chat implements chat rooms: players join a room, topic "chat:<room>", and everybody in it sees what is said.
//
//	join          → {members, count, offset}
//	say {text}    → {offset}, and every member gets the push said {from, text}; above the room's budget {offset: 0, dropped: true}
//	react {kind}  → {}, and at most once per second the members get the push reactions {counts}
//	who           → the same as join
//	leave         → {}
//	rules, mute   → {}; only for the role host, see README.md
//
// Members also get presence updates, outside the stream. In rooms of up to 1,000 members these are joined and left with the player's name.
// In larger rooms it is count {count}, at most once per second: thousands of players who join at the same moment would otherwise cause
// millions of messages.
package chat

import (
	"errors"
	"strings"
	"time"

	"gamed/game"
	"gamed/game/crowd"
)

// Limits of a room.
const (
	MaxListed = 1000 // members listed in a reply; in larger rooms, presence updates have no names
)

const (
	countEvery       = time.Second    // a room announces its count and its reactions at most this often
	emptyRoomExpiry  = time.Minute    // how long a room is kept after the last member has left
	hostedRoomExpiry = 24 * time.Hour // the same for a room with a host
)

// Game returns the chat game for the server.
func Game() game.Game {
	return game.Game{
		Name:        "chat",
		HasTopic:    func(id string) bool { return id != "" },
		Guests:      []string{"join", "say", "who", "react"},
		Pushes:      game.Pushes{saidPush, joinedPush, leftPush, countPush, reactionsPush},
		PlayerParts: game.OutliveRoom,
		Player:      game.PlayerOf(game.On("react", react, game.Members)),
		Room: game.RoomOf(
			game.OnJoin((*room).handleJoin),
			game.OnLeave((*room).handleLeave),
			game.View(room.listMembers),
			game.Read("who", room.handleWho),
			game.On("say", (*room).handleSay),
			game.OnTimer("count", (*room).broadcastMemberCount),
			game.On("rules", (*room).setRules, game.Role("host")),
			game.On("mute", (*room).mutePlayer, game.Role("host")),
			game.OnTimer("poll", (*room).pollReactions),
			crowd.Standing(func(r room, _ *game.RoomContext) string { return r.Round }),
			crowd.OnTally((*room).broadcastReactionCounts),
		),
		TextCommands: []game.TextCommand{
			{Name: "say", Usage: "<text>", Help: "say something in the room joined last", Event: "say", Parse: parseSay},
			{Name: "who", Help: "who is in the room joined last", Event: "who"},
			{Name: "leave", Help: "leave the topic joined last", Event: "leave"},
		},
	}
}

func parseSay(args string, _ game.TextHistory) (game.Payload, error) {
	if strings.TrimSpace(args) == "" {
		return nil, errors.New("say what?")
	}
	return game.Encode(line{args}), nil
}

// The pushes of a room.
const (
	saidPush      game.Event[message]  = "said"
	joinedPush    game.Event[presence] = "joined"
	leftPush      game.Event[presence] = "left"
	countPush     game.Event[count]    = "count"
	reactionsPush game.Event[totals]   = "reactions"
)

type line struct {
	Text string `limit:"1..2000"` // bytes
}

type message struct{ From, Text string }

type position struct {
	Offset  uint64
	Dropped *bool `msgpack:",omitempty"` // the line was above the budget, and nobody gets it
}

type presence struct{ Player string }

type count struct{ Count int }

// listing is the reply to join and who.
type listing struct {
	Members []string
	Count   int
	Offset  uint64
}

// room is one chat room. The server keeps its members and its stream, so a small room without a host has no state at all.
type room struct {
	IsCounting bool    // a new count will be announced
	WasLarge   bool    // the room has exceeded MaxListed, so it has a saved state, which must expire
	Rules      *rules  // nil: no host has been here
	Round      string  // the name of the crowd.Round that counts reactions; "": they are off
	Counts     []int64 // of reactions, as they were pushed last
	Window     window
}

func (r *room) handleJoin(c *game.RoomContext, _ game.None) error {
	if c.MemberCount() == 1 && (r.WasLarge || r.Rules != nil) {
		c.ExpireAfter(0)
		r.pollReactions(c)
	}
	r.announcePresence(c, joinedPush)
	return nil
}

func (r *room) handleLeave(c *game.RoomContext) {
	r.announcePresence(c, leftPush)
	r.expireIfEmpty(c)
}

func (r *room) expireIfEmpty(c *game.RoomContext) {
	switch {
	case c.MemberCount() > 0:
	case r.Rules != nil:
		c.ExpireAfter(hostedRoomExpiry)
	case r.WasLarge:
		c.ExpireAfter(emptyRoomExpiry)
	}
}

// announcePresence notifies the other members that a player came or left. A small room names the player. A large room announces its new
// count a little later.
func (r *room) announcePresence(c *game.RoomContext, event game.Event[presence]) {
	switch {
	case c.MemberCount() <= MaxListed:
		// Without Droppable, every resume and failover would end with "state", which chat clients take for lost messages.
		c.Broadcast(event, presence{c.Player()}, game.Except(c.Player()), game.Droppable())
	case !r.IsCounting:
		r.IsCounting = true
		r.WasLarge = true
		c.After("count", countEvery)
	}
}

func (r *room) broadcastMemberCount(c *game.RoomContext) {
	r.IsCounting = false
	c.Broadcast(countPush, count{c.MemberCount()}, game.Latest("count"))
}

func (r *room) handleSay(c *game.RoomContext, in line) (position, error) {
	if r.Rules != nil {
		if err := r.Rules.checkMessageAllowed(c, in.Text); err != nil {
			return position{}, err
		}
	}

	if !r.trySpendBudget(c, len(in.Text)) {
		return position{Dropped: new(true)}, nil
	}
	if r.Rules != nil && r.Rules.SlowSeconds > 0 {
		muteFor(c, c.Player(), r.Rules.SlowSeconds)
	}

	c.Broadcast(saidPush, message{c.Player(), in.Text})
	return position{Offset: c.Offset()}, nil
}

func (r room) handleWho(c *game.RoomContext, _ game.None) (listing, error) {
	return r.listMembers(c), nil
}

func (room) listMembers(c *game.RoomContext) listing {
	members := make([]string, 0, min(c.MemberCount(), MaxListed))
	for player := range c.Members() {
		members = append(members, player)
		if len(members) == MaxListed {
			break
		}
	}
	return listing{Members: members, Count: c.MemberCount(), Offset: c.Offset()}
}
