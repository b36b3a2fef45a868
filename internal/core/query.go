package core

import (
	"sync"

	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/internal/player/queries"
	"gamed/internal/replica"
	"gamed/internal/shard"
)

// nodeQuery runs a room's query on all workers of this node, and sends the sum. It is safe for concurrent use.
type nodeQuery struct {
	*tallyCollection

	mu      sync.Mutex
	sum     part.Tally
	pending []replica.Checkpoint // states in the sum that a crash could still undo; a show must not close early because of them
	read    map[string]struct{}  // the keys of the players that were read; nil unless it is a scan
	running int                  // the workers that are still reading, plus 1 until all have started
}

func (q *nodeQuery) start() {
	q.running = 1
	var once sync.Once
	q.Workers.EachUnlessStuck(func(w *shard.Worker) {
		players := w.Local.(*workerState).player
		if !players.Subscribers.HasTopic(q.Topic) {
			return
		}
		q.mu.Lock()
		q.running++
		q.mu.Unlock()
		q.step(w, queries.Start(players.Subscribers, q.Attempt, q.lastStanding))
	}, func(blocked []*shard.Worker) {
		if !q.anyHasTallyOrMembers(blocked) {
			once.Do(func() { q.finish(part.Tally{}) })
		}
	})
}

func (q *nodeQuery) step(w *shard.Worker, run *queries.Run) {
	switch {
	case q.endIfObsolete(): // the room retries
	case !run.Step(w):
		w.Later(func(w *shard.Worker) { q.step(w, run) })
	case run.IsStale():
		q.end()
	default:
		q.mu.Lock()
		q.pending = append(q.pending, w.Local.(*workerState).player.Recorder.Uncommitted(q.Topic)...)
		for _, key := range run.Found() {
			q.read[key] = struct{}{}
		}
		q.mu.Unlock()
		q.finish(run.Tally())
	}
}

func (q *nodeQuery) finish(partial part.Tally) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sum.Merge(partial)
	q.running--
	if q.running > 0 {
		return
	}

	sum := q.sum
	collection := *q.tallyCollection
	collection.uncommitted = q.pending
	next := func() { collection.sendSumOnceFlushed(&sum) }
	if q.Kind == part.TallyScan {
		next = (&absentScan{tallyCollection: collection, sum: sum, read: q.read}).start
	}
	sched.AfterFunc(0, next) // on another goroutine: this one may hold a worker's lock
}
