package game

import (
	"cmp"
	"math"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/typed"
	"gamed/protocol"
)

// Spectators is the group of the members who joined with {spectator: true}. They take no seat. The room's [OnSpectate] runs for them, and
// its OnJoin, OnLeave and OnConnection do not. [RoomContext.SetGroup] can move a member into or out of the group. The member's player part
// learns that a moment later, before the room's next reply.
//
// Of the handlers for [Members], in either part, spectators can call only those of [Read]. Handlers for [Anyone] or a [Role] admit them.
const Spectators = part.Spectators

// OnSpectate is [OnJoin] for [Spectators]: it gets the payload of "join", and an error rejects the spectator. Without it, anybody may watch
// while [Seating] has room, even a player whom OnJoin would reject. [RoomOf] panics if the room has OnSpectate but no [Seats].
func OnSpectate[S, In any](f func(*S, *RoomContext, In) error) Handler[S, *RoomContext] {
	h := newJoinHandler(f)
	return newHandler(handlerID{Kind: "game.OnSpectate"}, func(l *handlers[S, *RoomContext]) { l.onSpectate = h })
}

// IsSpectator reports whether the player is one of the [Spectators] of the topic's room.
func (c *PlayerContext) IsSpectator() bool { return c.raw().Membership.IsSpectator(c.Topic()) }

// Seating determines who may join a room. Other joins fail with forbidden.
type Seating struct {
	Players    int  // the number of seats; 0: no limit
	Spectators int  // how many may watch; 0: nobody
	InviteOnly bool // only invited players get a seat
}

// Seats declares who may join in the current state. Without it a room accepts any number of players and no spectators.
//
// In a room that has state, a player whose session has ended may return without an invitation. That ends when the player calls "leave",
// with [RoomContext.Remove], or when the room admits a newcomer who needs the seat. The player who has been absent longest loses it first.
//
// Seats panics if f is nil.
func Seats[S any](f func(S) Seating) Handler[S, *RoomContext] {
	if f == nil {
		panic("game: the function of Seats is nil, so anybody could join: pass one, or remove Seats")
	}
	return newHandler(handlerID{Kind: "game.Seats"}, func(l *handlers[S, *RoomContext]) { l.seating = f })
}

func (l *handlers[S, C]) seatingOf(state S) Seating {
	if l.seating == nil {
		return Seating{}
	}
	return l.seating(state)
}

// invitationsTable names the table of the reserved seats, and the timer that frees them. An entry's score is the negated expiry time in
// milliseconds, so the first entry expires next.
const invitationsTable = ".invitations"

// maxInvitations limits the open invitations of one room.
const maxInvitations = 256

// Invite reserves a seat for the given duration, and pushes "invited" {topic, by} to the player, if online. The error is a [*Refusal]:
// invalid for a malformed name, and forbidden without a free seat or with 256 pending invitations.
func (c *RoomContext) Invite(player string, within time.Duration) error {
	if !protocol.ValidPlayer(player) {
		return Refuse(protocol.CodeInvalid, "%.80q is not a valid player name", player)
	}
	if c.raw().Entries.Len(invitationsTable) >= maxInvitations {
		return Refuse(protocol.CodeForbidden, "%d invitations are pending: wait until some are accepted or expire", maxInvitations)
	}
	if err := c.reserveSeat(player, within); err != nil {
		return err
	}

	invited := part.Address{Player: player, Topic: c.Topic()}
	invitation := part.NewMap().Text("topic", c.Topic()).Text("by", c.Player())
	c.raw().AddEffect(part.Effect{Kind: part.EffectCast, Address: invited, Event: part.InviteEvent, Payload: invitation.Payload()})
	return nil
}

var errNoSeat = Refuse(protocol.CodeForbidden, "all seats are taken")

func (c *RoomContext) reserveSeat(player string, within time.Duration) error {
	if c.HasMember(player) && c.Group(player) != Spectators {
		return nil
	}
	c.raw().Entries.Delete(invitationsTable, player)
	if c.freeSeatCount() <= 0 {
		return errNoSeat
	}
	c.raw().Entries.Put(invitationsTable, part.Entry{Key: player, Score: -c.Now().Add(within).UnixMilli()})
	c.expireInvitations()
	return nil
}

// expireInvitations frees the seats of expired invitations, and sets the timer for the next one.
func (c *RoomContext) expireInvitations() {
	c.raw().Entries.Each(invitationsTable, func(e part.Entry) bool {
		left := time.UnixMilli(-e.Score).Sub(c.Now())
		if left > 0 {
			c.raw().After(invitationsTable, left)
		} else {
			c.raw().Entries.Delete(invitationsTable, e.Key)
		}
		return left <= 0
	})
}

// seatedCount is the number of members who are not spectators.
func (c *RoomContext) seatedCount() int {
	return typed.OwnRoster(c).Len() - typed.OwnRoster(c).GroupLen(Spectators)
}

func (c *RoomContext) freeSeatCount() int {
	return c.seating().capacity() - c.seatedCount() - c.raw().Entries.Len(invitationsTable)
}

func (s Seating) capacity() int { return cmp.Or(s.Players, math.MaxInt32) }

// assignSeatOrRefuse decides whether the player who has just become a member may stay.
func (c *RoomContext) assignSeatOrRefuse(isSpectator bool) error {
	seats := c.seating()
	if isSpectator {
		if typed.OwnRoster(c).GroupLen(Spectators) >= seats.Spectators {
			return Refuse(protocol.CodeForbidden, "the room allows at most %d spectators", seats.Spectators)
		}
		c.raw().Roster.SetGroup(c.Player(), Spectators) // no part.Effect is needed: the join saves the member, and tells the player part
		return nil
	}

	_, isInvited := c.raw().Entries.Get(invitationsTable, c.Player())
	_, isMatched := c.raw().Entries.Get(matchedTable, c.Player()) // a matched player may rejoin, even in another session
	isReturning := c.absentees().remove(c.Player())
	switch isClosed := seats.InviteOnly || c.raw().Entries.Len(matchedTable) > 0; {
	case isInvited:
		c.raw().Entries.Delete(invitationsTable, c.Player())
	case isClosed && !isMatched && !isReturning:
		return Refuse(protocol.CodeForbidden, "you need an invitation")
	case c.freeSeatCount() < 0:
		return errNoSeat
	}

	if !isReturning {
		c.absentees().trim(seats.capacity() - c.seatedCount())
	}
	return nil
}

// absentTable names the table of the absentees. An entry's score is the negated time in microseconds at which the session ended, so the
// first entry is the longest absent.
const absentTable = ".absent"

const maxAbsentees = 256

// absentees are the players who had a seat when their sessions ended. Their seats count as free.
type absentees struct{ entries part.Entries }

func (c *RoomContext) absentees() absentees { return absentees{entries: c.raw().Entries} }

func (a absentees) add(player string, now time.Time) {
	a.trim(maxAbsentees - 1)
	a.entries.Put(absentTable, part.Entry{Key: player, Score: -now.UnixMicro()})
}

func (a absentees) remove(player string) (wasAbsent bool) {
	_, wasAbsent = a.entries.Get(absentTable, player)
	if wasAbsent {
		a.entries.Delete(absentTable, player)
	}
	return wasAbsent
}

// trim removes the longest absent players, until at most limit are left.
func (a absentees) trim(limit int) {
	for a.entries.Len(absentTable) > max(limit, 0) {
		a.entries.Delete(absentTable, a.entries.Range(absentTable, 1, 1)[0].Key)
	}
}
