package player

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// An expired token may only finish the games in which its player is in play; see docs/adr/0192. The gateway decides when a token has
// expired, by the clock that also judges the next login, and marks its calls with envelope.FlagExpired. If this node decided, and its clock
// was ahead, the client would log in again at every call.

const (
	// playGrace is how long an expired token may still call a topic after its play has ended, so that a page can fetch the result.
	playGrace = 5 * time.Minute
	// maxPlays bounds a session's lastPlays, which are never removed while its socket lasts. It holds all topics that a player can be in play
	// in at one time: its rooms, and as many topics without an id. Beyond it, a new play replaces the one that ended first.
	maxPlays = 2 * maxTopics
)

// lastPlays lists the topics that a socket may call with an expired token.
type lastPlays struct {
	list []play
	// isFinal means that the token has made a call after its expiry. No play is added or resumed from then on, because that call may have
	// begun it. Only a match still adds one; see addMatchedPlays.
	isFinal bool
}

type play struct {
	topic   string
	endedAt int64 // in Unix seconds of cluster time; 0: the play is in progress
}

var expiredGoaway = wire.Goaway{Code: protocol.CodeUnavailable, Reason: "the token has expired: log in again"}

// addPlaysIfExpired runs before each message of a player who may be in play, because the message may end that play.
func (p *Entity) addPlaysIfExpired() {
	s := p.session
	if s.identity.ExpiresAt == 0 || s.role == part.GuestRole {
		return
	}
	if now := time.Now(); s.lastPlays != nil || now.Unix() >= s.identity.ExpiresAt {
		p.addPlays(now)
	}
}

// addPlays adds the plays in progress to the session's lastPlays.
func (p *Entity) addPlays(now time.Time) {
	s := p.session
	if s.lastPlays == nil {
		s.lastPlays = &lastPlays{}
	}
	if s.lastPlays.isFinal {
		p.addMatchedPlays(now)
		return
	}

	for _, topic := range s.topics {
		p.addPlay(now, topic)
	}
	for _, pt := range p.parts {
		if !hasID(pt.Topic) {
			p.addPlay(now, pt.Topic)
		}
	}
}

// addMatchedPlays adds the play that a match has begun, once for each match. An expired token cannot queue, so the ticket is older than the
// expiry. The match may have taken a stake, which a player who cannot play would lose.
func (p *Entity) addMatchedPlays(now time.Time) {
	s := p.session
	plays := s.lastPlays
	for _, room := range s.matches {
		if !s.isPendingMatch(room) || !p.isInPlay(now, room) {
			continue
		}

		plays.begin(room)
		if own := gameTopicOf(room); p.isInPlay(now, own) {
			plays.begin(own)
		}
		p.dirty |= dirtySession
	}
}

// recordMatch takes the payload of a "matched" push. Its room replaces the session's earlier match in the same game.
func (p *Entity) recordMatch(push part.Payload) {
	fields := push.Fields()
	room := fields.Text("topic")
	name, id, isValid := protocol.SplitTopic(room)
	isRoomOfKnownGame := isValid && id != "" && p.deps.Games[name] != nil // this bounds the list, and each of its topics
	s := p.session
	if s == nil || !isRoomOfKnownGame {
		return
	}

	s.matches = slices.DeleteFunc(s.matches, func(earlier string) bool { return gameTopicOf(earlier) == gameTopicOf(room) })
	s.matches = append(s.matches, strings.Clone(room))
}

// recordMatchesOfHistory runs at a restore. It finds the matches that an owner of 0.5.0 has pushed, because that records none.
func (p *Entity) recordMatchesOfHistory() {
	s := p.session
	if s == nil {
		return
	}

	recorded := slices.Clone(s.matches)
	for _, frame := range p.ownStream.Frames() {
		if push, _ := wire.ParsePush(frame[wire.LengthSize:]); string(push.Event) == matchedEvent && push.Offset > s.startOffset {
			p.recordMatch(push.Payload)
		}
	}
	if !slices.Equal(s.matches, recorded) {
		p.dirty |= dirtySession
	}
}

// isPendingMatch reports whether topic is one of the session's matches, and its play has not been added to lastPlays yet.
func (s *session) isPendingMatch(topic string) bool {
	return slices.Contains(s.matches, topic) && s.lastPlays.indexOf(topic) < 0
}

// gameTopicOf returns the topic without its id, such as "cards:".
func gameTopicOf(topic string) string { return topic[:strings.IndexByte(topic, ':')+1] }

// updatePlays records which of the session's lastPlays have ended, or have resumed.
func updatePlays(p *Entity, w *shard.Worker) {
	if p.session == nil || p.session.lastPlays == nil {
		return
	}

	plays := p.session.lastPlays
	for i := range plays.list {
		play := &plays.list[i]
		switch wasOver := play.endedAt != 0; {
		case wasOver && !plays.isFinal && p.isInPlay(w.Now(), play.topic):
			play.endedAt = 0
			p.dirty |= dirtySession
		case !wasOver && !p.isInPlay(w.Now(), play.topic):
			play.endedAt = p.deps.Clock.Of(w.Now()).Unix()
			p.dirty |= dirtySession
		}
	}
}

