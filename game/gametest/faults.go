package gametest

import (
	"errors"
	"maps"
	"slices"
	"time"

	"gamed/game"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// Delivery is a call, a cast or a Deliver message from one part to another.
type Delivery struct {
	From, To game.Address
	Event    string
}

// Fate is what happens to a delivery.
type Fate int

// A fate applies to one attempt: the server retries a call or Deliver message until it has the outcome. If all attempts of a call fail, its
// part gets unavailable after a minute.
const (
	Deliver    Fate = iota
	Lose            // it never arrives
	LoseAnswer      // it arrives, but its reply is lost
	Twice           // it arrives twice
	Late            // it arrives after 5 s, when the sender has retried
)

const lateDelay = 5*time.Second + time.Millisecond

// Faults sets a function that decides the fate of each call and cast between parts. If it is nil, all arrive. It does not apply to clients'
// calls, to the [crowd.Standing] that a room publishes, or to the messages that collect a [crowd.Tally].
func (w *World) Faults(fate func(Delivery) Fate) { w.fate = fate }

// LoseStandings sets a function that decides which players' parts miss a [crowd.Standing] that their room publishes. Pass nil to disable
// it. In a real cluster this can happen when a link breaks. A room that collects a round or a query resends its Standing until all parts
// have it.
func (w *World) LoseStandings(lose func(player string) bool) { w.loseStanding = lose }

// InVain sets a function that decides which attempts to collect the sum of a [crowd.Round] fail, as when a node dies during the collection.
// Pass nil to disable it. The World then collects the round again. Before that, the players for which moved returns true may add to the
// round again: they represent the players that have moved off the dead node.
func (w *World) InVain(fails func(round string) (moved func(player string) bool, yes bool)) {
	w.failCollect = fails
}

// StoreDown sets whether the database is down. While it is, durable changes fail with unavailable, and nothing is changed.
func (w *World) StoreDown(down bool) {
	var err error
	if down {
		err = errors.New("the store is down")
	}
	w.partitions.SetStoreFailure(err)
}

// Crash simulates a node crash for a part's player or room. The entity is rebuilt from its state, with its timers and memberships. Its
// pending calls are resent, and its tasks fail unless they have RestartOnFailover. Casts since a room's last tick are lost.
func (w *World) Crash(who game.Address) {
	w.runUntilIdle()
	key := envelope.KeyOf(part.Address(who))
	maps.DeleteFunc(w.runningTasks, func(id answerID, _ *runningTask) bool { return id.key == key })
	w.worker.Restart(key)
	w.runUntilIdle()
}

// Restart replaces the server by one with these games, as an upgrade or a rollback does. All players and rooms [World.Crash], and the new
// code continues from their states. Clients stay connected. Without games the code stays the same.
func (w *World) Restart(games ...game.Game) {
	w.tb.Helper()
	w.runUntilIdle()
	if len(games) > 0 {
		w.setGames(games)
		w.local.GamesChanged()
	}

	var keys []string
	w.worker.EachEntity(func(key string, _ shard.Entity) bool { keys = append(keys, key); return true })
	slices.Sort(keys)
	clear(w.runningTasks)

	for _, key := range keys {
		w.worker.Restart(key)
	}
	w.runUntilIdle()
}

// answerID identifies the reply that an entity waits for: to a call by its ref, to Deliver messages by their receiver.
type answerID struct {
	key, receiver string
	ref           uint64
}

// answerIDOf returns the id of the reply that a call or batch expects, or of the message itself if it is a reply.
func answerIDOf(e *envelope.Envelope) (id answerID, isAnswer bool) {
	switch e.Kind {
	case envelope.Deliver:
		envelope.Open(e, func(m *deliver.Batch) { id = answerID{key: m.Sender, receiver: e.Key} })
		return id, false
	case envelope.Delivered:
		envelope.Open(e, func(m *deliver.Outcomes) { id = answerID{key: e.Key, receiver: m.Receiver} })
		return id, true
	case envelope.Reply:
		return answerID{key: e.Key, ref: e.Ref}, !e.Flags.Has(envelope.FlagClient)
	default:
		return answerID{key: e.From, ref: e.Ref}, false
	}
}

// deliverWithFaults delivers a message to its entity, with the fate that Faults decides.
func (w *World) deliverWithFaults(e envelope.Envelope) {
	id, isAnswer := answerIDOf(&e)
	if isAnswer {
		if intercept := w.interceptors[id]; intercept != nil {
			delete(w.interceptors, id)
			intercept(&e)
			return
		}
	}

	switch w.fateOf(&e) {
	case Lose:
		return
	case LoseAnswer:
		w.interceptors[id] = func(*envelope.Envelope) {}
	case Twice:
		w.deliverToEntity(e)
	case Late:
		w.scheduleAfter(lateDelay, func() { w.deliverToEntity(e) })
		return
	case Deliver:
	}
	w.deliverToEntity(e)
}

func (w *World) fateOf(e *envelope.Envelope) (fate Fate) {
	address := func(key, topic string) game.Address {
		if name, ok := envelope.PlayerOf(key); ok {
			return game.Address{Player: name, Topic: topic}
		}
		return game.Address{Topic: topic}
	}

	switch {
	case w.fate == nil:
	case (e.Kind == envelope.Call || e.Kind == envelope.Cast) && e.Flags&^envelope.FlagUrgent == 0:
		return w.fate(Delivery{From: address(e.From, e.FromTopic), To: address(e.Key, e.Topic), Event: e.Event})
	case e.Kind == envelope.Deliver:
		envelope.Open(e, func(b *deliver.Batch) {
			if m := b.First(); m != nil {
				fate = w.fate(Delivery{From: game.Address(m.From), To: address(e.Key, m.Topic), Event: m.Event})
			}
		})
	}
	return fate
}
