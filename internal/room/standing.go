package room

import (
	"strings"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/sched"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// standingPublisher sends the nodes a room's standing: the read-only state that the room publishes to the game's per-player handlers. It
// stores only a version number: whenever a node may have missed the standing, the game computes it again. So a player who has just been
// restored never gets an outdated standing, such as one that shows a closed vote as still open.
type standingPublisher struct {
	room   *Entity
	number uint64 // of the last publication; 0 if there was none
}

func (s *standingPublisher) isEnabled() bool {
	return s.room.game != nil && s.room.game.Caps.HasStanding
}

// publish sends a new version of the room's published state. Each node gets it before any later request for the totals of its players'
// counters (part.Context.Collect), so the totals include what the players' handlers added in response to this state.
func (s *standingPublisher) publish(w *shard.Worker, payload part.Payload) {
	s.advance(w)
	s.sendToAllNodes(s.message(payload))
}

// advance takes the next version number from the clock. A plain counter would not do: a power cut may have rolled the room back, while
// players still have a later version of the published state.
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

// resend sends the published state again, under its current version number. A handler runs only for the players who have missed it.
func (s *standingPublisher) resend(w *shard.Worker) {
	if s.number == 0 {
		return
	}
	if standing, ok := s.current(w); ok {
		s.sendToAllNodes(standing)
	}
}

// republish makes the handlers of all players process the published state again, under a new version number. A player who has moved from a
// dead node may have processed it at a time when the count (the round) did not accept that player's contributions.
func (s *standingPublisher) republish(w *shard.Worker) {
	if s.number != 0 {
		s.advance(w)
		s.resend(w)
	}
}

// current asks the game for the state to publish. It must not run while the effects of another handler are being applied.
func (s *standingPublisher) current(w *shard.Worker) (standing membership.Standing, ok bool) {
	r := s.room
	ok = r.RunReadOnly(w, r.game, part.OnStanding, func(c *part.Context) { standing = s.message(r.game.Room.Standing(c)) })
	return standing, ok
}

func (s *standingPublisher) message(payload part.Payload) membership.Standing {
	r := s.room
	term := r.deps.Replica.Router.Table().OwnerTerm
	return membership.Standing{Topic: r.topic, Room: r.incarnation.current, Number: s.number, OwnerTerm: term, Payload: payload}
}

// sendToAllNodes sends the published state to every node, even to those without members: former members need it too, and the room does not
// know where they are.
func (s *standingPublisher) sendToAllNodes(standing membership.Standing) {
	e := envelope.Pack("", &standing)
	e.Topic = standing.Topic // for HandleUnsent
	for _, node := range s.room.deps.Replica.Router.Table().Nodes {
		s.room.Outbox.ToNode(node, e)
	}
}

// reply returns the reply to part.StandingEvent. If the room publishes no state, the reply only identifies the room's incarnation.
func (s *standingPublisher) reply(w *shard.Worker, request *envelope.Envelope) part.Answer {
	standing, ok := s.message(nil), true
	if s.isEnabled() {
		standing, ok = s.current(w)
	}
	if !ok {
		return entity.HandlerFailed
	}
	standing.OmitIfCached(request)
	standing.IsDelivering = s.room.IsDeliveringTo(request.From)
	return part.Answer{Set: true, Code: protocol.CodeOK, Payload: envelope.Marshal(&standing)}
}

// attachToJoinReply adds the published state to the reply to a join: it wraps that state and the reply's payload, the room's view, in a
// membership.JoinReply. It returns the envelope flag that announces this format, or 0 if the game failed to compute the state.
func (s *standingPublisher) attachToJoinReply(w *shard.Worker, join *envelope.Envelope, answer *part.Answer) envelope.Flags {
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
		c := protocol.NewCursor(sections[state.LastStandingSection])
		s.number, _ = c.Uint()
	}
	for name := range sched.Range(sections) {
		if strings.HasPrefix(name, state.StandingPrefix) {
			s.room.local.Change.Delete(name)
		}
	}
}
