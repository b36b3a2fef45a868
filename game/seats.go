package game

import (
	"cmp"
	"math"
	"strconv"
	"time"

	"gamed/protocol"
)

// Spectators is the group of the members who joined with {spectator: true}. They take no seat, and can use only the events of [Read]. OnJoin and
// OnLeave do not run for them.
const Spectators = "spectators"

// Seating says who may join a room. Others are answered forbidden.
type Seating struct {
	Players    int  // the number of seats; 0: no limit
	Spectators int  // how many may watch; 0: nobody
	InviteOnly bool // only players with an invitation get a seat, and the lobby sends nobody
}

// Seats makes the function that says who may join. It gets the state, so a room can close its doors when the match begins. Without it a room
// takes any number of players and no spectators.
func Seats[S any](f func(S) Seating) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{func(l *handlers[S, *RoomContext]) { l.seating = f }}
}

// invitations names the table of the reserved seats, and the timer that frees them. An entry's score is the negative time of its end in
// milliseconds, so the first entry ends next.
const invitations = ".invitations"

// maxInvitations limits the open invitations of one room.
const maxInvitations = 256

// Invite reserves a seat for a player for some time. If the player has a session, the client gets the push "invited" {topic, by} on the topic "",
// unless a node dies just then. The client accepts by joining.
//
// The error is a refusal for the caller: the name is malformed, all seats are taken, or 256 invitations are open.
func (r *RoomContext) Invite(player string, within time.Duration) error {
	if !protocol.ValidPlayer(player) {
		return Refuse(protocol.CodeInvalid, "%.80q is not a player's name", player)
	}
	if r.c.Entries.Len(invitations) >= maxInvitations {
		return Refuse(protocol.CodeForbidden, "%d invitations are open: wait until some are accepted or over", maxInvitations)
	}
	if err := r.reserve(player, within); err != nil {
		return err
	}
	r.c.Cast(Address{Player: player, Topic: r.Topic()}, InviteEvent, NewMap().Text("topic", r.Topic()).Text("by", r.Player()))
	return nil
}

// cause returns a cause for DeliverFor. Use it only for messages that do no harm if they arrive twice after a split.
func (r *RoomContext) cause() string {
	return cmp.Or(r.Command(), strconv.FormatInt(r.Now().UnixNano(), 36))
}

var errNoSeat = Refuse(protocol.CodeForbidden, "all seats are taken")

func (r *RoomContext) reserve(player string, within time.Duration) error {
	if r.Has(player) && r.Group(player) != Spectators {
		return nil
	}
	r.c.Entries.Delete(invitations, player)
	if r.freeSeats() <= 0 {
		return errNoSeat
	}
	r.c.Entries.Put(invitations, Entry{Key: player, Score: -r.Now().Add(within).UnixMilli()})
	r.expireInvitations()
	return nil
}

// expireInvitations frees the seats whose time is over, and sets the timer for the next one.
func (r *RoomContext) expireInvitations() {
	r.c.Entries.Each(invitations, func(e Entry) bool {
		left := time.UnixMilli(-e.Score).Sub(r.Now())
		if left > 0 {
			r.c.After(invitations, left)
		} else {
			r.c.Entries.Delete(invitations, e.Key)
		}
		return left <= 0
	})
}

// seated is the number of members who are not spectators.
func (r *RoomContext) seated() int { return r.Len() - r.GroupLen(Spectators) }

func (r *RoomContext) freeSeats() int {
	return r.room.seats().capacity() - r.seated() - r.c.Entries.Len(invitations)
}

func (s Seating) capacity() int { return cmp.Or(s.Players, math.MaxInt32) }

// admit decides whether the player who has just become a member may stay.
func (r *RoomContext) admit(join Payload) error {
	seats, f := r.room.seats(), join.Fields()
	if f.Has("spectator") && f.Bool("spectator") {
		if r.GroupLen(Spectators) >= seats.Spectators {
			return Refuse(protocol.CodeForbidden, "the room takes %d spectators", seats.Spectators)
		}
		r.SetGroup(r.Player(), Spectators)
		return nil
	}
	_, isInvited := r.c.Entries.Get(invitations, r.Player())
	switch {
	case isInvited:
		r.c.Entries.Delete(invitations, r.Player())
	case seats.InviteOnly:
		return Refuse(protocol.CodeForbidden, "you need an invitation")
	case r.freeSeats() < 0:
		return errNoSeat
	}
	return nil
}
