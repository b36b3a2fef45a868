package standings

import (
	"slices"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/shard"
)

// maxPendingStandings limits the standings that wait in a worker. Beyond it, the worker finishes the oldest one without a pause.
var maxPendingStandings = knob.New("player: queued standings", 64, 2)

// BatchSize is how many members are notified before the worker returns to its mailbox: about a millisecond.
var BatchSize = knob.New("player: batch of a standing", 128, 1)

// pendingStanding is a standing that some members on this worker have not received yet.
type pendingStanding[P Subscriber] struct {
	topic    string
	standing *entity.Standing
	members  map[P]struct{}
}

// Notify gives a room's standing to this worker's members of the topic, a batch at a time. Updating 80,000 members at once would keep all
// other players of the worker waiting for most of a second. Notify runs on the worker.
func (s *Subscribers[P]) Notify(w *shard.Worker, topic string, standing *entity.Standing) {
	recipients := s.offer(topic, standing)
	if len(recipients) == 0 {
		return
	}
	for maxPendingStandings.IsReached(len(s.pending)) {
		s.deliverBatch(w)
	}

	s.pending = append(s.pending, &pendingStanding[P]{topic: topic, standing: standing, members: recipients})
	if !BatchSize.IsExceeded(len(s.topics[topic])) { // a small room does not wait behind a large one
		for p := range sched.Range(s.pending[len(s.pending)-1].members) {
			s.DeliverPending(w, p)
		}
		s.pending = slices.Delete(s.pending, len(s.pending)-1, len(s.pending))
	}
	s.scheduleBatch(w)
}

// offer gives a quiet standing to the parts that need no hook for it. It returns the players who are still missing the standing.
func (s *Subscribers[P]) offer(topic string, standing *entity.Standing) (recipients map[P]struct{}) {
	for p := range sched.Range(s.topics[topic]) {
		if pt := p.FindPart(topic); !IsMissing(pt, standing.Room, standing.Number) || setQuietly(pt, standing) {
			continue
		}
		if recipients == nil {
			recipients = make(map[P]struct{}, len(s.topics[topic]))
		}
		recipients[p] = struct{}{}
	}
	return recipients
}

// scheduleBatch puts the next batch at the end of the mailbox, unless one is there.
func (s *Subscribers[P]) scheduleBatch(w *shard.Worker) {
	if s.isNotifying || len(s.pending) == 0 {
		return
	}
	s.isNotifying = true
	w.Later(func(w *shard.Worker) {
		s.isNotifying = false
		defer s.scheduleBatch(w) // also when a handler ends the goroutine
		s.deliverBatch(w)
	})
}

// deliverBatch gives the oldest pending standing to the next batch of members. s.pending must not be empty.
func (s *Subscribers[P]) deliverBatch(w *shard.Worker) {
	remaining := BatchSize.Value()
	for p := range sched.Range(s.pending[0].members) {
		remaining--
		if remaining < 0 {
			return
		}
		s.DeliverPending(w, p)
	}
	s.pending = slices.Delete(s.pending, 0, 1)
}

// DeliverPending gives a player the pending standings of its rooms, oldest first. It also runs before each message to the player. Otherwise
// the answer to a question could overtake the standing that opens the question.
func (s *Subscribers[P]) DeliverPending(w *shard.Worker, p P) {
	for _, n := range s.pending {
		if _, isPending := n.members[p]; !isPending {
			continue
		}
		delete(n.members, p)
		w.WithEntity(p.String(), func(e shard.Entity) { // by key: the entity may have been evicted, or replaced after a panic
			s.Deliver(w, e, n.topic, n.standing)
		})
	}
}

// CatchUp delivers the pending standings of a player's entity, and returns that player.
func (s *Subscribers[P]) CatchUp(w *shard.Worker, e shard.Entity) Player {
	p := s.hostOf(e)
	s.DeliverPending(w, p)
	return p
}

// Deliver passes a standing to one player's part for the topic, unless the part has it already.
func (s *Subscribers[P]) Deliver(w *shard.Worker, e shard.Entity, topic string, standing *entity.Standing) {
	p := s.hostOf(e)
	pt := p.FindPart(topic)
	if !IsMissing(pt, standing.Room, standing.Number) || setQuietly(pt, standing) {
		return
	}
	if !Follows(p, pt) {
		s.Remove(p, topic)
		return
	}

	p.BeginMessage()
	Adopt(w, p.Runtime(), pt, standing)
	p.FinishMessage(w)
}
