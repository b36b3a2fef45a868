package game

import (
	"cmp"
	"math"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// Spectators is the group of the members who joined with {spectator: true}. They take no seat, and the room's OnJoin, OnLeave and
// OnConnection do not run for them.
//
// Of the room's handlers for [Members] they can call only those of [Read]. That does not restrict handlers with [Anyone] or a [Role], or
// those of the player part.
const Spectators = "spectators"

// Seating says who may join a room. Others are answered forbidden.
type Seating struct {
	Players    int  // the number of seats; 0: no limit
	Spectators int  // how many may watch; 0: nobody
	InviteOnly bool // only invited players get a seat
}

// Seats says who may join now. Without it a room takes any number of players and no spectators.
func Seats[S any](f func(S) Seating) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{handlerID{kind: "Seats"}, func(l *handlers[S, *RoomContext]) { l.seating = f }}
}

func (l *handlers[S, C]) seatingOf(state S) Seating {
	if l.seating == nil {
		return Seating{}
	}
	return l.seating(state)
}

// invitationsTable names the table of the reserved seats, and the timer that frees them. An entry's score is the negative time of its end
// in milliseconds, so the first entry ends next.
const invitationsTable = ".invitations"

// maxInvitations limits the open invitations of one room.
const maxInvitations = 256

// Invite reserves a seat for the time within, and pushes "invited" {topic, by} to the player, if online. The error is a [*Refusal]:
// invalid for a malformed name, and forbidden without a free seat or with 256 open invitations.
func (c *RoomContext) Invite(player string, within time.Duration) error {
	if !protocol.ValidPlayer(player) {
		return Refuse(protocol.CodeInvalid, "%.80q is not a player's name", player)
	}
	if c.raw.Entries.Len(invitationsTable) >= maxInvitations {
		return Refuse(protocol.CodeForbidden, "%d invitations are open: wait until some are accepted or over", maxInvitations)
	}
	if err := c.reserveSeat(player, within); err != nil {
		return err
	}

	invited := part.Address{Player: player, Topic: c.Topic()}
	c.raw.Cast(invited, part.InviteEvent, part.NewMap().Text("topic", c.Topic()).Text("by", c.Player()))
	return nil
}

var errNoSeat = Refuse(protocol.CodeForbidden, "all seats are taken")

func (c *RoomContext) reserveSeat(player string, within time.Duration) error {
	if c.HasMember(player) && c.Group(player) != Spectators {
		return nil
	}
	c.raw.Entries.Delete(invitationsTable, player)
	if c.freeSeatCount() <= 0 {
		return errNoSeat
	}
	c.raw.Entries.Put(invitationsTable, part.Entry{Key: player, Score: -c.Now().Add(within).UnixMilli()})
	c.expireInvitations()
	return nil
}

// expireInvitations frees the seats whose time is over, and sets the timer for the next one.
func (c *RoomContext) expireInvitations() {
	c.raw.Entries.Each(invitationsTable, func(e part.Entry) bool {
		left := time.UnixMilli(-e.Score).Sub(c.Now())
		if left > 0 {
			c.raw.After(invitationsTable, left)
		} else {
			c.raw.Entries.Delete(invitationsTable, e.Key)
		}
		return left <= 0
	})
}

// seatedCount is the number of members who are not spectators.
func (c *RoomContext) seatedCount() int { return c.MemberCount() - c.GroupLen(Spectators) }

func (c *RoomContext) freeSeatCount() int {
	return c.room.currentSeating().capacity() - c.seatedCount() - c.raw.Entries.Len(invitationsTable)
}

func (s Seating) capacity() int { return cmp.Or(s.Players, math.MaxInt32) }

// assignSeatOrRefuse decides whether the player who has just become a member may stay.
func (c *RoomContext) assignSeatOrRefuse(isSpectator bool) error {
	seats := c.room.currentSeating()
	if isSpectator {
		if c.GroupLen(Spectators) >= seats.Spectators {
			return Refuse(protocol.CodeForbidden, "the room takes %d spectators", seats.Spectators)
		}
		c.SetGroup(c.Player(), Spectators)
		return nil
	}

	_, isInvited := c.raw.Entries.Get(invitationsTable, c.Player())
	_, isMatched := c.raw.Entries.Get(matchedTable, c.Player()) // such a player may come back, also in another session
	switch isClosed := seats.InviteOnly || c.raw.Entries.Len(matchedTable) > 0; {
	case isInvited:
		c.raw.Entries.Delete(invitationsTable, c.Player())
	case isClosed && !isMatched:
		return Refuse(protocol.CodeForbidden, "you need an invitation")
	case c.freeSeatCount() < 0:
		return errNoSeat
	}
	return nil
}
