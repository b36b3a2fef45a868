package player

import (
	"maps"
	"slices"

	"gamed/internal/entity/membership"
	"gamed/internal/shard"
)

const (
	noticeSlice = 128 // members who hear a notice before the worker turns to its mailbox again: about a millisecond
	maxNotices  = 64  // notices that wait in a worker; beyond that it finishes the oldest one without a pause
)

// pendingNotice is a room's notice that some members on this worker have not heard yet.
type pendingNotice struct {
	*membership.Notice
	members map[*Entity]struct{}
}

// Notify gives a room's notice to this worker's members of the topic, a slice at a time. In one piece, a notice to 80,000 members would
// keep all other players of the worker waiting for most of a second. Notify runs on the worker and keeps m.
func (l *Local) Notify(w *shard.Worker, m *membership.Notice) {
	deaf := maps.Clone(l.topics[m.Topic])
	if m.FirstSent != 0 && m.Number != 0 { // it comes again after each crash, and few members have missed it
		maps.DeleteFunc(deaf, func(p *Entity, _ struct{}) bool { return !p.deaf(m.Topic, m.Number) })
	}
	if len(deaf) == 0 {
		return
	}
	for len(l.notices) >= maxNotices {
		l.notifySlice(w)
	}

	l.notices = append(l.notices, &pendingNotice{m, deaf})
	if len(l.topics[m.Topic]) <= noticeSlice { // a small room does not wait behind a large one
		for p := range l.notices[len(l.notices)-1].members {
			l.hear(w, p)
		}
		l.notices = slices.Delete(l.notices, len(l.notices)-1, len(l.notices))
	}
	l.notifyLater(w)
}

// notifyLater puts the next slice at the end of the mailbox, unless one is there.
func (l *Local) notifyLater(w *shard.Worker) {
	if l.isNotifying || len(l.notices) == 0 {
		return
	}
	l.isNotifying = true
	w.Later(func(w *shard.Worker) {
		l.isNotifying = false
		defer l.notifyLater(w) // also when a handler ends the goroutine
		l.notifySlice(w)
	})
}

// notifySlice continues with the oldest notice. There must be one.
func (l *Local) notifySlice(w *shard.Worker) {
	left := noticeSlice
	for p := range l.notices[0].members {
		left--
		if left < 0 {
			return
		}
		l.hear(w, p)
	}
	l.notices = slices.Delete(l.notices, 0, 1)
}

// hear gives a player the notices that wait for it, oldest first. It also runs before each message to the player. Otherwise the answer to
// a question could overtake the notice that opens the question.
func (l *Local) hear(w *shard.Worker, p *Entity) {
	for _, n := range l.notices {
		if _, waits := n.members[p]; !waits {
			continue
		}
		delete(n.members, p)
		w.With(p.Key, func(e shard.Entity) { // by key: the entity may have left, or was replaced after a panic
			e.(*Entity).Notice(w, n.Notice)
		})
	}
}
