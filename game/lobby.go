package game

import (
	"math"
	"strconv"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// lobby is the room that lists the other rooms of a game; see [Lobby]. It only proposes a room. The room itself gives the seat, because
// players may also join without the lobby. The lobby also has the tickets of a [Matchmaker].
type lobby struct {
	seats int   // of a new room
	last  int64 // the id of the room that was opened last

	hasListings bool        // the game has Lobby
	matchmaker  *matchmaker // nil: the game has none
}

// listed is a room in the lobby's table.
type listed struct {
	listing
	Sent int // the ticket of the last reservation
}

// free also counts the reservations that are on their way. Otherwise a thousand players who come at once would all be sent to the same
// room.
func (l *listed) free() int { return max(l.Free-(l.Sent-l.Ticket), 0) }

const (
	maxListed = 50        // rooms in an answer; with all their labels they fit into a frame
	finders   = "finders" // the table of the players who called find lately, and the timer that empties it
)

func listedRooms(c *part.Context) Table[listed] { return tableOf[listed](c, "rooms") }

// putListed sorts a room into the table: few free seats first, so that matches fill up and begin. Full rooms come last.
func putListed(c *part.Context, topic string, room listed) {
	score := int64(-room.free())
	if score == 0 {
		score = math.MinInt64
	}
	listedRooms(c).put(topic, score, room)
}

// Call implements part.Room.
func (l *lobby) Call(c *part.Context, m *part.Message) {
	var err error
	switch hasTickets := l.matchmaker != nil && m.Client; {
	case hasTickets && (m.Event == queueEvent || m.Event == wishEvent):
		err = l.queue(c, m)
	case hasTickets && m.Event == "cancel":
		if !l.cancel(c, m.From.Player) {
			err = Refuse(protocol.CodeTooLate, "you have no ticket, or it has been matched")
		}
	case l.hasListings:
		err = l.callOfListings(c, m)
	default:
		err = Refuse(protocol.CodeNotFound, "%s is a matchmaker: call queue or cancel", c.Me.Topic)
	}

	if err != nil {
		c.Outcome().Answer = refusal(err)
	}
}

func (l *lobby) callOfListings(c *part.Context, m *part.Message) error {
	var in struct{ Labels Labels }
	err := m.Payload.Decode(&in)
	if err == nil {
		err = in.Labels.check()
	}

	switch {
	case err != nil:
	case m.Once && m.Event == listingEvent:
		err = l.update(c, m)
	case m.Event == "list":
		l.list(c, in.Labels)
	case m.Event == "find" && m.Client:
		err = l.find(c, m.From.Player, in.Labels)
	default:
		err = Refuse(protocol.CodeNotFound, "%s is a lobby: call list or find", c.Me.Topic)
	}
	return err
}

func (l *lobby) update(c *part.Context, m *part.Message) error {
	var in listing
	if err := m.Payload.Decode(&in); err != nil {
		return err
	}
	if !in.IsListed {
		listedRooms(c).Delete(m.From.Topic)
		return nil
	}

	old, _ := listedRooms(c).Get(m.From.Topic)
	in.Ticket = max(in.Ticket, old.Ticket) // the room does not count the reservations that it refused
	putListed(c, m.From.Topic, listed{in, max(old.Sent, in.Ticket)})
	return nil
}

// listedRoom is a room in the answer to list.
type listedRoom struct {
	Topic         string
	Labels        Labels
	Players, Free int
}

func (l *lobby) list(c *part.Context, wanted Labels) {
	var out struct{ Rooms []listedRoom }
	for topic, room := range listedRooms(c).All() {
		if room.Labels.has(wanted) {
			out.Rooms = append(out.Rooms, listedRoom{Topic: topic, Labels: room.Labels, Players: room.Players, Free: room.free()})
		}
		if len(out.Rooms) == maxListed {
			break
		}
	}
	c.Reply(out)
}

func (l *lobby) find(c *part.Context, player string, wanted Labels) error {
	if _, ok := c.Entries.Get(finders, player); ok { // each call may open a room
		return Refuse(protocol.CodeBusy, "you can find a room once in 2 s")
	}
	if c.Entries.Len(finders) == 0 {
		c.After(finders, 2*time.Second)
	}
	c.Entries.Put(finders, part.Entry{Key: player})
	l.propose(c, reservation{Player: player, Labels: wanted, Caller: c.Defer()})
	return nil
}

// propose sends a reservation to the best room, or to a new one.
func (l *lobby) propose(c *part.Context, r reservation) {
	topic := ""
	room := listed{listing: listing{Labels: r.Labels, Free: l.seats}}
	for t, candidate := range listedRooms(c).All() {
		if candidate.free() == 0 {
			break
		}
		if candidate.Labels.has(r.Labels) {
			topic = t
			room = candidate
			break
		}
	}

	r.IsNew = topic == ""
	if r.IsNew {
		topic = l.newTopic(c)
	}

	room.Sent++
	r.Ticket = room.Sent
	putListed(c, topic, room)
	c.Deliver(Address{Topic: topic}, reserveEvent, r)
}

func (l *lobby) newTopic(c *part.Context) string {
	l.last = max(l.last+1, c.Now().UnixMicro()) // with the clock, a lobby that lost its state does not open an old room
	c.Changed()
	return c.Me.Topic + strconv.FormatInt(l.last, 36)
}

// Delivered implements part.Deliverer: a room has given seats, or has refused them.
func (l *lobby) Delivered(c *part.Context, d *part.Delivery) {
	if d.Event == matchEvent && d.Code != protocol.CodeOK {
		matchRefused(c, d)
	}
	if d.Event != reserveEvent {
		return
	}

	var r reservation
	if err := d.Payload.Decode(&r); err != nil {
		return // never: the lobby has encoded it
	}
	if d.Code == protocol.CodeOK {
		c.ReplyTo(r.Caller, part.NewMap().Text("topic", d.To.Topic))
		return
	}

	if room, ok := listedRooms(c).Get(d.To.Topic); ok && d.Code == protocol.CodeForbidden && !r.IsNew {
		room.Free = 0
		room.Ticket = max(room.Ticket, r.Ticket)
		putListed(c, d.To.Topic, room)
	} else {
		listedRooms(c).Delete(d.To.Topic)
	}

	if r.IsNew { // another new room would refuse the labels too
		c.FailTo(r.Caller, d.Code, d.Text)
		return
	}
	l.propose(c, r)
}

// Timer implements part.Timed.
func (l *lobby) Timer(c *part.Context, name string) {
	switch {
	case name == finders:
		c.Entries.Each(finders, func(e part.Entry) bool { c.Entries.Delete(finders, e.Key); return true })
	case name == seekersTable && l.matchmaker != nil:
		l.makeMatches(c)
	default:
		c.Outcome().IsUnknown = true
	}
}

// Snapshot implements part.Stater.
func (l *lobby) Snapshot(dst []byte) []byte { return protocol.AppendInt(dst, l.last) }

// Restore implements part.Stater.
func (l *lobby) Restore(b []byte) error { return Payload(b).Decode(&l.last) }
