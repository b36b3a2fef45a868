package gametest

import (
	"maps"
	"slices"

	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/player/queries"
	"gamed/internal/shard"
)

// deliverStanding gives a room's standing to the player parts of its members, in the order in which they joined, and then to those of the
// non-members who still listen to the room.
func (w *World) deliverStanding(m *membership.Standing) {
	standing := w.playerDeps.Standings.Intern(w.Now(), m)
	members := w.Members(m.Topic)
	listeners := map[string]bool{}
	for _, key := range w.local.Subscribers.Missing(m.Topic, m.Room, 0) {
		name, _ := envelope.PlayerOf(key)
		listeners[name] = true
	}
	for _, name := range members {
		delete(listeners, name)
	}

	for _, name := range append(members, slices.Sorted(maps.Keys(listeners))...) {
		if w.isSilenced(envelope.PlayerPrefix+name) || w.loseStanding != nil && w.loseStanding(name) {
			continue
		}
		w.worker.WithEntity(envelope.PlayerPrefix+name, func(p shard.Entity) {
			w.local.Subscribers.Deliver(w.worker.Worker, p, m.Topic, standing)
		})
	}
}

// handleCollect replies to a room's request for this node's sum of a round.
func (w *World) handleCollect(to envelope.NodeID, m *tally.Collect) {
	a := m.Attempt
	answer := tally.Tallied{Attempt: a, OwnerTerm: w.table.OwnerTerm}
	if to == localNode {
		if a.IsFinal() {
			w.gate.SetClosingTime(w.Now(), a.Topic, a.Key(), a.Number, m.ClosingTime)
		}
		moving, attemptFails := w.injectCollectFault(a.Round)
		isBehind := m.Standing > 0 && len(slices.DeleteFunc(w.local.Subscribers.Missing(a.Topic, a.Room, m.Standing), w.isSilenced)) > 0
		if !attemptFails && isBehind { // the room then resends its crowd.Standing, and retries
			return
		}
		if a.IsFinal() {
			w.gate.Close(w.Now(), a.Topic, a.Key(), a.Number, w.table.OwnerTerm, moving)
		}
		answer.Sum = w.sumWithoutSilencedPlayers(a)
		for partition := uint16(0); partition < shard.Partitions && !attemptFails; partition++ {
			if _, hasOwner := w.table.OwnerOf(partition); hasOwner {
				answer.Covers.Add(partition)
			}
		}
	}
	w.enqueueForEntity(envelope.Pack(envelope.RoomKey(a.Topic), &answer))
}

// injectCollectFault asks the callback set by World.InVain whether this attempt to collect the sum of a crowd.Round fails. A failure
// simulates a dead node, so it also returns the partitions that move to another node.
func (w *World) injectCollectFault(round string) (moving map[uint16]bool, attemptFails bool) {
	if w.failCollect == nil {
		return nil, false
	}

	moved, attemptFails := w.failCollect(round)
	moving = map[uint16]bool{}
	for name, p := range w.players {
		if attemptFails && moved != nil && moved(name) {
			moving[shard.PartitionOf(p.entityKey())] = true
		}
	}
	return moving, attemptFails
}

// Silence simulates that all replicas of these players are down, until Silence is called again. Their parts get no [crowd.Standing], and
// the players are missing from tallies.
func (w *World) Silence(players ...string) {
	clear(w.table.Owner[:])
	for _, name := range players {
		w.table.Owner[shard.PartitionOf(envelope.PlayerPrefix+name)] = shard.None
	}
}

func (w *World) isSilenced(entityKey string) bool {
	return w.table.Owner[shard.PartitionOf(entityKey)] == shard.None
}

func (w *World) sumWithoutSilencedPlayers(a tally.Attempt) part.Tally {
	if a.IsQuery() {
		run := queries.Start(w.local.Subscribers, a, 0)
		run.Skip(w.isSilenced)
		for isDone := false; !isDone; {
			isDone = run.Step(w.worker.Worker)
		}
		return run.Tally()
	}

	round := a.Key()
	for _, p := range w.players {
		if w.isSilenced(p.entityKey()) {
			var c tally.Contribution
			w.worker.WithEntity(p.entityKey(), func(e shard.Entity) { c = e.(*player.Entity).Contribution(a.Topic, round) })
			w.local.Tallies.Remove(w.Now(), a.Topic, round, c)
			defer w.local.Tallies.Restore(w.Now(), a.Topic, round, c)
		}
	}
	return w.local.Tallies.Sum(w.Now(), a.Topic, round)
}
