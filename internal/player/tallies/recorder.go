// Package tallies records what players add to the rounds of tallies.
//
// A worker's [tally.Set] has only the sums, and only in memory. So each player also stores its own [Contributions]. When the player moves,
// the old owner subtracts them from its sums, and the new owner adds them.
package tallies

import (
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/entity/tally"
	"gamed/internal/part"
	"gamed/internal/replica"
)

// Player is a player that adds to tallies.
type Player interface {
	Name() string
	Runtime() *entity.Runtime
	Contributions() *Contributions
}

// Recorder keeps a worker's sums and its players' Contributions in step. Only that worker may use it.
type Recorder struct {
	set       *tally.Set
	local     *entity.Local
	additions []addition // of the running handler
	lastRound *roundKey  // shared between players, who usually add to the same round one after the other
	// unreplicated has the players whose additions are not replicated yet. The value is the room's topic.
	unreplicated map[player]string
}

// player is a map key that sched.Range can order.
type player struct{ *entity.Runtime }

func (k player) String() string { return k.Key }

// addition is an amount or a score that a handler adds to a round.
type addition struct {
	roundKey
	slot   int
	amount int64
	score  *part.Scored // nil: the amount goes into the slot
}

// NewRecorder returns a recorder that writes the players' sections to local.Change.
func NewRecorder(set *tally.Set, local *entity.Local) *Recorder {
	return &Recorder{set: set, local: local, unreplicated: map[player]string{}}
}

// Begin marks the point that Undo rolls back to. Call it before each handler.
func (r *Recorder) Begin() {
	r.set.Begin()
	r.additions = r.additions[:0]
}

// Add adds n to a slot of a round. It returns false if the round rejects it.
func (r *Recorder) Add(now time.Time, origin tally.Origin, topic, round string, slot int, n int64) bool {
	if !r.set.Add(now, origin, topic, round, slot, n) {
		return false
	}
	r.additions = append(r.additions, addition{topic: topic, round: round, slot: slot, amount: n})
	return true
}

// SetScore adds a score to a round. It returns false if the round rejects it.
func (r *Recorder) SetScore(now time.Time, origin tally.Origin, topic, round string, s part.Scored) bool {
	if !r.set.SetScore(now, origin, topic, round, s) {
		return false
	}
	r.additions = append(r.additions, addition{topic: topic, round: round, score: &s})
	return true
}

// Undo reverts the additions of a failed handler.
func (r *Recorder) Undo() {
	r.set.Undo()
	r.additions = r.additions[:0]
}

// HasAdditions reports whether there is anything to commit.
func (r *Recorder) HasAdditions() bool { return len(r.additions) > 0 }

// Commit saves the handler's additions in the player's state.
func (r *Recorder) Commit(now time.Time, p Player) {
	c := p.Contributions()
	for _, a := range r.additions {
		total := r.findOrAdd(now, p, a.roundKey)
		if a.score != nil {
			total.Score = a.score
		} else {
			total.Slots = append(total.Slots, make([]int64, max(0, a.slot+1-len(total.Slots)))...)
			total.Slots[a.slot] += a.amount
		}

		r.local.Change.Put(total.sectionName(), r.encode(total))
		if c.addedTopic != "" && c.addedTopic != total.topic {
			c.addedTopic = allTopics
		} else {
			c.addedTopic = total.topic
		}
	}
	r.additions = r.additions[:0]
}

// allTopics stands for several topics. No topic has this name.
const allTopics = "*"

// Track records whether a player has added to a tally in a change that is not replicated yet. The node does not report its total to the
// room until then, because a crash could still lose the addition. Call it after each message's [entity.Runtime.Finish].
func (r *Recorder) Track(runtime *entity.Runtime, c *Contributions) {
	if c.addedTopic == "" && len(r.unreplicated) == 0 {
		return
	}

	switch p := (player{runtime}); {
	case !p.Outbox.MustHold():
		delete(r.unreplicated, p)
	case c.addedTopic != "":
		if before, some := r.unreplicated[p]; some && before != c.addedTopic {
			c.addedTopic = allTopics
		}
		r.unreplicated[p] = c.addedTopic
	}
	c.addedTopic = ""
}

// Uncommitted returns the changes of this worker's players that have added to a topic's tallies, and are not committed yet. Until
// they are, a crash could invalidate the worker's totals.
func (r *Recorder) Uncommitted(topic string) (pending []replica.Checkpoint) {
	for p, t := range sched.Range(r.unreplicated) {
		if !p.Outbox.MustHold() {
			delete(r.unreplicated, p)
		} else if t == topic || t == allTopics {
			pending = append(pending, p.Checkpoint(topic))
		}
	}

	if len(r.unreplicated) == 0 {
		r.unreplicated = map[player]string{} // a map never shrinks
	}
	return pending
}

// Evict forgets an evicted player. If the store keeps the player, Evict subtracts its contributions, because Restore will add them again.
func (r *Recorder) Evict(now time.Time, p Player, isStored bool) {
	for _, total := range p.Contributions().list {
		if isStored && r.set.Has(total.topic, total.round) {
			r.set.Remove(now, total.topic, total.round, total.Contribution)
		}
	}
	delete(r.unreplicated, player{p.Runtime()})
}

// HandOver subtracts the contributions of a player that continues in another entity.
func (r *Recorder) HandOver(now time.Time, p Player) {
	for _, total := range p.Contributions().list {
		delete(r.unreplicated, player{p.Runtime()})
		r.set.Remove(now, total.topic, total.round, total.Contribution)
	}
}

// Erase subtracts and deletes all contributions of a player.
func (r *Recorder) Erase(now time.Time, c *Contributions) {
	for _, total := range c.list {
		r.set.Remove(now, total.topic, total.round, total.Contribution)
		r.local.Change.Delete(total.sectionName())
	}
	c.list = nil
}
