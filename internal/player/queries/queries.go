// Package queries runs a room's query over the player parts of one worker.
package queries

import (
	"slices"

	"gamed/internal/base/knob"
	"gamed/internal/entity/tally"
	"gamed/internal/part"
	"gamed/internal/player/standings"
	"gamed/internal/shard"
)

// batchSize is the number of player parts that a query reads before the worker turns to its mailbox again: about a millisecond.
var batchSize = knob.New("player: batch of a query", 512, 1)

// Players is a worker's [standings.Subscribers].
type Players interface {
	Select(topic string, matches func(name string) bool) (keys []string)
	CatchUp(w *shard.Worker, e shard.Entity) standings.Player
}

// Run runs a room's query over the parts of one worker's players, a batch at a time. It belongs to that worker.
type Run struct {
	players  Players
	attempt  tally.Attempt
	standing uint64 // the number of the standing that the parts must have
	isStale  bool
	arg      part.SharedValue
	pending  []string // the keys of the players
	found    []string // scans only: the keys of the players that were still in memory at their turn
	result   part.Accumulator
}

// Start selects the members and former members that a query reads.
func Start(players Players, attempt tally.Attempt, standing uint64) *Run {
	return StartWith(players, attempt, standing, players.Select(attempt.Topic, attempt.Selects)...)
}

// StartWith is Start for the players with these keys.
func StartWith(players Players, attempt tally.Attempt, standing uint64, keys ...string) *Run {
	arg := part.Payload(attempt.Query.Arg)
	return &Run{players: players, attempt: attempt, standing: standing, arg: part.SharedValue{Payload: arg}, pending: keys}
}

// Skip excludes the players whose key matches.
func (r *Run) Skip(matches func(key string) bool) {
	r.pending = slices.DeleteFunc(r.pending, matches)
}

// Step reads the next batch, and reports whether all selected players have been read.
func (r *Run) Step(w *shard.Worker) (isDone bool) {
	batch := r.pending[:batchSize.Clamp(len(r.pending))]
	r.pending = r.pending[len(batch):]
	for _, key := range batch {
		w.WithEntity(key, func(e shard.Entity) {
			if r.attempt.Kind == part.TallyScan {
				r.found = append(r.found, key)
			}
			r.read(w, r.players.CatchUp(w, e))
		})
	}
	return len(r.pending) == 0
}

func (r *Run) read(w *shard.Worker, p standings.Player) {
	pt := p.FindPart(r.attempt.Topic)
	if pt == nil || !standings.Follows(p, pt) || pt.Incarnation != r.attempt.Room {
		return
	}
	r.isStale = r.isStale || standings.IsMissing(pt, pt.Incarnation, r.standing)

	before := r.result
	p.BeginMessage()
	query := func(c *part.Context) { pt.Player.OnQuery(c, r.attempt.Query.Event, &r.arg, &r.result) }
	if !p.Runtime().RunReadOnly(w, pt, part.OnQuery, query) {
		r.result = before
		r.result.Failed++
		p.FinishMessage(w) // a panic may have started a quarantine
	}
}

// IsStale reports whether a player that was read has missed the room's latest standing. Then the query's result must not be sent, and the
// room repeats both the standing and the query.
func (r *Run) IsStale() bool { return r.isStale }

// Found returns the keys of the players that a scan has read. For a plain query it returns nil.
func (r *Run) Found() []string { return r.found }

// Tally returns the query's combined result for the players that have been read.
func (r *Run) Tally() part.Tally { return r.result.Tally() }
