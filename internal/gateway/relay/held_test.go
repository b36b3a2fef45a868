package relay

import (
	"testing"
	"testing/synctest"

	"gamed/internal/envelope"
	"gamed/internal/wire"
)

// hold attaches Ann's socket with a stream that waits for the topic's state.
func (batch *gate) hold(ann *socket, offset uint64, replay []byte) {
	batch.mu.Lock()
	batch.sockets[1] = ann
	batch.mu.Unlock()
	batch.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Flags: envelope.FlagHold | envelope.FlagMissed, Topic: topic, Conn: 1,
		From: "ann", Offset: offset,
		Payload: replay})
}

// state sends Ann's socket the topic's state at an offset.
func (batch *gate) state(offset uint64, isFirst bool) {
	e := envelope.NewOut(1, envelope.FlagState, wire.AppendPush(nil, topic, offset, "state", nil))
	e.OpenTopic(topic, offset)
	batch.relays.InsertState(&e, isFirst, func() {})
}

// The socket is attached a second time while the relay is still writing the first stream.
func TestState_FollowsQueuedPushes(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 1)
		ann.pause = make(chan struct{})
		batch.push(2)
		synctest.Wait()
		batch.push(3, 4)
		batch.hold(ann, 4, nil)
		batch.push(5, 6)
		batch.state(5, true)
		close(ann.pause)
		ann.want(2, 3, 4, 5, 6)
	})
}

// When a crowd resumes, states and pushes alternate.
func TestState_CostsOthersNoWrite(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		bob := batch.attach("bob", 2, 1)
		ann := &socket{t: t}
		batch.hold(ann, 1, nil)
		synctest.Wait()
		bob.pause = make(chan struct{})
		batch.push(2)
		synctest.Wait()
		batch.push(3, 4)
		batch.state(3, true)
		batch.push(5)
		close(bob.pause)
		ann.want(3, 4, 5)
		if got, writes := bob.take(); writes != 2 {
			t.Errorf("Bob got %v in %d writes, want 2 writes", got, writes)
		}
	})
}

// An announcement has no offset. If it follows the last push that the state contains, it may be missing from the state.
func TestHeldStream_DeliversAnnouncements(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := &socket{t: t}
		batch.hold(ann, 4, nil)
		for _, offset := range []uint64{0, 5, 0, 6} {
			batch.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Topic: topic, Offset: offset,
				Payload: wire.AppendPush(nil, topic, offset, "joined", nil)})
		}
		ann.want()
		batch.relays.ReleaseStream(1, topic, 5)
		ann.want(0, 6)
	})
}

// A roll call removes a member whose replay is still held back. The next Attach replays the same pushes.
func TestReplay_HeldDoesNotCountAsSent(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann, replay := &socket{t: t}, wire.AppendPush(nil, topic, 5, "said", nil)
		batch.hold(ann, 5, replay)
		batch.roll(0, "", "", map[string]uint64{"bob": 2})
		batch.hold(ann, 5, replay)
		batch.relays.ReleaseStream(1, topic, 4)
		batch.push(6)
		ann.want(5, 6)
	})
}

// The room has forgotten a socket that got the stream, and the repeated resume comes too late for the history.
func TestResume_RepeatHoldsOnlyForFirstState(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := &socket{t: t}
		batch.mu.Lock()
		batch.sockets[1] = ann
		batch.mu.Unlock()
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Topic: topic, Conn: 1, From: "ann", Offset: 4})
		batch.hold(ann, 5, nil)
		batch.push(5)
		batch.relays.ReleaseStream(1, topic, 5)
		batch.hold(ann, 5, nil)
		batch.push(6)
		ann.want(6)
	})
}

func TestState_BehindStreamForcesResume(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := &socket{t: t}
		batch.mu.Lock()
		batch.sockets[1] = ann
		batch.mu.Unlock()
		batch.relays.ReleaseStream(1, topic, 3)
		batch.hold(ann, 5, nil)
		ann.want()
		if ann.away == nil {
			t.Error("no GOAWAY for a client that missed pushes 4 and 5")
		}
	})
}

// A move of the room has lost the Attach that would have held the stream back.
func TestState_WithoutHoldForcesResume(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := &socket{t: t}
		batch.hold(ann, 4, nil)
		batch.state(4, true)
		batch.push(5)
		batch.state(4, false)
		ann.want(4, 5)
		if ann.away != nil {
			t.Fatal("GOAWAY for a state whose stream was held back, or for its duplicate")
		}

		batch.state(4, true)
		ann.want(4) // without it, the client would resume after 5, and never get the state
		if ann.away == nil {
			t.Error("no GOAWAY for a state that may be older than push 5")
		}
	})
}

// A room repeats an Attach that it could not send, and may do so twice.
func TestHeldStream_SurvivesRepeatedAttach(t *testing.T) {
	for name, hold := range map[string]envelope.Flags{"with hold": envelope.FlagHold, "without hold": 0} {
		t.Run(name, func(t *testing.T) {
			relayed(t, func(t *testing.T, batch *gate) {
				ann := &socket{t: t}
				batch.hold(ann, 4, nil)
				batch.push(5, 6)
				ann.want()

				batch.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Flags: hold, Topic: topic, Conn: 1, From: "ann", Offset: 6})
				batch.relays.ReleaseStream(1, topic, 4)
				ann.want(5, 6)
			})
		})
	}
}
