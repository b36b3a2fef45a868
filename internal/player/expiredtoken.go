package player

import (
	"slices"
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
	maxPlays  = 32
)

// lastPlays lists the topics that a socket may call with an expired token. It is not replicated: a new owner finds the plays in progress
// again, and forgets those that have ended.
type lastPlays struct {
	list []play
	// isFinal means that the token has made a call after its expiry. No play is added or resumed from then on, because that call may have
	// begun it.
	isFinal bool
}

type play struct {
	topic  string
	seenAt int64 // when the player was last in play, in Unix seconds
	isOver bool
}

var expiredGoaway = wire.Goaway{Code: protocol.CodeUnavailable, Reason: "the token has expired: log in again"}

// recordPlaysIfExpired runs before each message of a player in play, because the message may end that play.
func (p *Entity) recordPlaysIfExpired() {
	s := p.session
	if s.identity.ExpiresAt == 0 || s.role == part.GuestRole {
		return
	}
	if now := time.Now(); s.lastPlays != nil || now.Unix() >= s.identity.ExpiresAt {
		p.recordPlays(now)
	}
}

// recordPlays updates the session's lastPlays.
func (p *Entity) recordPlays(now time.Time) {
	s := p.session
	if s.lastPlays == nil {
		s.lastPlays = &lastPlays{}
	}

	if !s.lastPlays.isFinal {
		for _, topic := range s.topics {
			p.addPlay(now, topic)
		}
		for _, pt := range p.parts {
			if !hasID(pt.Topic) {
				p.addPlay(now, pt.Topic)
			}
		}
	}

	for i := range s.lastPlays.list {
		play := &s.lastPlays.list[i]
		play.isOver = play.isOver && s.lastPlays.isFinal || !p.isInPlay(now, play.topic)
		if !play.isOver {
			play.seenAt = now.Unix()
		}
	}
}

func (p *Entity) addPlay(now time.Time, topic string) {
	plays := p.session.lastPlays
	if len(plays.list) < maxPlays && plays.indexOf(topic) < 0 && p.isInPlay(now, topic) {
		plays.list = append(plays.list, play{topic: topic})
	}
}

func (l *lastPlays) indexOf(topic string) int {
	return slices.IndexFunc(l.list, func(p play) bool { return p.topic == topic })
}

// admitExpiredCall reports whether an expired token may make a call. If not, it closes the socket, and leaves the call's ref unused.
func (p *Entity) admitExpiredCall(w *shard.Worker, c *clientCall) bool {
	p.recordPlays(w.Now())
	plays := p.session.lastPlays
	plays.isFinal = true

	i := plays.indexOf(string(c.Topic))
	if i >= 0 && w.Now().Before(time.Unix(plays.list[i].seenAt, 0).Add(playGrace)) {
		return true
	}

	p.flushToClient()
	p.dismissSocket(w.Now(), &expiredGoaway)
	return false
}

// hasRefusedExpiredCall reports whether the socket is closing after a call of its expired token. No later call may overtake the refused
// one: the client repeats them all after its login.
func (s *session) hasRefusedExpiredCall() bool {
	return s.goaway != nil && s.lastPlays != nil && s.lastPlays.isFinal
}
