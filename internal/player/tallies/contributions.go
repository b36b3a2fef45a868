package tallies

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/tally"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// Contributions is what one player has added to rounds. The zero value is empty.
type Contributions struct {
	list       []*contribution // ordered by last use
	addedTopic string          // the topic whose tallies the player has added to since the last Recorder.Track
}

// roundKey names a round that the player added to.
type roundKey struct{ topic, round string }

// contribution is everything that the player added to one round.
type contribution struct {
	*roundKey // shared with other players, see Recorder.internRoundKey
	tally.Contribution
	usedAt uint64 // Unix seconds. Version 0.1 stored a small counter here instead
}

// A contribution is persisted until the room has the round's total. These limits are for rounds that a game never closes.
const (
	maxContributions = 256 // across all topics
	contributionTTL  = 7 * 24 * time.Hour
)

// Len returns the number of rounds.
func (c *Contributions) Len() int { return len(c.list) }

// To returns what the player has added to a round.
func (c *Contributions) To(topic, round string) tally.Contribution {
	isOfRound := func(total *contribution) bool { return *total.roundKey == roundKey{topic, round} }
	if i := slices.IndexFunc(c.list, isOfRound); i >= 0 {
		return c.list[i].Contribution
	}
	return tally.Contribution{}
}

// IsStillCounted reports whether c has a round that is not over ([tally.Set.IsOver]), outside the topics whose parts have settled.
func (r *Recorder) IsStillCounted(w *shard.Worker, c *Contributions, isSettled func(topic string) bool) bool {
	return slices.ContainsFunc(c.list, func(total *contribution) bool {
		return !isSettled(total.topic) && !r.set.IsOver(w.Now(), total.topic, total.round, w.IdleFor())
	})
}

// Rebind deletes the contributions to a topic, except those to this incarnation of its room.
func (r *Recorder) Rebind(c *Contributions, topic string, room part.Incarnation) {
	r.deleteFunc(c, func(total *contribution) bool {
		isOfThisRoom := room != 0 && strings.HasSuffix(total.round, room.Qualify(""))
		return total.topic == topic && !isOfThisRoom
	})
}

// findOrAdd returns the player's contribution to a round, and moves it to the end of the list.
func (r *Recorder) findOrAdd(now time.Time, p Player, key roundKey) *contribution {
	c := p.Contributions()
	var total *contribution
	if i := slices.IndexFunc(c.list, func(total *contribution) bool { return *total.roundKey == key }); i >= 0 {
		total = c.list[i]
		c.list = slices.Delete(c.list, i, i+1)
	} else {
		r.prune(now, p)
		total = &contribution{roundKey: r.internRoundKey(key)}
	}

	total.usedAt = uint64(now.Unix())
	c.list = append(c.list, total)
	return total
}

// prune deletes the player's contributions to rounds that are finished or expired. If the list is still full, it also deletes the least
// recently used entry.
func (r *Recorder) prune(now time.Time, p Player) {
	c := p.Contributions()
	r.deleteFunc(c, func(total *contribution) bool {
		isOld := now.Sub(time.Unix(int64(total.usedAt), 0)) > contributionTTL
		return isOld || !r.set.Has(total.topic, total.round) || r.set.Gate().IsFinal(total.topic, total.round)
	})

	if len(c.list) >= maxContributions {
		oldest := c.list[0]
		p.Runtime().Deps().OnDeadLetter(actor.DeadLetter{At: now, Key: p.Runtime().Key, What: oldest.topic, Cause: fmt.Sprintf(
			"the player has added to more than %d open rounds, so a failover would lose the additions to %q: close rounds with Collect",
			maxContributions, oldest.round)})
		r.deleteFunc(c, func(total *contribution) bool { return total == oldest })
	}
}

func (r *Recorder) deleteFunc(c *Contributions, matches func(*contribution) bool) {
	c.list = slices.DeleteFunc(c.list, func(total *contribution) bool {
		isDeleted := matches(total)
		if isDeleted {
			r.local.Change.Delete(total.sectionName())
		}
		return isDeleted
	})
}

// internRoundKey returns a shared copy of key, which must not be changed. It caches only the last key, because the players of a large show
// add to the same round one after the other.
func (r *Recorder) internRoundKey(key roundKey) *roundKey {
	if r.lastRound == nil || *r.lastRound != key {
		r.lastRound = &roundKey{strings.Clone(key.topic), strings.Clone(key.round)}
	}
	return r.lastRound
}
