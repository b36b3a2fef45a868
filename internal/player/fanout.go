package player

import (
	"maps"
	"slices"

	"gamed/internal/entity"
	"gamed/internal/knob"
	"gamed/internal/sched"
	"gamed/internal/shard"
)

// maxPendingStandings limits the standings that wait in a worker. Beyond it, the worker finishes the oldest one without a pause.
var maxPendingStandings = knob.New("player: queued standings", 64, 2)

// standingBatchSize is how many members are notified before the worker returns to its mailbox: about a millisecond.
var standingBatchSize = knob.New("player: batch of a standing", 128, 1)

// pendingStanding is an update of a room's published state that some members on this worker have not received yet.
type pendingStanding struct {
	topic    string
	standing *entity.Standing
	members  map[*Entity]struct{}
}

// Notify gives a room's published state to this worker's members of the topic, a batch at a time. Updating 80,000 members at once would
// keep all other players of the worker waiting for most of a second. Notify runs on the worker.
func (l *Local) Notify(w *shard.Worker, topic string, standing *entity.Standing) {
	recipients := l.findRecipients(topic, standing)
	if len(recipients) == 0 {
		return
	}
	for maxPendingStandings.IsReached(len(l.standings)) {
		l.deliverStandingBatch(w)
	}

	l.standings = append(l.standings, &pendingStanding{topic: topic, standing: standing, members: recipients})
	if !standingBatchSize.IsExceeded(len(l.topics[topic])) { // a small room does not wait behind a large one
		for p := range sched.Range(l.standings[len(l.standings)-1].members) {
			l.deliverPendingStandings(w, p)
		}
		l.standings = slices.Delete(l.standings, len(l.standings)-1, len(l.standings))
	}
	l.scheduleStandingBatch(w)
}

func (l *Local) findRecipients(topic string, standing *entity.Standing) map[*Entity]struct{} {
	recipients := maps.Clone(l.topics[topic])
	maps.DeleteFunc(recipients, func(p *Entity, _ struct{}) bool { return !p.isMissingStanding(topic, standing.Room, standing.Number) })
	return recipients
}

// scheduleStandingBatch puts the next batch at the end of the mailbox, unless one is there.
func (l *Local) scheduleStandingBatch(w *shard.Worker) {
	if l.isNotifying || len(l.standings) == 0 {
		return
	}
	l.isNotifying = true
	w.Later(func(w *shard.Worker) {
		l.isNotifying = false
		defer l.scheduleStandingBatch(w) // also when a handler ends the goroutine
		l.deliverStandingBatch(w)
	})
}

// deliverStandingBatch gives the oldest pending update of a room's published state to the next batch of members. l.standings must not be empty.
func (l *Local) deliverStandingBatch(w *shard.Worker) {
	remaining := standingBatchSize.Value()
	for p := range sched.Range(l.standings[0].members) {
		remaining--
		if remaining < 0 {
			return
		}
		l.deliverPendingStandings(w, p)
	}
	l.standings = slices.Delete(l.standings, 0, 1)
}

// deliverPendingStandings gives a player the pending updates of its rooms' published state, oldest first. It also runs before each message to
// the player. Otherwise the answer to a question could overtake the update that opens the question.
func (l *Local) deliverPendingStandings(w *shard.Worker, p *Entity) {
	for _, n := range l.standings {
		if _, isPending := n.members[p]; !isPending {
			continue
		}
		delete(n.members, p)
		w.WithEntity(p.Key, func(e shard.Entity) { // by key: the entity may have been evicted, or replaced after a panic
			e.(*Entity).HandleStanding(w, n.topic, n.standing)
		})
	}
}
