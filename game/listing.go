package game

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/typed"
	"gamed/protocol"
)

// This file has a room's side of the lobby. The lobby's side is in lobby.go.

// Labels describe a room in the lobby. A room can have up to 8, with names and values of up to 64 bytes.
type Labels map[string]string

func (l Labels) validate() error {
	for name, value := range l {
		if len(l) > 8 || len(name) > 64 || len(value) > 64 {
			return Refuse(protocol.CodeInvalid, "labels: want at most 8, with names and values of at most 64 bytes")
		}
	}
	return nil
}

func (l Labels) containsAll(wanted Labels) bool {
	for name, value := range wanted {
		if l[name] != value {
			return false
		}
	}
	return true
}

// Lobby makes the topic without an id, such as "duel:", a lobby. Clients call:
//
//	list {labels?} → {rooms: [{topic, labels, players, free}]} // at most 50; few free seats first, full rooms last
//	find {labels?} → {topic}                                   // reserves a seat for 10 s; once in 2 s
//
// If no room has a free seat, find opens one and runs open in it, which may reject the request. Rooms of this kind can only be created this
// way, and other ids are not_found. After its last player leaves, a room waits 30 s for somebody to return, and then closes. A room that
// has run an OnDeliver, awaited an OnDelivered or called Durable may hold money, so it closes only if it has [OnClose].
// Once somebody has joined, a positive [Context.ExpireAfter] replaces the 30 s. open may be nil.
func Lobby[S any](open func(*S, *RoomContext, Labels) error) Handler[S, *RoomContext] {
	return newHandler(handlerID{Kind: "game.Lobby"}, func(l *handlers[S, *RoomContext]) { l.onLobbyOpen = orAcceptAll(open) })
}

// orAcceptAll replaces a nil function, which would mean that the game has no lobby, and let clients invent the ids of rooms.
func orAcceptAll[S any](open func(*S, *RoomContext, Labels) error) func(*S, *RoomContext, Labels) error {
	if open == nil {
		return func(*S, *RoomContext, Labels) error { return nil }
	}
	return open
}

// The messages between a lobby and its rooms. Both are sent with Deliver, so they arrive once and in order.
const (
	reserveEvent = ".reserve" // a reservation, to a room
	listingEvent = ".listing" // a listing, to the lobby
)

// lobbySeatTimeout is how long a room waits for a player that the lobby has sent.
const lobbySeatTimeout = 10 * time.Second

// A room that a lobby has opened waits for vacancyTimeout after its last player has left. Example: both players of a match reload their
// pages, and each new session ends the old one's membership.
const (
	vacancyTimer   = ".vacant"
	vacancyTimeout = 30 * time.Second
)

func (l *handlers[S, C]) isOpenedByLobby() bool {
	return l.onLobbyOpen != nil || l.onPrivateOpen != nil || l.matchmaker != nil
}

// needsOpening reports whether the room does not exist: only a lobby or matchmaker can open it, and none has.
func (r *typedRoom[S]) needsOpening(c *part.Context) bool {
	return r.isOpenedByLobby() && !c.HasState && c.Roster.Len() == 0
}

// takesReservation reports whether a message is a reservation that this kind of room handles. A kind without Lobby can be listed, but the
// lobby cannot open it.
func (r *typedRoom[S]) takesReservation(m *part.Message) bool {
	isReservation := m.IsDeliver && m.Event == reserveEvent
	return isReservation && (r.onLobbyOpen != nil || !opensRoom(m))
}

// opensRoom reports whether a message is the one with which a lobby or matchmaker opens a new room.
func opensRoom(m *part.Message) bool {
	if !m.IsDeliver || m.Event != reserveEvent {
		return m.IsDeliver && (m.Event == matchEvent || m.Event == privateEvent)
	}
	var in reservation
	return m.Payload.Decode(&in) == nil && in.IsNew
}

// listing is what a room tells the lobby about itself.
type listing struct {
	Labels        Labels
	Players, Free int
	Ticket        int // the sequence number of the last reservation that Free accounts for
	IsListed      bool
}

// reservation asks a room for a seat.
type reservation struct {
	Player string
	Labels Labels
	Ticket int  // counts the reservations that the lobby has sent to this room
	IsNew  bool // the room has to be opened first
	Caller part.Caller
}

// ownListing is a room's own record of its listing.
type ownListing struct {
	listing
	ByLobby    bool // the lobby has opened the room
	IsPrivate  bool // it is never listed
	IsSent     bool
	HadPlayers bool
	IsVacant   bool // it has neither players nor reservations
	IsExpiring bool `msgpack:",omitempty"` // it is vacant, and ExpireAfter replaces the vacancyTimeout
}

func (c *RoomContext) listingTable() Table[ownListing] {
	return tableOf[ownListing](c.raw(), listingEvent)
}

// List shows the room in the [Lobby] while it has players. A room of another kind of the same game may do that too, such as one whose id
// the players choose. If the game has no lobby, the listing is a dead letter. List panics if the labels are too large.
// It does nothing in one of the [PrivateRooms].
func (c *RoomContext) List(labels Labels) {
	typed.RequireBranch(c, "seats that a lobby could list")
	if err := labels.validate(); err != nil {
		panic("game: List: " + err.Error())
	}

	own, _ := c.listingTable().Get("")
	if own.IsPrivate {
		return
	}

	own.Labels = labels
	own.IsListed = true
	own.IsSent = false
	c.listingTable().Put("", own)
}

