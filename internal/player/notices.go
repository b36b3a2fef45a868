package player

import (
	"maps"
	"slices"

	"gamed/internal/entity"
	"gamed/internal/knob"
	"gamed/internal/sched"
	"gamed/internal/shard"
)

// maxPendingNotices limits the notices that wait in a worker. Beyond it, the worker finishes the oldest one without a pause.
var maxPendingNotices = knob.New("player: queued standings", 64, 2)

// noticeBatchSize is how many members are notified before the worker returns to its mailbox: about a millisecond.
var noticeBatchSize = knob.New("player: batch of a standing", 128, 1)

// pendingNotice is an update of a room's published state that some members on this worker have not received yet.
type pendingNotice struct {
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
	for maxPendingNotices.IsReached(len(l.notices)) {
		l.deliverNoticeBatch(w)
	}

	l.notices = append(l.notices, &pendingNotice{topic: topic, standing: standing, members: recipients})
	if !noticeBatchSize.IsExceeded(len(l.topics[topic])) { // a small room does not wait behind a large one
		for p := range sched.Range(l.notices[len(l.notices)-1].members) {
			l.deliverPendingNotices(w, p)
		}
		l.notices = slices.Delete(l.notices, len(l.notices)-1, len(l.notices))
	}
	l.scheduleNoticeBatch(w)
}

func (l *Local) findRecipients(topic string, standing *entity.Standing) map[*Entity]struct{} {
	recipients := maps.Clone(l.topics[topic])
	maps.DeleteFunc(recipients, func(p *Entity, _ struct{}) bool { return !p.isMissingNotice(topic, standing.Room, standing.Number) })
	return recipients
}

// scheduleNoticeBatch puts the next batch at the end of the mailbox, unless one is there.
func (l *Local) scheduleNoticeBatch(w *shard.Worker) {
	if l.isNotifying || len(l.notices) == 0 {
		return
	}
	l.isNotifying = true
	w.Later(func(w *shard.Worker) {
		l.isNotifying = false
		defer l.scheduleNoticeBatch(w) // also when a handler ends the goroutine
		l.deliverNoticeBatch(w)
	})
}

// deliverNoticeBatch gives the oldest pending update of a room's published state to the next batch of members. l.notices must not be empty.
func (l *Local) deliverNoticeBatch(w *shard.Worker) {
	remaining := noticeBatchSize.Value()
	for p := range sched.Range(l.notices[0].members) {
		remaining--
		if remaining < 0 {
			return
		}
		l.deliverPendingNotices(w, p)
	}
	l.notices = slices.Delete(l.notices, 0, 1)
}

// deliverPendingNotices gives a player the pending updates of its rooms' published state, oldest first. It also runs before each message to
// the player. Otherwise the answer to a question could overtake the update that opens the question.
func (l *Local) deliverPendingNotices(w *shard.Worker, p *Entity) {
	for _, n := range l.notices {
		if _, isPending := n.members[p]; !isPending {
			continue
		}
		delete(n.members, p)
		w.WithEntity(p.Key, func(e shard.Entity) { // by key: the entity may have been evicted, or replaced after a panic
			e.(*Entity).HandleNotice(w, n.topic, n.standing)
		})
	}
}
