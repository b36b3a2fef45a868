package game

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
	"gamed/protocol"
)

// Ticket is a player or a party that waits for a match.
type Ticket[T any] struct {
	Players []string
	Wishes  []T // one for each player
	Waited  time.Duration
}

// Matchmaker lets clients call queue {party?, …} and cancel on the topic without an id. The other keys are the player's preferences (the
// wish), decoded as a T. A party enters the queue once all its players have named each other. Twice a second, rule gets the tickets, oldest
// first, and returns matches. The server opens a room for each and runs begin in it. begin may reject the match, and may be nil. The server
// then reserves the seats for 30 s and pushes "matched" {topic}. The room closes like a room opened by a [Lobby]. A ticket is cancelled
// when the session of any of its players ends.
//
// If begin returns an error or panics, the tickets return to their places in the queue within 2 s. After its third such match, a ticket is
// cancelled with the push "unmatched" {topic, reason}.
//
// A ticket is skipped while one of its players is disconnected. If rule panics, it runs again with fewer tickets. A ticket that causes a
// panic on its own is cancelled with "unmatched".
//
// rule must have no side effects. It must return each ticket at most once, with its Players unchanged. One run makes up to 500 matches.
//
// queue fails with invalid for a party of more than 16 players or a wish of more than 256 bytes, and busy while 10,000 players wait. cancel
// fails with too_late without a ticket. Matchmaker panics unless T is a struct without a field Party.
func Matchmaker[S, T any](
	rule func(waiting []Ticket[T]) [][]Ticket[T], begin func(*S, *RoomContext, []Ticket[T]) error,
) Handler[S, *RoomContext] {
	mustBeWish[T]()
	m := newMatchmaker(rule)
	decode := mustDecoder[T](queueEvent)
	return newHandler(handlerID{Kind: "game.Matchmaker"}, func(l *handlers[S, *RoomContext]) {
		l.matchmaker = m
		if begin != nil {
			l.onMatchBegin = func(s *S, c *RoomContext, match []encodedTicket) error {
				return begin(s, c, decodeTickets(match, decode))
			}
		}
	})
}

// OnQueue lets a game's player part turn the payload of a client's call of queue into the preferences (the wish) that [Matchmaker] gets.
// Use it to add values that a client must not choose, such as its rating.
func OnQueue[S, In, T any](f func(S, *PlayerContext, In) (T, error)) Handler[S, *PlayerContext] {
	mustBeWish[T]()
	wish := typed.MustEncoder[T](queueEvent, codec.Own)
	return Read(queueEvent, func(s S, c *PlayerContext, in In) (None, error) {
		v, err := f(s, c, in)
		if err != nil {
			return None{}, err
		}
		payload := typed.EncodePayload(wish, &v)
		if fields := c.raw().Message.Payload.Fields(); fields.Has("party") {
			payload = payload.With("party", fields.Raw("party"))
		}
		c.raw().Forward()
		c.raw().Outcome().Rewritten = &part.Message{Event: wishEvent, Payload: payload}
		return None{}, nil
	})
}

func mustBeWish[T any]() {
	var wish T
	fields := encodePayload(typed.MustCodec[T](queueEvent, codec.Own), &wish).Fields()
	if fields.Err() != nil || fields.Raw("party") != nil {
		panic(fmt.Sprintf("game: the wish of a ticket must be a struct without a field Party, not %T", wish))
	}
}

const (
	queueEvent   = "queue"
	wishEvent    = ".queue"   // a call of queue whose payload OnQueue has rewritten
	matchEvent   = ".match"   // a Deliver of a match, to its new room
	seekersTable = ".seekers" // in the lobby, by player; also the matching timer. The score is the negated enqueue time in Unix ms
	matchedTable = ".matched" // in a match's room: the players who were matched
)

const (
	matchInterval    = 500 * time.Millisecond
	matchSeatTimeout = 30 * time.Second // long enough for a player whose node dies just now
	maxMatchAttempts = 3                // per ticket
	maxRetryDelay    = 2 * time.Second  // after a rejected match
	maxSeekers       = 10_000
	maxPartySize     = 16
	maxWishBytes     = 256 // bytes
	maxMatches       = 500 // per run of the rule; the rest wait for the next run
)

// seeker is a player in the matchmaking queue. The player is a member of the lobby meanwhile, so the lobby learns when the session ends.
type seeker struct {
	Party  []string // sorted, with the player
	Wish   Payload
	Since  time.Time
	IsAway bool // the player is disconnected

	Match      string    // the topic of the room that is being opened for the player; "": none
	Rejections int       // how many of the player's matches were rejected
	RetryAt    time.Time // until then the rule does not get the ticket
}

func putSeeker(c *part.Context, player string, s seeker) {
	seekers(c).putWithScore(player, -s.Since.UnixMilli(), s)
}

