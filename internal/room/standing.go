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

// standingPublisher sends a room's standing to the nodes. It stores only a version number: whenever a node may have missed the standing,
// the game computes it again. So a part that has just been restored never gets one in which a closed round is still open.
type standingPublisher struct {
	room   *Entity
	number uint64 // of the last publication; 0 if there was none
}

func (s *standingPublisher) isEnabled() bool {
	return s.room.game != nil && s.room.game.Caps.HasStanding
}

// publish sends a new version. Each node gets it before a later request for a sum, so the sum has what the parts did in response.
func (s *standingPublisher) publish(w *shard.Worker, payload part.Payload) {
	s.advance(w)
	s.sendToAllNodes(s.notice(payload))
}

// advance takes the next number from the clock. A power cut may have rolled the room back, while parts still have a later standing.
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

// resend repeats the current version. Only the parts that have missed it run a handler.
func (s *standingPublisher) resend(w *shard.Worker) {
	if s.number == 0 {
		return
	}
	if notice, ok := s.current(w); ok {
		s.sendToAllNodes(notice)
	}
}

// republish makes all parts handle the standing again. One that came from a dead node may have got it while a round was closed for it.
func (s *standingPublisher) republish(w *shard.Worker) {
	if s.number != 0 {
		s.advance(w)
		s.resend(w)
	}
}

// current asks the game for its standing. It must not run among the effects of another handler.
func (s *standingPublisher) current(w *shard.Worker) (notice membership.Notice, ok bool) {
	r := s.room
	ok = r.RunReadOnly(w, r.game, part.OnStanding, func(c *part.Context) { notice = s.notice(r.game.Room.Standing(c)) })
	return notice, ok
}

func (s *standingPublisher) notice(payload part.Payload) membership.Notice {
	r := s.room
	term := r.deps.Replica.Router.Table().OwnerTerm
	return membership.Notice{Topic: r.topic, Room: r.incarnation.current, Number: s.number, OwnerTerm: term, Payload: payload}
}

// sendToAllNodes includes the nodes without members, because the room does not know where its former members are.
func (s *standingPublisher) sendToAllNodes(notice membership.Notice) {
	e := envelope.Pack("", &notice)
	for _, node := range s.room.deps.Replica.Router.Table().Nodes {
		s.room.Outbox.ToNode(node, e)
	}
}

// reply returns the reply to part.StandingEvent. A room without a standing only names its incarnation.
func (s *standingPublisher) reply(w *shard.Worker, request *envelope.Envelope) part.Answer {
	notice, ok := s.notice(nil), true
	if s.isEnabled() {
		notice, ok = s.current(w)
	}
	if !ok {
		return entity.HandlerFailed
	}
	notice.IsDelivering = s.room.IsDeliveringTo(request.From)
	return part.Answer{Set: true, Code: protocol.CodeOK, Payload: envelope.Marshal(&notice)}
}

// attachToJoinReply wraps the view in a membership.JoinReply, and returns the flag that says so.
func (s *standingPublisher) attachToJoinReply(w *shard.Worker, answer *part.Answer) envelope.Flags {
	notice, ok := s.current(w)
	if !ok {
		return 0
	}
	answer.Payload = envelope.Marshal(&membership.JoinReply{View: answer.Payload, Notice: notice})
	return envelope.FlagStanding
}

func (s *standingPublisher) load(sections state.Sections) {
	if s.isEnabled() {
		c := protocol.NewCursor(sections[state.LastNoticeSection])
		s.number, _ = c.Uint()
	}
	for name := range sched.Range(sections) {
		if strings.HasPrefix(name, state.NoticePrefix) {
			s.room.local.Change.Delete(name)
		}
	}
}
