package gametest

import (
	"slices"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
)

// notify gives a room's notice to the player parts of its members, in the order in which they joined.
func (w *World) notify(e *envelope.Envelope) {
	if e.Flags&envelope.FlagShared != 0 {
		w.deps.Shares.Put(w.Now(), e)
		return
	}
	for _, name := range w.Members(e.Topic) {
		if w.loseNotice != nil && w.loseNotice(name, e.Event) {
			continue
		}
		payload := slices.Clone(e.Payload)
		w.worker.With(envelope.PlayerPrefix+name, func(p shard.Entity) {
			p.(*player.Entity).Notice(w.worker.Worker, e.Topic, e.Event, e.Offset, payload)
		})
		spoil(payload)
	}
}

// collect answers a room that collects a round.
func (w *World) collect(to envelope.NodeID, e *envelope.Envelope) {
	if e.Flags&envelope.FlagResume != 0 {
		w.gate.Begin(w.Now(), e.Topic, e.Event, e.Ref)
		return
	}
	answer := envelope.Envelope{Kind: envelope.Tallied, Flags: e.Flags, Key: e.Key, Topic: e.Topic, Event: e.Event, Ref: e.Ref, Offset: w.table.OwnerTerm}
	var have room.Coverage
	var sum part.Tally
	if e.Flags&envelope.FlagConfirm == 0 && to == here {
		away, isInVain := w.movingPartitions(e.Event)
		if !isInVain && !w.local.Heard(e.Topic, e.Offset) { // the room sends its notices again, and asks again
			return
		}
		w.gate.Close(w.Now(), e.Topic, e.Event, e.Ref, w.table.OwnerTerm, away)
		sum = w.local.Tallies.Sum(w.Now(), e.Topic, e.Event)
		for partition := uint16(0); partition < shard.Partitions && !isInVain; partition++ {
			have.Add(partition)
		}
	}
	answer.Payload = room.AppendTallied(nil, &have, &sum)
	w.route(&answer)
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
