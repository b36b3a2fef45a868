package gametest

import (
	"slices"

	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/shard"
)

// notify gives a room's notice to the player parts of its members, in the order in which they joined.
func (w *World) notify(m *membership.Notice) {
	for _, name := range w.Members(m.Topic) {
		if w.loseNotice != nil && w.loseNotice(name, m.Event) {
			continue
		}
		payload := slices.Clone(m.Payload)
		w.worker.With(envelope.PlayerPrefix+name, func(p shard.Entity) {
			p.(*player.Entity).Notice(w.worker.Worker, m.Topic, m.Event, m.Number, payload)
		})
		spoil(payload)
	}
}

// collect answers a room that collects a round.
func (w *World) collect(to envelope.NodeID, m *tally.Collect) {
	a := m.Attempt
	answer := tally.Tallied{Attempt: a, OwnerTerm: w.table.OwnerTerm}
	if to == here {
		away, isInVain := w.movingPartitions(a.Round)
		if !isInVain && !w.local.Heard(a.Topic, m.Notice) { // the room sends its notices again, and asks again
			return
		}
		w.gate.Close(w.Now(), a.Topic, a.Round, a.Number, w.table.OwnerTerm, away)
		answer.Sum = w.local.Tallies.Sum(w.Now(), a.Topic, a.Round)
		for partition := uint16(0); partition < shard.Partitions && !isInVain; partition++ {
			answer.Covers.Add(partition)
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
