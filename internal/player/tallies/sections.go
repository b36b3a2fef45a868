package tallies

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// Record writes the sections of all contributions in c.
func (r *Recorder) Record(change *state.Change, c *Contributions) {
	for _, total := range c.list {
		change.Put(total.sectionName(), r.encode(total))
	}
}

// Restore loads a player's contributions, and adds them to the worker's sums. It logs and drops corrupt ones.
func (r *Recorder) Restore(now time.Time, p Player, sections state.Sections) {
	for name, section := range sched.Range(sections) {
		if key, ok := strings.CutPrefix(name, state.TallyPrefix); ok {
			r.restoreSection(now, p, key, section)
		}
	}
	slices.SortFunc(p.Contributions().list, func(a, b *contribution) int { return cmp.Compare(a.usedAt, b.usedAt) })
}

func (r *Recorder) restoreSection(now time.Time, p Player, key string, section []byte) {
	c := p.Contributions()
	topic, round, hasRound := strings.Cut(key, "\x00")
	total := &contribution{roundKey: r.internRoundKey(roundKey{topic, round})}
	if !hasRound || !total.decode(section, p.Name()) {
		p.Runtime().Deps().Log.Error("dropped a player's corrupt tally additions during restore",
			"key", p.Runtime().Key, "topic", topic, "round", round)
		return
	}
	if isCounterOfV1 := total.usedAt < 1<<30; isCounterOfV1 {
		total.usedAt = uint64(now.Unix())
	}
	c.list = append(c.list, total)
	r.set.Restore(now, topic, round, total.Contribution)
}

func (t *contribution) sectionName() string {
	return state.TallyPrefix + t.topic + "\x00" + t.round
}

// encode encodes total into the worker's scratch buffer: usedAt, the amount added to each slot, and the score with its
// label if there is one.
func (r *Recorder) encode(total *contribution) []byte {
	b := wire.AppendArray(wire.AppendUint(r.local.Scratch[:0], total.usedAt), len(total.Slots))
	for _, n := range total.Slots {
		b = wire.AppendInt(b, n)
	}
	if total.Score != nil {
		b = wire.AppendStr(wire.AppendInt(b, int64(total.Score.Score)), total.Score.Label)
	}
	r.local.Scratch = b
	return b
}

func (t *contribution) decode(b []byte, player string) (ok bool) {
	c := wire.NewCursor(b)
	if t.usedAt, ok = c.Uint(); !ok {
		return false
	}

	n, ok := c.Array()
	if !ok || n > part.TallySlots {
		return false
	}

	t.Slots = make([]int64, n)
	for i := range t.Slots {
		if t.Slots[i], ok = c.Int(); !ok {
			return false
		}
	}

	if score, hasScore := c.Int(); hasScore {
		label, _ := c.Text()
		t.Score = &part.Scored{Player: player, Label: string(label), Score: int32(score)}
	}
	return true
}
