package game

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// lobby is the room that lists the other rooms of a game; see [Lobby]. It only proposes a room to a player. The proposed room itself grants
// the seat, because players may also join without the lobby. The lobby also holds the tickets of a [Matchmaker].
type lobby struct {
	part.NoHooks

	seatsPerRoom int   // seats in a new room
	lastRoomID   int64 // the id of the room that was opened last

	hasListings     bool // the game has Lobby
	hasPrivateRooms bool
	matchmaker      *matchmaker // nil: the game has none
}

// newLobbyKind returns the lobby that opens rooms with these handlers.
func newLobbyKind[S any](rooms *handlers[S, *RoomContext]) Room {
	blank := lobby{hasListings: rooms.onLobbyOpen != nil, hasPrivateRooms: rooms.onPrivateOpen != nil, matchmaker: rooms.matchmaker}
	caps := part.Capabilities{API: blank.describe(), CheckOutcome: part.AllOutcomes, OpensRooms: true, WatchesConnections: true}

	return part.NewKind(caps, func() part.Room {
		l := blank
		l.seatsPerRoom = rooms.seatingOf(rooms.initialState()).capacity()
		return &l
	})
}

// lobbyEntry is a room in the lobby's table.
type lobbyEntry struct {
	listing
	Sent int // the sequence number of the last reservation sent to the room
}

// freeSeatCount also counts the reservations that are in flight. Otherwise a thousand players who arrive at once would all be sent to the
// same room.
func (l *lobbyEntry) freeSeatCount() int { return max(l.Free-(l.Sent-l.Ticket), 0) }

const (
	maxListedRooms = 50        // rooms in a reply; with all their labels they fit into a frame
	findersTable   = "finders" // the table of the players who called find or create lately, and the timer that empties it
)

func listedRooms(c *part.Context) Table[lobbyEntry] { return tableOf[lobbyEntry](c, "rooms") }

// putLobbyEntry sorts a room into the table: few free seats first, so that matches fill up and begin. Full rooms come last.
func putLobbyEntry(c *part.Context, topic string, room lobbyEntry) {
	score := int64(-room.freeSeatCount())
	if score == 0 {
		score = math.MinInt64
	}
	listedRooms(c).putWithScore(topic, score, room)
}

// OnCall implements part.Room.
func (l *lobby) OnCall(c *part.Context, m *part.Message) {
	var err error
	switch hasTickets := l.matchmaker != nil && m.Client; {
	case hasTickets && (m.Event == queueEvent || m.Event == wishEvent):
		err = l.enqueuePlayer(c, m)
	case hasTickets && m.Event == "cancel":
		if !l.cancelTicket(c, m.From.Player) {
			err = Refuse(protocol.CodeTooLate, "you have no ticket, or it has been matched")
		}
	case l.hasPrivateRooms && m.Client && m.Event == createEvent:
		err = createPrivateRoom(c, m)
	case l.hasListings:
		err = l.handleListingCall(c, m)
	default:
		err = l.unknownEventError(c)
	}

	if err != nil {
		c.Outcome().Reply = errorAnswer(err)
	}
}

func (l *lobby) unknownEventError(c *part.Context) error {
	events := slices.Sorted(maps.Keys(l.describe().Calls))
	return Refuse(protocol.CodeNotFound, "%s is a lobby: call %s", c.Me.Topic, strings.Join(events, " or "))
}

func decodeLabels(m *part.Message) (Labels, error) {
	var in struct{ Labels Labels }
	if err := m.Payload.Decode(&in); err != nil {
		return nil, err
	}
	return in.Labels, in.Labels.validate()
}

func (l *lobby) handleListingCall(c *part.Context, m *part.Message) error {
	labels, err := decodeLabels(m)
	switch {
	case err != nil:
	case m.IsDeliver && m.Event == listingEvent:
		err = l.updateListing(c, m)
	case m.Event == "list":
		l.replyWithRooms(c, labels)
	case m.Event == "find" && m.Client:
		err = l.findRoomForPlayer(c, m.From.Player, labels)
	default:
		err = l.unknownEventError(c)
	}
	return err
}

func (l *lobby) updateListing(c *part.Context, m *part.Message) error {
	var in listing
	if err := m.Payload.Decode(&in); err != nil {
		return err
	}
	if !in.IsListed {
		listedRooms(c).Delete(m.From.Topic)
		return nil
	}

	old, _ := listedRooms(c).Get(m.From.Topic)
	in.Ticket = max(in.Ticket, old.Ticket) // the room does not count the reservations that it rejected
	putLobbyEntry(c, m.From.Topic, lobbyEntry{in, max(old.Sent, in.Ticket)})
	return nil
}

