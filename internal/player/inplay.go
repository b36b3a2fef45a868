package player

import (
	"fmt"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// Whether a player is in active play (game.InPlay) is derived from the player parts. So it is not persisted, and a new owner comes to the
// same result. The Out envelope that the entity sends to the gateway after handling a message carries it as a flag. So the next Out makes
// up for a lost one, and most changes need no message of their own.

// inPlayFlag returns FlagInPlay or FlagNotInPlay for the Out envelope at the end of a message. isNews means that the gateway does not know
// this value yet, so the Out has to be sent even without frames.
func (p *Entity) inPlayFlag(w *shard.Worker) (flag envelope.Flags, isNews bool) {
	s := p.session
	if s.resume != nil || s.offsetQuery.IsSet() { // the socket is not ready, or may be gone
		return 0, false
	}

	isInPlay := p.isInPlay(w.Now(), "")
	isNews = isInPlay != s.isGatewayInPlay
	s.isGatewayInPlay = isInPlay
	if isInPlay {
		return envelope.FlagInPlay, isNews
	}
	return envelope.FlagNotInPlay, isNews
}

// isInPlay reports whether the game of a topic, or with "" any game, says that the player is in active play (game.InPlay). A panic in that
// hook counts as in play, because an extra heartbeat is harmless.
func (p *Entity) isInPlay(now time.Time, topic string) (isInPlay bool) {
	var pt *entity.Part
	defer func() {
		if cause := recover(); cause != nil {
			p.deps.OnDeadLetter(actor.DeadLetter{At: now, Key: p.Key, What: pt.Topic, Cause: fmt.Sprint("game.InPlay panicked: ", cause)})
			isInPlay = true
		}
	}()

	for _, pt = range p.parts {
		isChosen := topic == "" || topic == pt.Topic || p.speaksForRoom(pt, topic)
		isPartInPlay := false
		if isChosen {
			p.ReadStatus(pt, func() { isPartInPlay = pt.Player.InPlay() })
		}
		if !isPartInPlay {
			continue
		}
		isOwnTopic := pt.HasSnapshot && strings.IndexByte(pt.Topic, ':') == len(pt.Topic)-1
		if isOwnTopic || p.session.isMemberOf(pt.Topic) {
			return true
		}
	}
	return false
}

// speaksForRoom reports whether pt is the player's game-wide part, whose topic has no id (such as a wallet in "cards:"), and topic is a
// room of that game in which the player is a member.
func (p *Entity) speaksForRoom(pt *entity.Part, topic string) bool {
	return !hasID(pt.Topic) && strings.HasPrefix(topic, pt.Topic) && p.session.isMemberOf(topic)
}
