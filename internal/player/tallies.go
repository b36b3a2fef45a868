package player

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/tally"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// given names a round that the player added to.
type given struct{ topic, round string }

// contribution is one addition to a round.
type contribution struct {
	given
	slot   int
	amount int64
	score  *part.Scored // nil: the amount goes into the slot
}

// gave is everything that the player added to one round.
type gave struct {
	*given // shared with other players, see Local.round
	tally.Contribution
	order uint64 // counts up; the round that was used last has the largest
}

// keptGiven is the number of rounds, of all topics, whose additions by the player are remembered: those used last.
const keptGiven = 16

// tallies implements part.Tallies and part.Membership for the player whose message the worker handles.
type tallies struct {
	player *Entity
	now    time.Time
}

// Add implements part.Tallies.
func (t *tallies) Add(topic, round string, slot int, n int64) bool {
	if !t.player.local.Tallies.Add(t.now, t.place(), topic, round, slot, n) {
		return false
	}
	t.player.local.added = append(t.player.local.added, contribution{given: given{topic, round}, slot: slot, amount: n, score: nil})
	return true
}

// Score implements part.Tallies.
func (t *tallies) Score(topic, round string, s part.Scored) bool {
	if !t.player.local.Tallies.Score(t.now, t.place(), topic, round, s) {
		return false
	}
	t.player.local.added = append(t.player.local.added, contribution{given: given{topic, round}, score: &s})
	return true
}

// IsAmong implements part.Tallies.
func (t *tallies) IsAmong(u part.Uncounted) bool {
	var set shard.PartitionSet
	return copy(set[:], u.Partitions) > 0 && set.Has(t.place().Partition)
}

func (t *tallies) place() tally.Origin {
	partition := shard.PartitionOf(t.player.Key)
	return tally.Origin{Partition: partition, Term: t.player.deps.Replica.Router.Table().PartitionTerm[partition]}
}

// beginTallies marks the point that a failed handler returns to.
func (p *Entity) beginTallies() {
	p.local.Tallies.Begin()
	p.local.added = p.local.added[:0]
}

// commitTallies records in the player's state what the handler added to tallies. If the player's partition gets a new owner, that owner
// counts it there.
func (p *Entity) commitTallies() {
	for _, c := range p.local.added {
		g := p.gave(c.given)
		if c.score != nil {
			g.Score = c.score
		} else {
			g.Slots = append(g.Slots, make([]int64, max(0, c.slot+1-len(g.Slots)))...)
			g.Slots[c.slot] += c.amount
		}
		p.local.Change.Put(g.section(), p.appendGave(g))
		p.dirty |= dirtyState
		if p.added != "" && p.added != g.topic {
			p.added = allTopics
		} else {
			p.added = g.topic
		}
	}
	p.local.added = p.local.added[:0]
}

// allTopics stands for several topics. No topic has this name.
const allTopics = "*"

// note remembers which players have additions that the copy does not have yet. While there are any, no sum is reported: a crash could
// take them back.
func (p *Entity) note() {
	switch {
	case !p.Outbox.Waits():
		delete(p.local.unsafe, p)
	case p.added != "":
		if before, some := p.local.unsafe[p]; some && before != p.added {
			p.added = allTopics
		}
		p.local.unsafe[p] = p.added
	}
	p.added = ""
}

// Safe reports whether the copies have everything that this worker's players added to tallies of a topic.
func (l *Local) Safe(topic string) bool {
	for p, t := range l.unsafe {
		if !p.Outbox.Waits() {
			delete(l.unsafe, p)
		} else if t == topic || t == allTopics {
			return false
		}
	}

	if len(l.unsafe) == 0 {
		l.unsafe = map[*Entity]string{} // a map never shrinks
	}
	return true
}

// Heard reports whether this worker's members of a topic have heard the room's notices up to this number.
func (l *Local) Heard(topic string, number uint64) bool {
	for p := range l.topics[topic] {
		if p.deaf(topic, number) {
			return false
		}
	}
	return true
}

