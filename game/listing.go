package game

import (
	"strconv"
	"time"

	"gamed/protocol"
)

// This file has a room's side of the lobby. The lobby's side is in lobby.go.

// Labels describe a room in the lobby, for example {"map": "desert"}. There may be 8, with names and values of 64 bytes each.
type Labels map[string]string

func (l Labels) check() error {
	for name, value := range l {
		if len(l) > 8 || len(name) > 64 || len(value) > 64 {
			return Refuse(protocol.CodeInvalid, "labels: want at most 8, with names and values of at most 64 bytes")
		}
	}
	return nil
}

func (l Labels) has(wanted Labels) bool {
	for name, value := range wanted {
		if l[name] != value {
			return false
		}
	}
	return true
}

// Lobby gives a game a list of its rooms, and matchmaking. The topic without an id, for example "duel:", becomes the lobby. Clients call
//
//	list {labels?}  → {rooms: [{topic, labels, players, free}]}  at most 50 rooms with these labels, those with few free seats first
//	find {labels?}  → {topic}                                    a room with these labels, in which a seat is reserved for 10 s
//
// If no such room has a free seat, find opens one. open then runs in the new room. It may refuse the labels with an error, which the client gets.
// A room that the lobby opened is deleted when its last player has left. A player can find once in 2 s; further calls are answered busy.
func Lobby[S any](open func(*S, *RoomContext, Labels) error) Handler[S, *RoomContext] {
	return Handler[S, *RoomContext]{func(l *handlers[S, *RoomContext]) { l.open = open }}
}

// The messages between a lobby and its rooms. Both are sent with Deliver, so they arrive once and in order.
const (
	reserveEvent = ".reserve" // a reservation, to a room
	listingEvent = ".listing" // a listing, to the lobby
)

// seatFor is how long a room waits for a player that the lobby has sent.
const seatFor = 10 * time.Second

// listing is what a room tells the lobby about itself.
type listing struct {
	Labels        Labels
	Players, Free int
	Ticket        int // of the last reservation that Free includes
	IsListed      bool
}

// reservation asks a room for a seat.
type reservation struct {
	Player string
	Labels Labels
	Ticket int  // counts the reservations that the lobby has sent to this room
	IsNew  bool // the room has to be opened first
	Caller ReplyTo
}

// ownListing is what a room remembers of its listing.
type ownListing struct {
	listing
	ByLobby bool // the lobby has opened the room
	IsSent  bool
	Number  int // counts the listings that were sent
}

func (r *RoomContext) listings() Table[ownListing] { return tableOf[ownListing](r.c, listingEvent) }

// List shows the room in its game's lobby with these labels, until Unlist is called or the room has no players. The server keeps the number of
// players and free seats up to date. A room that the lobby opened is listed already. List panics if the game has no [Lobby], or if the labels
// pass their limits.
func (r *RoomContext) List(labels Labels) {
	if !r.room.hasLobby() {
		panic("game: List needs a lobby: add one with game.Lobby")
	}
	if err := labels.check(); err != nil {
		panic("game: List: " + err.Error())
	}
	own, _ := r.listings().Get("")
	own.Labels, own.IsListed, own.IsSent = labels, true, false
	r.listings().Put("", own)
}

// Unlist takes the room out of the lobby, for example because the match has begun.
func (r *RoomContext) Unlist() {
	if own, _ := r.listings().Get(""); own.IsListed {
		own.IsListed, own.IsSent = false, false
		r.listings().Put("", own)
	}
}

// reserve handles a reservation of the lobby.
func (r *typedRoom[S]) reserve(c *RoomContext, p Payload) error {
	var in reservation
	if err := p.Decode(&in); err != nil {
		return err
	}
	own, _ := c.listings().Get("")
	switch {
	case in.IsNew:
		own.Labels, own.IsListed, own.ByLobby = in.Labels, true, true
	case !own.IsListed:
		return Refuse(protocol.CodeNotFound, "the room is not listed")
	case r.seats().InviteOnly:
		return errNoSeat
	}
	own.Ticket, own.IsSent = in.Ticket, false
	c.listings().Put("", own)
	if in.IsNew {
		c.player = in.Player
		if err := r.open(&r.s, c, in.Labels); err != nil {
			return err
		}
	}
	return c.reserve(in.Player, seatFor)
}

// report tells the lobby if a handler has changed the room's listing.
func (r *RoomContext) report() {
	e, ok := r.c.Entries.Get(listingEvent, "")
	if !ok || r.c.Outcome().Undo {
		return
	}
	players, free := r.seated(), max(r.freeSeats(), 0)
	if r.room.seats().InviteOnly {
		free = 0
	}
	isEmpty := players+r.c.Entries.Len(invitations) == 0
	// The entry's score has the numbers that were sent last, and Put resets it. So a tick need not decode the entry.
	sent := int64(players+1)<<32 | int64(free)
	if e.Score == sent && !isEmpty {
		return
	}
	own := r.listings().decode(e)
	if own.IsListed || !own.IsSent {
		own.Players, own.Free, own.IsListed, own.IsSent = players, free, own.IsListed && !isEmpty, true
		own.Number++
		name, _, _ := protocol.SplitTopic(r.Topic())
		r.DeliverFor(r.cause()+" "+strconv.Itoa(own.Number), Address{Topic: name + ":"}, listingEvent, own.listing)
	}
	if !isEmpty {
		r.listings().put("", sent, own)
		return
	}
	r.listings().Delete("")
	if own.ByLobby {
		r.Close()
	}
}
