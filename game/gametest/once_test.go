package gametest

import (
	"testing"
	"time"

	"gamed/game"
	"gamed/games/chat"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// resend sends a call under a ref that the client has used.
func (p *Player) resend(ref uint64, topic, event string, payload any) (protocol.Code, game.Payload) {
	defer func(last uint64) { p.lastRef = last }(p.lastRef)
	p.lastRef = ref - 1
	return p.Call(topic, event, payload)
}

var hi = object{"text": "hi"}

// unanswered makes calls that the room executes, but whose replies are lost on the way to the player's entity. Replies are lost until
// the test resets World.sendCommitted.
func (p *Player) unanswered(topic string, events ...string) {
	p.world.sendCommitted = func(e *envelope.Envelope, to envelope.NodeID) {
		if e.Kind != envelope.Reply {
			p.world.enqueueMessage(e, to)
		}
	}
	for _, event := range events {
		p.Start(topic, event, hi)
	}
}

func TestRoom_CachesOnlyUnreceivedReplies(t *testing.T) {
	for _, wait := range []time.Duration{0, 11 * time.Second} { // the call is still open, or has failed with unavailable
		w := New(t, chat.Game())
		ann := w.Player("ann")
		ann.OK("chat:a", "join", nil)
		ann.OK("chat:b", "join", nil)
		ann.OK("chat:b", "say", hi)
		ann.unanswered("chat:b", "say")
		w.Advance(wait)
		w.sendCommitted = w.enqueueMessage

		for range 300 {
			ann.OK("chat:a", "say", hi)
		}

		var kept state.Change
		w.worker.WithEntity("chat/b", func(e shard.Entity) { e.Snapshot(&kept) })
		if _, ok := kept.Sections()["r/ann/"+ann.session+"/3"]; ok {
			t.Error("the room still caches the reply to a stale ref")
		}

		w.Crash(game.Address{Player: "ann"})
		if _, answer := ann.resend(4, "chat:b", "say", hi); (Value{t, answer}).Int("offset") != 2 {
			t.Error("the call was executed twice")
		}
	}
}

func TestVisit_RetryIsDeduplicated(t *testing.T) {
	w := New(t, chat.Game())
	ann := w.Player("ann")
	bob := w.Player("bob")
	bob.OK("chat:a", "join", nil)
	ann.unanswered("chat:a", "join", "say", "leave")
	w.sendCommitted = w.enqueueMessage
	w.Crash(game.Address{Topic: "chat:a"})
	w.Advance(5 * time.Second)

	if seen, members := bob.Pushes(), w.Members("chat:a"); len(seen) != 3 || len(members) != 1 || len(ann.calls) > 0 {
		t.Errorf("bob's pushes = %v, members = %v, open calls = %d; want 3 pushes, 1 member and 0 calls", seen, members, len(ann.calls))
	}
}

func TestRoom_LaterCallsDoNotEvictLostReply(t *testing.T) {
	w := New(t, chat.Game())
	ann := w.Player("ann")
	ann.OK("chat:a", "join", nil)
	ann.unanswered("chat:a", "say")
	w.sendCommitted = w.enqueueMessage

	for range 600 {
		ann.OK("chat:a", "say", hi)
	}

	w.Advance(5 * time.Second) // the player's entity retries the call
	if n := ann.OK("chat:a", "say", hi).Int("offset"); n != 602 {
		t.Errorf("executions = %d, want 602, one for each call", n)
	}
}
