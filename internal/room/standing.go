package room

import (
	"strings"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// standingPublisher sends the nodes a room's standing. It stores only a version number: whenever a node may have missed the standing, the
// game computes it again. So a player part that has just been restored never gets an outdated standing in which a closed round is still
// open.
type standingPublisher struct {
	room   *Entity
	number uint64 // of the last publication; 0 if there was none

	mayBeQuiet          bool // see part.Frame. The lead of branches needs it too, although it publishes nothing itself
	mayBeQuietAfterUndo bool // its value before the handlers that can still be undone
}

func (s *standingPublisher) isEnabled() bool {
	return s.room.game != nil && s.room.game.Caps.HasStanding
}

// publish sends a new version of the room's standing. Each node gets it before any later request for a round's sum, so the sum includes
// what the player parts added in response.
func (s *standingPublisher) publish(w *shard.Worker, payload part.Payload, isQuiet bool) {
	previous := s.number
	s.advance(w)
	standing := s.message(payload)
	if isQuiet {
		standing.QuietAfter = previous
	}
	s.sendToAllNodes(standing)
}

// advance takes the next version number from the clock. A plain counter would not do: a power cut may have rolled the room back, while
// player parts still have a later version.
func (s *standingPublisher) advance(w *shard.Worker) {
	s.number = max(s.number+1, uint64(s.room.clusterTime(w).UnixMicro()))
	s.room.dirty |= dirtyStanding
}

// reset is called when the room closes.
func (s *standingPublisher) reset() {
	if s.number != 0 {
		s.number = 0
		s.room.dirty |= dirtyStanding
	}
}

// resend repeats the current version. Only the player parts that have missed it run a handler.
func (s *standingPublisher) resend(w *shard.Worker) {
	if s.number == 0 {
		return
	}
	if standing, ok := s.current(w); ok {
		s.sendToAllNodes(standing)
	}
}

// republish makes all player parts handle the standing again, under a new version number. A player who has moved from a dead node may have
// handled it while the round was closed to that player's additions.
func (s *standingPublisher) republish(w *shard.Worker) {
	if s.number != 0 {
		s.advance(w)
		s.resend(w)
	}
}

// current asks the game for the state to publish. It must not run while the effects of another handler are being applied.
func (s *standingPublisher) current(w *shard.Worker) (standing membership.Standing, ok bool) {
	r := s.room
	ok = r.RunReadOnly(w, r.game, part.Standing, func(c *part.Context) { standing = s.message(r.game.Room.Standing(c)) })
	return standing, ok
}

func (s *standingPublisher) message(payload part.Payload) membership.Standing {
	r := s.room
	term := r.deps.Replica.Router.Table().OwnerTerm
	return membership.Standing{Topic: r.topic, Room: r.incarnation.current, Number: s.number, OwnerTerm: term, Payload: payload}
}

// sendToAllNodes sends the standing to every node, even to those without members: former members need it too, and the room does not know
// where they are.
func (s *standingPublisher) sendToAllNodes(standing membership.Standing) {
	e := envelope.Pack("", &standing)
	e.Topic = standing.Topic // for HandleUnsent
	for _, node := range s.room.deps.Replica.Router.Table().Nodes {
		s.room.Outbox.ToNode(node, e)
	}
}

// reply returns the reply to part.StandingEvent. If the room publishes no standing, the reply only identifies the room's incarnation.
func (s *standingPublisher) reply(w *shard.Worker, request *envelope.Envelope) part.Reply {
	standing, ok := s.message(nil), true
	if s.isEnabled() {
		standing, ok = s.current(w)
	}
	if !ok {
		return entity.HandlerFailed
	}
	standing.OmitIfCached(request)
	standing.IsDelivering = s.room.IsDeliveringTo(request.From)
	return part.Reply{Set: true, Code: protocol.CodeOK, Payload: envelope.Marshal(&standing)}
}

// attachToJoinReply adds the standing to the reply to a join: it wraps the standing and the reply's payload, the room's view, in a
// membership.JoinReply. It returns the envelope flag that announces this format, or 0 if the game failed to compute the standing.
func (s *standingPublisher) attachToJoinReply(w *shard.Worker, join *envelope.Envelope, answer *part.Reply) envelope.Flags {
	standing, ok := s.current(w)
	if !ok {
		return 0
	}
	standing.OmitIfCached(join)
	answer.Payload = envelope.Marshal(&membership.JoinReply{View: answer.Payload, Standing: standing})
	return envelope.FlagStanding
}

func (s *standingPublisher) load(sections state.Sections) {
	if s.isEnabled() {
		c := wire.NewCursor(sections[state.LastStandingSection])
		s.number, _ = c.Uint()
	}
	for name := range sched.Range(sections) {
		if strings.HasPrefix(name, state.StandingPrefix) {
			s.room.local.Change.Delete(name)
		}
	}
}