func seekers(c *part.Context) Table[seeker] { return tableOf[seeker](c, seekersTable) }

// encodedTicket is a Ticket whose wishes are encoded.
type encodedTicket = Ticket[Payload]

// match is the payload of matchEvent.
type match struct{ Tickets []encodedTicket }

func (m match) players() (all []string) {
	for _, t := range m.Tickets {
		all = append(all, t.Players...)
	}
	return all
}

// matchmaker is the lobby's side of Matchmaker, without the type parameter of the players' preferences (wishes).
type matchmaker struct {
	readWish map[string]func(Payload) (Payload, error) // by event
	rule     matchRule
}

func newMatchmaker[T any](rule func([]Ticket[T]) [][]Ticket[T]) *matchmaker {
	own := typed.MustCodec[T](queueEvent, codec.Own)
	decode := mustDecoder[T](queueEvent)
	reader := func(from payloadSource) func(Payload) (Payload, error) {
		in := typed.MustCodec[T](queueEvent, from.use)
		return func(p Payload) (Payload, error) {
			var wish T
			_, err := decodePayload(in, p, &wish, from.mode)
			return encodePayload(own, &wish), err
		}
	}

	return &matchmaker{
		readWish: map[string]func(Payload) (Payload, error){queueEvent: reader(fromClients), wishEvent: reader(fromParts)},
		rule: func(waiting []encodedTicket) ([]match, *part.Panic) {
			var result [][]Ticket[T]
			caught := catchPanic(func() { result = rule(decodeTickets(waiting, decode)) })
			return validateMatches(result, waiting), caught
		},
	}
}

func decodeTickets[T any](list []encodedTicket, decode func(Payload) T) []Ticket[T] {
	typed := make([]Ticket[T], len(list))
	for i, t := range list {
		typed[i] = Ticket[T]{Players: slices.Clone(t.Players), Waited: t.Waited}
		for _, wish := range t.Wishes {
			typed[i].Wishes = append(typed[i].Wishes, decode(wish))
		}
	}
	return typed
}

// validateMatches checks the result of a rule.
func validateMatches[T any](result [][]Ticket[T], waiting []encodedTicket) []match {
	free := make(map[string]encodedTicket, len(waiting))
	for _, t := range waiting {
		free[t.Players[0]] = t
	}

	matches := make([]match, min(len(result), maxMatches))
	for i := range matches {
		for _, t := range result[i] {
			if len(t.Players) == 0 || !slices.Equal(t.Players, free[t.Players[0]].Players) {
				panic(fmt.Sprintf("game: Matchmaker: the rule has changed the ticket of %v, or has put it into two matches", t.Players))
			}
			matches[i].Tickets = append(matches[i].Tickets, free[t.Players[0]])
			delete(free, t.Players[0])
		}
	}
	return slices.DeleteFunc(matches, func(m match) bool { return len(m.Tickets) == 0 })
}

// enqueuePlayer gives a player a ticket. If the player already has one, it is updated, and keeps its position in the queue and its count of
// rejected matches.
func (l *lobby) enqueuePlayer(c *part.Context, m *part.Message) error {
	var in struct{ Party []string }
	wish, err := l.matchmaker.readWish[m.Event](Payload(m.Payload))
	if err = cmp.Or(err, m.Payload.Decode(&in)); err != nil {
		return err
	}

	party := append(in.Party, m.From.Player)
	slices.Sort(party)
	party = slices.Compact(party)
	old, isWaiting := seekers(c).Get(m.From.Player)
	switch {
	case len(party) > maxPartySize || slices.ContainsFunc(party, func(name string) bool { return !protocol.ValidPlayer(name) }):
		return fmt.Errorf("party: want at most %d player names", maxPartySize)
	case len(wish) > maxWishBytes:
		return fmt.Errorf("the matchmaking request (wish) has %d bytes, the limit is %d", len(wish), maxWishBytes)
	case !isWaiting && seekers(c).Len() >= maxSeekers:
		return Refuse(protocol.CodeBusy, "%d players are already waiting", maxSeekers)
	case addMember(c) || !isWaiting || old.Match != "":
		old = seeker{Since: c.Now()}
	}

	if seekers(c).Len() == 0 {
		c.After(seekersTable, matchInterval)
	}

	putSeeker(c, m.From.Player, seeker{Party: party, Wish: wish, Since: old.Since, Rejections: old.Rejections, RetryAt: old.RetryAt})
	return nil
}

// cancelTicket cancels a player's ticket, and notifies the rest of the party. It returns false if there is none, or it is matched.
func (l *lobby) cancelTicket(c *part.Context, player string) bool {
	own, isWaiting := seekers(c).Get(player)
	if own.Match != "" { // the match stands, but is not retried
		removeSeeker(c, player)
		return false
	}

	for _, name := range own.Party {
		if other, _ := seekers(c).Get(name); other.Match != "" || !slices.Equal(other.Party, own.Party) {
			continue
		}
		removeSeeker(c, name)
		if name != player {
			pushToPlayer(c, name, "unmatched", part.NewMap().Text("topic", c.Me.Topic).Text("reason", player+" has left the party"))
		}
	}
	return isWaiting
}