// Unlist removes the room from the lobby.
func (c *RoomContext) Unlist() {
	if own, _ := c.listingTable().Get(""); own.IsListed {
		own.IsListed = false
		own.IsSent = false
		c.listingTable().Put("", own)
	}
}

// handleReservation handles a reservation of the lobby.
func (r *typedRoom[S]) handleReservation(c *RoomContext, p Payload) error {
	var in reservation
	if err := p.Decode(&in); err != nil {
		return err
	}

	own, _ := c.listingTable().Get("")
	switch {
	case in.IsNew:
		own.Labels = in.Labels
		own.IsListed = true
		own.ByLobby = true
	case !own.IsListed:
		return Refuse(protocol.CodeNotFound, "the room is not listed")
	case r.currentSeating().InviteOnly:
		return errNoSeat
	}

	own.Ticket = in.Ticket
	own.IsSent = false
	c.listingTable().Put("", own)

	if in.IsNew {
		c.player = in.Player
		if err := r.onLobbyOpen(&r.state, c, in.Labels); err != nil {
			return err
		}
	}
	return c.reserveSeat(in.Player, lobbySeatTimeout)
}

// syncListingToLobby tells the lobby if a handler has changed the room's listing.
func (c *RoomContext) syncListingToLobby() {
	e, ok := c.raw().Entries.Get(listingEvent, "")
	if out := c.raw().Outcome(); !ok || out.Undo || out.IsUnknown {
		return
	}

	c.updateMayHoldMoney()
	players := c.seatedCount()
	free := max(c.freeSeatCount(), 0)
	if c.seating().InviteOnly {
		free = 0
	}
	isEmpty := players+c.raw().Entries.Len(invitationsTable) == 0

	// The table entry's score encodes the counts of players and free seats that the lobby was sent last, and Put resets it. So a tick can
	// detect a change without decoding the entry.
	sent := int64(players+1)<<32 | int64(free)
	if isEmpty {
		sent = vacantScore
		if c.willExpire() {
			sent = expiringScore
		}
	}
	if e.Score == sent {
		return
	}

	own := c.listingTable().decodeValue(e)
	if own.IsListed || !own.IsSent {
		own.Players = players
		own.Free = free
		own.IsSent = true
		shown := own.listing
		shown.IsListed = own.IsListed && !isEmpty
		name, _, _ := protocol.SplitTopic(c.Topic())
		c.Deliver(Address{Topic: name + ":"}, listingEvent, shown)
	}

	wasVacant := own.IsVacant
	wasExpiring := own.IsExpiring
	own.IsVacant = isEmpty
	own.HadPlayers = own.HadPlayers || players > 0
	awaitsReturn := own.ByLobby && own.HadPlayers
	own.IsExpiring = awaitsReturn && sent == expiringScore
	c.listingTable().putWithScore("", sent, own)
	switch {
	case isEmpty == wasVacant && wasExpiring == own.IsExpiring:
	case !isEmpty || own.IsExpiring:
		c.raw().Cancel(vacancyTimer)
	case awaitsReturn:
		c.raw().After(vacancyTimer, vacancyTimeout)
	default: // no need to wait: the room has already waited for its reservations
		c.endListedRoom()
	}
}

// willExpire reports whether the room has a positive ExpireAfter, including the running handler's changes.
func (c *RoomContext) willExpire() bool {
	willExpire := c.raw().HasExpiry
	effects := c.raw().Outcome().Effects
	for i := range effects {
		if effects[i].Kind == part.EffectExpire {
			willExpire = effects[i].After > 0
		}
	}
	return willExpire
}

// The scores of an empty room's listing, without and with ExpireAfter.
const (
	vacantScore   = -1
	expiringScore = -2
)

// endListedRoom removes the listing of an empty room, and closes the room if the lobby has opened it.
func (c *RoomContext) endListedRoom() {
	own, _ := c.listingTable().Get("")
	c.listingTable().Delete("")
	if own.ByLobby && (!c.updateMayHoldMoney() || typed.Declares(c, handlerID{Kind: "game.OnClose"})) {
		c.Close()
	}
}

// updateMayHoldMoney reports whether this handler or an earlier one was durable, has executed a message of Deliver, or
// has sent one whose outcome goes to an OnDelivered handler. It saves a flag, so that later handlers know it too.
func (c *RoomContext) updateMayHoldMoney() bool {
	const key = "money"
	_, isFlagged := c.raw().Entries.Get(listingEvent, key)
	m := c.raw().Message
	isPayment := m != nil && m.IsDeliver && !strings.HasPrefix(m.Event, ".")
	out := c.raw().Outcome()
	isPayment = isPayment || slices.ContainsFunc(out.Effects, func(e part.Effect) bool {
		return e.Kind == part.EffectDeliver && typed.Declares(c, handlerID{Kind: "game.OnDelivered", Name: e.Event})
	})
	if !isFlagged && (isPayment || out.Durable) {
		c.raw().Entries.Put(listingEvent, part.Entry{Key: key})
		return true
	}
	return isFlagged
}
