package gametest

import (
	"slices"

	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/shard"
)

// notify gives a room's notice to the player parts of its members, in the order in which they joined.
func (w *World) notify(m *membership.Notice) {
	for _, name := range w.Members(m.Topic) {
		if w.isSilent(envelope.PlayerPrefix+name) || w.loseNotice != nil && w.loseNotice(name, m.Event) {
			continue
		}
		own := *m
		own.Payload = slices.Clone(m.Payload)
		w.worker.WithEntity(envelope.PlayerPrefix+name, func(p shard.Entity) {
			p.(*player.Entity).HandleNotice(w.worker.Worker, &own)
		})
		spoil(own.Payload)
	}
}

// collect answers a room that collects a round.
func (w *World) collect(to envelope.NodeID, m *tally.Collect) {
	a := m.Attempt
	answer := tally.Tallied{Attempt: a, OwnerTerm: w.table.OwnerTerm}
	if to == here {
		away, isInVain := w.movingPartitions(a.Round)
		isDeaf := m.Notice > 0 && len(slices.DeleteFunc(w.local.MembersMissingNotice(a.Topic, m.Notice), w.isSilent)) > 0
		if !isInVain && isDeaf { // the room sends its notices again, and asks again
			return
		}
		w.gate.Close(w.Now(), a.Topic, a.Round, a.Number, w.table.OwnerTerm, away)
		answer.Sum = w.sumWithoutSilent(a)
		for partition := uint16(0); partition < shard.Partitions && !isInVain; partition++ {
			if _, hasOwner := w.table.OwnerOf(partition); hasOwner {
				answer.Covers.Add(partition)
			}
		}
	}
	w.route(envelope.Pack(envelope.RoomKey(a.Topic), &answer))
}

// movingPartitions asks the function of InVain.
func (w *World) movingPartitions(round string) (away map[uint16]bool, isInVain bool) {
	if w.inVain == nil {
		return nil, false
	}

	moved, isInVain := w.inVain(round)
	away = map[uint16]bool{}
	for name, p := range w.players {
		if isInVain && moved != nil && moved(name) {
			away[shard.PartitionOf(p.key())] = true
		}
	}
	return away, isInVain
}

// Silence lets these players stand for those whose owner and copies are all down, until its next call. They get no notices, and a count
// lacks them.
func (w *World) Silence(players ...string) {
	clear(w.table.Owner[:])
	for _, name := range players {
		w.table.Owner[shard.PartitionOf(envelope.PlayerPrefix+name)] = shard.None
	}
}

func (w *World) isSilent(key string) bool { return w.table.Owner[shard.PartitionOf(key)] == shard.None }

func (w *World) sumWithoutSilent(a tally.Attempt) part.Tally {
	round, _ := part.Peeked(a.Round)
	for _, p := range w.players {
		if w.isSilent(p.key()) {
			var c tally.Contribution
			w.worker.WithEntity(p.key(), func(e shard.Entity) { c = e.(*player.Entity).Contribution(a.Topic, round) })
			w.local.Tallies.Remove(w.Now(), a.Topic, round, c)
			defer w.local.Tallies.Restore(w.Now(), a.Topic, round, c)
		}
	}
	return w.local.Tallies.Sum(w.Now(), a.Topic, round)
}