// listedRoom is a room in the reply to list.
type listedRoom struct {
	Topic         string
	Labels        Labels
	Players, Free int
}

func (l *lobby) replyWithRooms(c *part.Context, wanted Labels) {
	var out struct{ Rooms []listedRoom }
	for topic, room := range listedRooms(c).All() {
		if room.Labels.containsAll(wanted) {
			out.Rooms = append(out.Rooms, listedRoom{Topic: topic, Labels: room.Labels, Players: room.Players, Free: room.freeSeatCount()})
		}
		if len(out.Rooms) == maxListedRooms {
			break
		}
	}
	c.Reply(out)
}

// limitRoomRequests rate-limits a player's find and create calls, because each call may open a room.
func limitRoomRequests(c *part.Context, player string) error {
	if _, ok := c.Entries.Get(findersTable, player); ok {
		return Refuse(protocol.CodeBusy, "you can request a room only once every 2 s")
	}
	if c.Entries.Len(findersTable) == 0 {
		c.After(findersTable, 2*time.Second)
	}
	c.Entries.Put(findersTable, part.Entry{Key: player})
	return nil
}

func (l *lobby) findRoomForPlayer(c *part.Context, player string, wanted Labels) error {
	if err := limitRoomRequests(c, player); err != nil {
		return err
	}
	l.sendReservation(c, reservation{Player: player, Labels: wanted, Caller: c.Defer()})
	return nil
}

// sendReservation sends a reservation to the best room, or to a new one.
func (l *lobby) sendReservation(c *part.Context, r reservation) {
	topic := ""
	room := lobbyEntry{Labels: r.Labels, Free: l.seatsPerRoom}
	for t, candidate := range listedRooms(c).All() {
		if candidate.freeSeatCount() == 0 {
			break
		}
		if candidate.Labels.containsAll(r.Labels) {
			topic = t
			room = candidate
			break
		}
	}

	r.IsNew = topic == ""
	if r.IsNew {
		topic = l.allocateRoomTopic(c)
	}

	room.Sent++
	r.Ticket = room.Sent
	putLobbyEntry(c, topic, room)
	c.Deliver(part.Address{Topic: topic}, reserveEvent, r)
}

func (l *lobby) allocateRoomTopic(c *part.Context) string {
	l.lastRoomID = max(l.lastRoomID+1, c.Now().UnixMicro()) // with the clock, a lobby that lost its state does not open an old room
	c.Changed()
	return c.Me.Topic + strconv.FormatInt(l.lastRoomID, 36)
}

// OnDelivered implements part.Room: a room has given seats, or has rejected them.
func (l *lobby) OnDelivered(c *part.Context, d *part.Delivery) {
	switch d.Event {
	case matchEvent:
		finishMatch(c, d)
	case privateEvent:
		finishPrivateRoom(c, d)
	case reserveEvent:
		l.finishReservation(c, d)
	}
}

func (l *lobby) finishReservation(c *part.Context, d *part.Delivery) {
	r := decodeReservation(Payload(d.Payload))
	if d.Code == protocol.CodeOK {
		c.ReplyTo(r.Caller, part.NewMap().Text("topic", d.To.Topic))
		return
	}

	if room, ok := listedRooms(c).Get(d.To.Topic); ok && d.Code == protocol.CodeForbidden && !r.IsNew {
		room.Free = 0
		room.Ticket = max(room.Ticket, r.Ticket)
		putLobbyEntry(c, d.To.Topic, room)
	} else {
		listedRooms(c).Delete(d.To.Topic)
	}

	if r.IsNew { // another new room would reject the labels too
		refuseDeferred(c, r.Caller, d.Code, d.Text)
		return
	}
	l.sendReservation(c, r)
}

// OnTimer implements part.Room.
func (l *lobby) OnTimer(c *part.Context, name string) {
	switch {
	case name == findersTable:
		c.Entries.Each(findersTable, func(e part.Entry) bool { c.Entries.Delete(findersTable, e.Key); return true })
	case name == seekersTable && l.matchmaker != nil:
		l.makeMatches(c)
	default:
		c.Outcome().IsUnknown = true
	}
}

// Snapshot implements part.Room.
func (l *lobby) Snapshot(dst []byte) []byte { return wire.AppendInt(dst, l.lastRoomID) }

// Restore implements part.Room.
func (l *lobby) Restore(b []byte) error { return Payload(b).Decode(&l.lastRoomID) }