func (p *Entity) addPlay(now time.Time, topic string) {
	plays := p.session.lastPlays
	if plays.indexOf(topic) < 0 && p.isInPlay(now, topic) {
		plays.add(topic)
	}
}

// add adds a play in progress. If the list is full of such plays, a call to this topic makes the client log in again.
func (l *lastPlays) add(topic string) {
	if len(l.list) < maxPlays {
		l.list = append(l.list, play{topic: topic})
		return
	}

	var oldest *play
	for i := range l.list {
		if p := &l.list[i]; p.endedAt != 0 && (oldest == nil || p.endedAt < oldest.endedAt) {
			oldest = p
		}
	}
	if oldest != nil {
		*oldest = play{topic: topic}
	}
}

// begin adds a play in progress, or resumes one that has ended.
func (l *lastPlays) begin(topic string) {
	if i := l.indexOf(topic); i >= 0 {
		l.list[i].endedAt = 0
		return
	}
	l.add(topic)
}

func (l *lastPlays) indexOf(topic string) int {
	return slices.IndexFunc(l.list, func(p play) bool { return p.topic == topic })
}

func (l *lastPlays) allows(topic string, clusterTime time.Time) bool {
	i := l.indexOf(topic)
	return i >= 0 && (l.list[i].endedAt == 0 || clusterTime.Before(time.Unix(l.list[i].endedAt, 0).Add(playGrace)))
}

// isReplicated reports whether the session's record has a play. Until the list is final, a new owner finds the plays in progress again,
// so an audience whose tokens expire together causes no writes.
func (l *lastPlays) isReplicated(p play) bool { return l.isFinal || p.endedAt != 0 }

func (l *lastPlays) hasReplicatedState() bool {
	return l != nil && (l.isFinal || slices.ContainsFunc(l.list, l.isReplicated))
}

// appendEncoded encodes what a new owner cannot find out. It begins with a bool, at which a reader of the optional number before it stops.
func (l *lastPlays) appendEncoded(b []byte) []byte {
	replicated := slices.DeleteFunc(slices.Clone(l.list), func(p play) bool { return !l.isReplicated(p) })
	b = wire.AppendArray(wire.AppendBool(b, l.isFinal), 2*len(replicated))
	for _, p := range replicated {
		b = wire.AppendInt(wire.AppendStr(b, p.topic), p.endedAt)
	}
	return b
}

// readLastPlays reads what appendEncoded has written. It returns nil at the end of the record.
func readLastPlays(c *wire.Cursor) *lastPlays {
	isFinal, isPresent := c.Bool()
	if !isPresent {
		return nil
	}

	l := &lastPlays{isFinal: isFinal}
	values, _ := c.Array()
	for range min(values/2, maxPlays) {
		topic, _ := c.Text()
		endedAt, ok := c.Int()
		if ok {
			l.list = append(l.list, play{topic: string(topic), endedAt: endedAt})
		}
	}
	return l
}

// admitExpiredCall reports whether an expired token may make a call. If not, it closes the socket, and leaves the call's ref unused.
func (p *Entity) admitExpiredCall(w *shard.Worker, c *clientCall) bool {
	p.addPlays(w.Now())
	updatePlays(p, w) // an earlier call of the same read may have ended a play, and this one may resume it
	plays := p.session.lastPlays
	if !plays.isFinal {
		plays.isFinal = true
		p.dirty |= dirtySession
	}

	continuesPlay := plays.allows(string(c.Topic), p.deps.Clock.Of(w.Now())) && !p.queuesForMatch(c)
	if continuesPlay || p.joinsPendingMatch(c) {
		return true
	}

	p.flushToClient()
	p.dismissSocket(w.Now(), &expiredGoaway)
	return false
}

func (p *Entity) joinsPendingMatch(c *clientCall) bool {
	return string(c.Event) == joinEvent && p.session.isPendingMatch(string(c.Topic))
}

// queuesForMatch reports whether a call asks a matchmaker for a new game. With that, an expired token could play one match after another.
func (p *Entity) queuesForMatch(c *clientCall) bool {
	name, id, _ := protocol.SplitTopic(c.Topic)
	g := p.deps.Games[string(name)]
	return string(c.Event) == queueEvent && len(id) == 0 && g != nil && g.RoomCapabilities("").OpensRooms
}

// hasRefusedExpiredCall reports whether the socket is closing after a call of its expired token. No later call may overtake the refused
// one: the client repeats them all after its login.
func (s *session) hasRefusedExpiredCall() bool {
	return s.goaway != nil && s.lastPlays != nil && s.lastPlays.isFinal
}
