package game

import (
	"gamed/internal/part"
	"gamed/protocol"
)

// PrivateRooms lets a client open a room that only those who know its code can find. It calls the topic without an id:
//
//	create {labels?} → {topic, code} // such as "chess:K7WQ4M" and "K7WQ4M"; reserves a seat for 30 s; once in 2 s
//
// open runs in the new room, and may reject the labels. It may be nil. Friends join the topic whose id is the code, in upper case. Any
// other id is not_found. A [Lobby] of the same game neither lists the room nor seats anybody there, even after [RoomContext.List]. The room
// closes like a room opened by a Lobby, and its code is then free again.
func PrivateRooms[S any](open func(*S, *RoomContext, Labels) error) Handler[S, *RoomContext] {
	return newHandler(handlerID{Kind: "game.PrivateRooms"}, func(l *handlers[S, *RoomContext]) { l.onPrivateOpen = orAcceptAll(open) })
}

const (
	createEvent  = "create"
	privateEvent = ".private" // a Deliver of a reservation, which opens a private room
)

// There are 387 million codes. The alphabet has no vowels, so codes spell no words, and none of 0, O, 1, I and L, which people confuse.
const (
	codeAlphabet = "23456789BCDFGHJKMNPQRSTVWXZ"
	codeLength   = 6
)

// privateRoom is the reply to create.
type privateRoom struct{ Topic, Code string }

var errCodeTaken = Refuse(protocol.CodeConflict, "another room has this code")

func createPrivateRoom(c *part.Context, m *part.Message) error {
	labels, err := decodeLabels(m)
	if err != nil {
		return err
	}
	if err := limitRoomRequests(c, m.From.Player); err != nil {
		return err
	}

	proposeCode(c, reservation{Player: m.From.Player, Labels: labels, Caller: c.Defer()})
	return nil
}

// proposeCode picks a random code, and asks the room whose id is that code to open. Only that room knows whether the code is in use, so the
// lobby stores no codes.
func proposeCode(c *part.Context, r reservation) {
	code := make([]byte, codeLength)
	for i := range code {
		code[i] = codeAlphabet[c.Rand.IntN(len(codeAlphabet))]
	}
	c.Deliver(part.Address{Topic: c.Me.Topic + string(code)}, privateEvent, r)
}

var decodeReservation = mustDecoder[reservation](privateEvent)

// finishPrivateRoom handles the outcome of proposeCode.
func finishPrivateRoom(c *part.Context, d *part.Delivery) {
	switch r := decodeReservation(Payload(d.Payload)); {
	case d.Code == protocol.CodeOK:
		_, code, _ := protocol.SplitTopic(d.To.Topic)
		c.ReplyTo(r.Caller, privateRoom{Topic: d.To.Topic, Code: code})
	case d.Text == errCodeTaken.Error(): // compare the text: the game's own rejection may have the code conflict too
		proposeCode(c, r)
	default:
		refuseDeferred(c, r.Caller, d.Code, d.Text)
	}
}

func (r *typedRoom[S]) openPrivateRoom(c *RoomContext, in reservation) error {
	if !r.needsOpening(c.raw()) {
		return errCodeTaken
	}

	c.listingTable().Put("", ownListing{ByLobby: true, IsSent: true, IsPrivate: true})
	r.createOrUpgradeState(c)
	c.player = in.Player
	if err := r.onPrivateOpen(&r.state, c, in.Labels); err != nil {
		return err
	}
	return c.reserveSeat(in.Player, matchSeatTimeout)
}