func removeSeeker(c *part.Context, player string) {
	seekers(c).Delete(player)
	removeMember(c, player, part.EndExpected)
}

// pushToPlayer pushes to a player's own stream, exactly once.
func pushToPlayer(c *part.Context, player, event string, payload *part.Map) {
	c.Deliver(part.Address{Player: player, Topic: part.PushTopic}, event, payload)
}

// OnLeave implements part.Room.
func (l *lobby) OnLeave(c *part.Context, player string) { l.cancelTicket(c, player) }

// OnConnection implements part.Room.
func (l *lobby) OnConnection(c *part.Context, player string, isConnected bool) {
	if s, isWaiting := seekers(c).Get(player); isWaiting {
		s.IsAway = !isConnected
		putSeeker(c, player, s)
	}
}

// completeTickets returns the tickets whose parties are complete and connected, oldest first.
func completeTickets(c *part.Context) (tickets []encodedTicket) {
	earlier := map[string]seeker{}
	for name, last := range seekers(c).All() {
		if last.IsAway || last.Match != "" || last.RetryAt.After(c.Now()) {
			continue
		}

		earlier[name] = last
		t := encodedTicket{Players: last.Party, Waited: c.Now().Sub(last.Since)}
		for _, mate := range last.Party {
			if slices.Equal(earlier[mate].Party, last.Party) {
				t.Wishes = append(t.Wishes, earlier[mate].Wish)
			}
		}
		if len(t.Wishes) == len(t.Players) {
			tickets = append(tickets, t)
		}
	}
	return tickets
}

// makeMatches runs the rule, and sends each match to a new room.
func (l *lobby) makeMatches(c *part.Context) {
	for _, m := range l.matchmaker.rule.findMatches(c, completeTickets(c)) {
		topic := l.allocateRoomTopic(c)
		for _, player := range m.players() {
			s, _ := seekers(c).Get(player)
			s.Match = topic
			putSeeker(c, player, s)
		}
		c.Deliver(part.Address{Topic: topic}, matchEvent, m)
	}
	if seekers(c).Len() > 0 {
		c.After(seekersTable, matchInterval)
	}
}

var decodeMatch = mustDecoder[match](matchEvent)

// finishMatch removes the tickets of a match, unless its room has rejected it and they are requeued.
func finishMatch(c *part.Context, d *part.Delivery) {
	isRejected := d.Code != protocol.CodeOK
	for _, t := range decodeMatch(Payload(d.Payload)).Tickets {
		if isRejected && requeueTicket(c, t.Players, d.To.Topic) {
			continue
		}

		for _, player := range t.Players {
			if s, isWaiting := seekers(c).Get(player); isWaiting && s.Match != d.To.Topic { // the player has a newer ticket
				continue
			}
			removeSeeker(c, player)
			if isRejected {
				pushToPlayer(c, player, "unmatched", part.NewMap().Text("topic", c.Me.Topic).Text("reason", d.Text))
			}
		}
	}
}

// requeueTicket returns a ticket to the queue, and reports whether it could. It is unknown which ticket caused the rejection, so each is
// requeued with jitter, which lets the rule match it differently.
func requeueTicket(c *part.Context, players []string, topic string) bool {
	party := make([]seeker, len(players))
	for i, player := range players {
		party[i], _ = seekers(c).Get(player)
		party[i].Rejections++
		if party[i].Match != topic || party[i].Rejections >= maxMatchAttempts {
			return false
		}
	}

	retryAt := c.Now().Add(time.Duration(c.Rand.Int64N(int64(maxRetryDelay))))
	for i, s := range party {
		s.Match = ""
		s.RetryAt = retryAt
		putSeeker(c, players[i], s)
	}
	return true
}

// beginMatch sets up a new room for a match: it reserves the seats and pushes "matched" to the players.
func (r *typedRoom[S]) beginMatch(c *RoomContext, m match) error {
	c.listingTable().Put("", ownListing{ByLobby: true, IsSent: true})
	if r.onMatchBegin != nil {
		if err := r.onMatchBegin(&r.state, c, m.Tickets); err != nil {
			return err
		}
	}

	for _, player := range m.players() {
		if err := c.reserveSeat(player, matchSeatTimeout); err != nil {
			return err
		}
		c.raw().Entries.Put(matchedTable, part.Entry{Key: player})
		pushToPlayer(c.raw(), player, "matched", part.NewMap().Text("topic", c.Topic()))
	}
	return nil
}
