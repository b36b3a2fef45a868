package player

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/entity/deliver"
	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/protocol"
)

func (h heard) refs() (refs []uint64) {
	for _, r := range h.replies {
		refs = append(refs, r.Ref)
	}
	return refs
}

func TestBarrier_BlocksOnlyPartWithDurableChange(t *testing.T) {
	runStored(t, nil, func(t *testing.T, r *rig, db store.Database) {
		r.hello(1, "")
		db.(*storetest.Memory).SetDown(true)
		h := r.send(1, frames{}.call(1, "solo:", "save", nil).call(2, "probe:a", "add", nil).call(3, "solo:", "get", nil).
			call(4, "rooms:a", "say", nil))
		if got := h.refs(); !slices.Equal(got, []uint64{2}) {
			t.Fatalf("replied refs = %v, want [2]", got)
		}
		if got := r.refs("rooms:a"); !slices.Equal(got, []uint64{4}) {
			t.Fatalf("refs sent to the room = %v, want [4]", got)
		}

		time.Sleep(time.Minute)
		wantN(t, r.call(1, 5, "probe:a", "add", nil), 2)
		wantCode(t, r.call(1, 6, "solo:", "get", nil), protocol.CodeUnavailable)
		wantCode(t, r.call(1, 1, "solo:", "save", nil), protocol.CodeUnavailable)
		r.Drain()
		r.Post(envelope.Envelope{Kind: envelope.Call, From: "rooms/b", Ref: 9, Topic: "solo:", Event: "get"})
		if slices.ContainsFunc(r.routed(), func(s sent) bool { return s.Kind == envelope.Reply }) {
			t.Error("another entity got a reply before the change was persisted")
		}

		db.(*storetest.Memory).SetDown(false)
		time.Sleep(time.Minute)
		if got := r.conn(1).refs(); !slices.Equal(got, []uint64{1, 3}) {
			t.Errorf("replied refs after the store recovered = %v, want [1 3]", got)
		}
	})
}

// The gateway asks for missing pushes. That must not show one that follows from a durable change.
func TestBarrier_HoldsPushAfterDurableChange(t *testing.T) {
	runStored(t, nil, func(t *testing.T, r *rig, db store.Database) {
		r.hello(1, "")
		db.(*storetest.Memory).SetDown(true)
		r.send(1, frames{}.call(1, "solo:", "save", nil).call(2, "solo:", "push", nil))
		r.Post(envelope.Envelope{Kind: envelope.Seen, Conn: 1, Node: far})
		if h := r.send(1, frames{}.call(3, "probe:a", "push", nil)); len(h.pushes) > 0 {
			t.Errorf("pushes while the store is down = %+v, want none", h.pushes)
		}
	})
}

func TestDurableOutcome_AcknowledgedOncePersisted(t *testing.T) {
	runStored(t, nil, func(t *testing.T, r *rig, db store.Database) {
		session := r.hello(1, "").Session
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		db.(*storetest.Memory).SetDown(true)
		r.Post(notedReply(r.routed()[0]))
		wantCode(t, r.conn(1).reply(t, 1), protocol.CodeOK)
		if got := r.acknowledged(outcome.AskAck{Session: session, Refs: []uint64{1}, IsDurable: true}); len(got) > 0 {
			t.Fatalf("acknowledged refs while the store is down = %v, want none", got)
		}

		db.(*storetest.Memory).SetDown(false)
		time.Sleep(time.Minute)
		if got := r.acks(); !slices.Equal(got, []uint64{1}) {
			t.Errorf("acknowledged refs after the store recovered = %v, want [1]", got)
		}
	})
}

// The sender's store was down, so a power cut could undo the cause of the message.
func TestUnsavedMessage_CausesNoDurableChange(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		send := func(sender, event string, flags envelope.Flags) {
			var endpoint deliver.Endpoint
			effect := part.Effect{Address: part.Address{Player: "ann", Topic: "solo:"}, Event: event, Payload: part.EmptyMap}
			endpoint.Add(new(state.Change), time.Now(), "rooms:a", &effect, deliver.Terms{})
			endpoint.Flush(new(state.Change), time.Now(), sender, outbox(func(e *envelope.Envelope) {
				e.Flags = flags
				r.Post(*e)
			}))
		}

		send("rooms/a", "save", envelope.FlagUnsaved)
		wantN(t, r.call(1, 1, "solo:", "get", nil), 0)
		send("rooms/b", "add", envelope.FlagUnsaved)
		send("rooms/a", "save", 0)
		wantN(t, r.call(1, 2, "solo:", "get", nil), 2)
	})
}

func (outbox) Sender() resend.Sender { return resend.Sender{} }