// Has reports whether this worker has a member of a topic. Any goroutine may call it, even while the worker is blocked.
func (l *Local) Has(topic string) bool {
	l.keys.Lock()
	defer l.keys.Unlock()
	return l.topics[topic] != nil
}

// Deaf returns the keys of this worker's members of a topic that have a player part and have not heard the notice of this number. If the
// number is 0, it returns all members with a player part.
func (l *Local) Deaf(topic string, number uint64) (keys []string) {
	for p := range l.topics[topic] {
		if number == 0 || p.deaf(topic, number) {
			keys = append(keys, p.Key)
		}
	}
	return keys
}

func (p *Entity) deaf(topic string, number uint64) bool {
	pt := p.find(topic)
	return pt != nil && pt.Noticed < number
}

// gave returns what the player added to a round, and makes it the last in the list. If the round is new and the list is full, it replaces
// the round that was not used for longest.
func (p *Entity) gave(k given) *gave {
	i := slices.IndexFunc(p.given, func(g *gave) bool { return *g.given == k })
	var g *gave
	switch {
	case i >= 0:
		g = p.given[i]
		p.given = slices.Delete(p.given, i, i+1)
	default:
		if len(p.given) >= keptGiven {
			p.local.Change.Delete(p.given[0].section())
			p.given = slices.Delete(p.given, 0, 1)
		}
		g = &gave{given: p.local.round(k)}
	}

	g.order = 1
	if n := len(p.given); n > 0 {
		g.order = p.given[n-1].order + 1
	}

	p.given = append(p.given, g)
	return g
}

// round returns a copy of a round's name that must not be changed. The players of a crowd come one after the other, and get the same one.
func (l *Local) round(k given) *given {
	if l.lastRound == nil || *l.lastRound != k {
		l.lastRound = &given{strings.Clone(k.topic), strings.Clone(k.round)}
	}
	return l.lastRound
}

// Contribution returns what the player has added to a round.
func (p *Entity) Contribution(topic, round string) tally.Contribution {
	if i := slices.IndexFunc(p.given, func(g *gave) bool { return *g.given == given{topic, round} }); i >= 0 {
		return p.given[i].Contribution
	}
	return tally.Contribution{}
}

func (g *gave) section() string { return tallySection + g.topic + "\x00" + g.round }

// appendGave encodes into the worker's scratch buffer: the order, the list of slots, and the score with its label if there is one.
func (p *Entity) appendGave(g *gave) []byte {
	b := protocol.AppendArray(protocol.AppendUint(p.local.Scratch[:0], g.order), len(g.Slots))
	for _, n := range g.Slots {
		b = protocol.AppendInt(b, n)
	}
	if g.Score != nil {
		b = protocol.AppendStr(protocol.AppendInt(b, int64(g.Score.Score)), g.Score.Label)
	}
	p.local.Scratch = b
	return b
}

// restoreTally loads what the player added to one round, and adds it to this worker's tallies.
func (p *Entity) restoreTally(now time.Time, key string, b []byte) {
	topic, round, hasRound := strings.Cut(key, "\x00")
	g := &gave{given: p.local.round(given{topic, round})}
	if !hasRound || !g.read(b, p.Name()) {
		p.deps.Log.Error("what a player added to a tally is damaged and lost", "key", p.Key, "topic", topic, "round", round)
		return
	}
	p.given = append(p.given, g)
	p.local.Tallies.Restore(now, topic, round, g.Contribution)
}

func (g *gave) read(b []byte, player string) (ok bool) {
	c := protocol.NewCursor(b)
	if g.order, ok = c.Uint(); !ok {
		return false
	}

	n, ok := c.Array()
	if !ok || n > part.TallySlots {
		return false
	}

	g.Slots = make([]int64, n)
	for i := range g.Slots {
		if g.Slots[i], ok = c.Int(); !ok {
			return false
		}
	}

	if score, hasScore := c.Int(); hasScore {
		label, _ := c.Text()
		g.Score = &part.Scored{Player: player, Label: string(label), Score: int32(score)}
	}
	return true
}
