package relay

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
)

// roll sends the relay a page of a roll call.
func (batch *gate) roll(term uint64, after, upTo string, members map[string]uint64) {
	batch.relays.Handle(stream.Source{Topic: topic, Term: term}.RollCall(far, &stream.RollCall{After: after, UpTo: upTo, Conns: members}))
	synctest.Wait()
}

func (batch *gate) askedFor() []string {
	synctest.Wait()
	batch.mu.Lock()
	defer batch.mu.Unlock()
	out := slices.Sorted(slices.Values(batch.absent))
	batch.absent = nil
	return slices.Compact(out)
}

func TestRelay_RequestsMissingMembers(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 4)
		bob, zoe := &socket{t: t}, batch.attach("zoe", 9, 4)
		batch.mu.Lock()
		batch.sockets[2] = bob
		batch.mu.Unlock()

		batch.roll(1, "", "mia", map[string]uint64{"ann": 1, "bob": 2, "cyn": 3}) // cyn's socket is gone
		for attempt := range 3 {
			if got := batch.askedFor(); !slices.Equal(got, []string{"player/bob"}) {
				t.Fatalf("AskAttach members = %v, want [player/bob]", got)
			}
			time.Sleep(resend.Urgent.Delay(attempt))
		}

		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Term: 1, Topic: topic, Conn: 2, From: "bob", Offset: 4})
		batch.askedFor()
		time.Sleep(3 * timing.UrgentResend)
		if got := batch.askedFor(); len(got) > 0 {
			t.Fatalf("AskAttach members = %v, want none", got)
		}

		batch.roll(1, "", "mia", map[string]uint64{"bob": 2}) // ann has left, and the relay was not told; zoe is on another page
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Term: 1, Topic: topic, Offset: 5,
			Payload: wire.AppendPush(nil, topic, 5, "said", nil)})
		ann.want()
		bob.want(5)
		zoe.want(5)
		batch.roll(1, "mia", "", nil)
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Term: 1, Topic: topic, Offset: 6,
			Payload: wire.AppendPush(nil, topic, 6, "said", nil)})
		zoe.want()
		bob.want(6)
	})
}

// The store has lost the room with its members. A new room of that topic reaches Ann's offset.
func TestRelay_DropsTopicOfEarlierStart(t *testing.T) {
	source := stream.Source{Topic: topic, Term: 9, HistoryTerm: 8}
	for name, hear := range map[string]func(*Relays){
		"from a push":    func(*Relays) {},
		"from the table": func(rs *Relays) { rs.DropStaleTopics(func(string) uint64 { return source.HistoryTerm }) },
	} {
		relayed(t, func(t *testing.T, batch *gate) {
			ann := batch.attach("ann", 1, 4)
			hear(batch.relays)
			synctest.Wait()
			if isSentAway := ann.away != nil; isSentAway != (name == "from the table") {
				t.Errorf("%s: before the push, Ann is sent away = %v", name, isSentAway)
			}

			batch.relays.Handle(new(source.Push(5, wire.AppendPush(nil, topic, 5, "said", nil))))
			ann.want()
			if ann.away == nil {
				t.Errorf("%s: Ann's socket is open, want GOAWAY", name)
			}
		})
	}
}

func TestRelay_StopsRequestingNonMembers(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		batch.mu.Lock()
		batch.sockets[2] = &socket{t: t}
		batch.mu.Unlock()
		batch.roll(1, "", "", map[string]uint64{"bob": 2})
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Term: 1, Topic: topic, Conn: 2, From: "bob"})
		batch.askedFor()
		time.Sleep(3 * timing.UrgentResend)
		if got := batch.askedFor(); len(got) > 0 {
			t.Fatalf("AskAttach members = %v, want none", got)
		}
	})
}

// Messages from a room's former owner are ignored, in whatever order they arrive.
func TestRelay_FollowsNewestOwner(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 4)
		push := func(term, offset uint64) {
			batch.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Term: term, Topic: topic, Offset: offset,
				Payload: wire.AppendPush(nil, topic, offset, "said", nil)})
		}
		push(2, 5)
		push(1, 8)
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Detach, Term: 1, Topic: topic, Conn: 1, From: "ann"})
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Attach, Term: 1, Topic: topic, Conn: 3, From: "bob", Offset: 3})
		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Position, Term: 1, Topic: topic, Offset: 9})
		push(2, 6)
		ann.want(5, 6)
		if ann.away != nil || len(batch.questions()) > 0 {
			t.Error("a message from a former owner caused GOAWAY or Resend")
		}
	})
}

func TestRelay_RequestsAfterReconnect(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 4)
		batch.push(5)
		batch.relays.RequestResends(func(of string) bool { return of != topic })
		if got := batch.questions(); len(got) > 0 {
			t.Fatalf("Resend offsets after an unrelated reconnect = %v, want none", got)
		}
		batch.relays.RequestResends(func(of string) bool { return of == topic })
		if got := batch.questions(); !slices.Equal(got, []uint64{5}) {
			t.Fatalf("Resend offsets = %v, want [5]", got)
		}
		batch.tell(envelope.Skip, 5) // no push is missing
		ann.want(5)
		if ann.away != nil {
			t.Error("ann got GOAWAY without a gap")
		}
	})
}

// The roll call lists no members on this node. If its offset is behind the relay's, the stream has restarted, and the clients of the
// old stream get GOAWAY.
func TestRollCall_DisconnectsAfterStreamRestart(t *testing.T) {
	for offset, away := range map[uint64]bool{4: false, 1: true} {
		relayed(t, func(t *testing.T, batch *gate) {
			ann := batch.attach("ann", 1, 4)
			batch.relays.Handle(stream.Source{Topic: topic, Term: 1}.RollCall(far, &stream.RollCall{Offset: offset}))
			synctest.Wait()
			ann.mu.Lock()
			defer ann.mu.Unlock()
			if (ann.away != nil) != away {
				t.Errorf("roll call at offset %d: GOAWAY = %v, want one: %v", offset, ann.away, away)
			}
		})
	}
}

// One owner of the room believes that the gateway is gone. The next one has the member's socket still in its state.
func TestRollCall_RemovedMemberGetsNoDuplicates(t *testing.T) {
	relayed(t, func(_ *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 0)
		batch.push(1, 2)
		batch.roll(0, "", "", map[string]uint64{"bob": 2})
		ann.want(1, 2)
		batch.attach("ann", 1, 3, 1, 2, 3).want(3)
	})
}

func TestRelay_BatchesAttachesInJoinBurst(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		ann := batch.attach("ann", 1, 4)
		bob := &socket{t: t}
		batch.mu.Lock()
		batch.sockets[2] = bob
		batch.mu.Unlock()

		home := stream.Source{Topic: topic, Term: 1}
		batch.relays.Handle(home.AttachAll(far, map[string]uint64{"bob": 2, "cyn": 3}, 4))
		batch.relays.Handle(new(home.Push(5, wire.AppendPush(nil, topic, 5, "said", nil))))
		ann.want(5)
		bob.want() // the reply to join comes first

		if asked := batch.askedFor(); len(asked) > 0 {
			t.Fatalf("AskAttach members = %v, want none", asked)
		}

		batch.relays.ReleaseStream(2, topic, 4)
		bob.want(5)
	})
}
