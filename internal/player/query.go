package player

import (
	"slices"

	"gamed/internal/entity/tally"
	"gamed/internal/knob"
	"gamed/internal/part"
	"gamed/internal/sched"
	"gamed/internal/shard"
)

// queryBatchSize is the number of players' game states that a query reads before the worker turns to its mailbox again: about a
// millisecond.
var queryBatchSize = knob.New("player: batch of a query", 512, 1)

// QueryRun runs a room's query over the game states of one worker's players, a batch at a time. It belongs to that worker.
type QueryRun struct {
	attempt  tally.Attempt
	standing uint64 // the version of the room's published state that the parts must have
	isStale  bool
	arg      part.SharedValue
	pending  []string // the keys of the players
	result   part.QueryResult
}

// StartQuery selects the members and former members that a query reads.
func (l *Local) StartQuery(attempt tally.Attempt, standing uint64) *QueryRun {
	run := &QueryRun{attempt: attempt, standing: standing, arg: part.SharedValue{Payload: part.Payload(attempt.Query.Arg)}}
	for p := range sched.Range(l.topics[attempt.Topic]) {
		if attempt.Selects(p.Name()) {
			run.pending = append(run.pending, p.Key)
		}
	}
	return run
}

// Skip excludes the players whose key matches.
func (r *QueryRun) Skip(matches func(key string) bool) {
	r.pending = slices.DeleteFunc(r.pending, matches)
}

// Step reads the next batch, and reports whether all selected players have been read.
func (r *QueryRun) Step(w *shard.Worker) (isDone bool) {
	batch := r.pending[:queryBatchSize.Clamp(len(r.pending))]
	r.pending = r.pending[len(batch):]
	for _, key := range batch {
		w.WithEntity(key, func(e shard.Entity) { r.read(w, e.(*Entity)) })
	}
	return len(r.pending) == 0
}

func (r *QueryRun) read(w *shard.Worker, p *Entity) {
	p.local.deliverPendingStandings(w, p)
	pt := p.findPart(r.attempt.Topic)
	if pt == nil || !p.getsStandings(pt) || pt.Incarnation != r.attempt.Room {
		return
	}
	r.isStale = r.isStale || p.isMissingStanding(pt.Topic, pt.Incarnation, r.standing)

	before := r.result
	p.beginMessage()
	if !p.RunReadOnly(w, pt, part.OnQuery, func(c *part.Context) { pt.Player.Query(c, r.attempt.Query.Event, &r.arg, &r.result) }) {
		r.result = before
		r.result.Failed++
		p.finishMessage(w) // a panic may have started a quarantine
	}
}

// IsStale reports whether a player that was read has missed the latest state that the room has published to its players. Then the query's
// result must not be sent, and the room repeats both the state and the query.
func (r *QueryRun) IsStale() bool { return r.isStale }

// Tally returns the query's combined result for the players that have been read.
func (r *QueryRun) Tally() part.Tally { return r.result.Tally() }
