package accounts

import (
	"slices"
	"strings"

	"gamed/internal/entity"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// ErasurePhase is the progress of a player's erasure. The numbers are persisted.
//
// A phase lasts only while a message, a task or a timer is pending. Each of them brings the entity back after a restart.
type ErasurePhase uint8

// The phases, in their order. All but the first reject logins and the messages of others.
const (
	NotErased     ErasurePhase = iota
	Draining                   // the parts await the outcomes of what they have begun
	ClosingTopics              // the parts whose topics have an id close. They may still pay into the others, such as "bank:"
	ClosingAll                 // the remaining parts close
	Unlinking                  // the account that is linked to the player, if any, becomes a tombstone
	Erased                     // only the tombstone is left
)

// IsRunning reports whether an erasure has begun and is not finished.
func (e ErasurePhase) IsRunning() bool { return e != NotErased && e != Erased }

var (
	playerErased = part.Failed(protocol.CodeNotFound, -1, part.ErasedText)
	beingErased  = part.Failed(protocol.CodeUnavailable, -1,
		"the erasure has begun, and continues by itself: it waits for a game's message, task or OnClose")
	erasedGoaway = wire.Goaway{Code: protocol.CodeKicked, Reason: "the account was erased", RetryMS: -1}
)

func (a *Account) erase(w *shard.Worker, commandID uint64) *part.Reply {
	if a.Erasure == NotErased {
		a.IsClaimed = a.isClaimed() // record the claim before the game state from which it is inferred is deleted
		a.Erasure = Draining
		a.ErasedAt = w.Now().Unix()
		a.IsErasedAtTimeOfDay = true
		a.ErasureID = commandID
		a.drainUntil = new(w.Now().Add(maxDrainTime))
		a.persist()
		a.player.CloseSession(w, erasedGoaway)
		a.continueErasure(w)
	}
	return a.erasureProgress()
}

func (a *Account) erasureProgress() *part.Reply {
	if a.Erasure.IsRunning() {
		return &beingErased
	}
	return &succeeded
}

// rejectDelivery returns the outcome of a Deliver message for a player whose erasure has begun, or nil if the game must still execute it.
func (a *Account) rejectDelivery(m *deliver.Incoming) *part.Reply {
	isPartOpen := a.Erasure == Draining || a.Erasure == ClosingTopics && !hasID(m.Topic)
	switch {
	case m.Topic == part.PushTopic: // it is dropped, as for every player who is offline
		return &succeeded
	case isPartOpen && m.From.Player == a.player.Name():
		return nil
	}
	return &playerErased
}

// continueErasure runs after each message, and passes all phases that have nothing to wait for.
func (a *Account) continueErasure(w *shard.Worker) {
	for a.runErasurePhase(w) {
		a.Erasure++
		a.persist()
	}
}

// runErasurePhase does the work of the current phase, and reports whether the next one can begin.
func (a *Account) runErasurePhase(w *shard.Worker) bool {
	switch a.Erasure {
	case Draining:
		return !a.isDraining(w)
	case ClosingTopics:
		return a.closeParts(w, hasID)
	case ClosingAll:
		if !a.closeParts(w, isAnyTopic) {
			return false
		}
		a.player.DeleteHistory(w)
		a.unlink(w)
		return true
	case Unlinking:
		if a.runtime.IsDelivering() {
			return false
		}
		a.FormerAccount = a.Peer
		a.Link = NotLinked
		a.Peer = ""
		UpdateEndOfAbsentGuest(w, a.player)
		return true
	case Erased:
		a.closeParts(w, isAnyTopic) // the outcome of a Deliver may have waited for another version of its game, and created state since
	case NotErased:
	}
	return false
}

// maxDrainTime is how long an erasure waits for pending replies and tasks. The time starts again if the player moves to another node. It is
// long enough for every game.Context.Ask that was pending when the erasure began. There must be a limit, because a game may begin the next
// task whenever one ends. Outcomes of Deliver are awaited without a limit.
const maxDrainTime = 2 * part.AskTimeout

func (a *Account) isDraining(w *shard.Worker) bool {
	if a.drainUntil == nil {
		a.drainUntil = new(w.Now().Add(maxDrainTime))
	}
	if !a.runtime.IsAwaitingResults() || !w.Now().Before(*a.drainUntil) {
		return false
	}
	w.WakeAt(*a.drainUntil)
	return true
}

func hasID(topic string) bool { return strings.IndexByte(topic, ':') != len(topic)-1 }

func isAnyTopic(string) bool { return true }

// closeParts closes the player's parts whose topics match. It reports whether they are deleted, and every message sent with Deliver has
// been executed or rejected.
func (a *Account) closeParts(w *shard.Worker, matches func(topic string) bool) bool {
	isLeft := func(pt *entity.Part) bool { return matches(pt.Topic) && a.player.IsPartInUse(pt) }
	for _, pt := range slices.Clone(a.player.Parts()) {
		if isLeft(pt) {
			a.runtime.ErasePart(w, pt)
		}
	}
	return !slices.ContainsFunc(a.player.Parts(), isLeft) && !a.runtime.IsDelivering()
}

func (a *Account) unlink(w *shard.Worker) {
	if a.Link == Linked && a.Peer != a.player.Name() {
		tombstone := State{Erasure: Erased, ErasedAt: a.ErasedAt, IsErasedAtTimeOfDay: a.IsErasedAtTimeOfDay, ErasureID: a.ErasureID, Ban: a.Ban}
		a.runtime.DeliverToAccount(w, a.Peer, unlinkEvent, envelope.Marshal(&peerMessage{Tombstone: tombstone}))
	}
}
