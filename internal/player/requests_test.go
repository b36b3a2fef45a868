package player

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// repeatDelay is the delay before the first retry of a request without a reply.
const repeatDelay = 3 * time.Second

var okAnswer = part.Reply{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap}

// notedReply returns a room's reply to a call whose outcome it has cached.
func notedReply(call sent) envelope.Envelope {
	e := call.Reply(okAnswer)
	e.Flags |= envelope.FlagNoted
	return e
}

// acknowledged asks ann as a room does, and returns the refs that she acknowledges at once.
func (r *rig) acknowledged(ask outcome.AskAck) (refs []uint64) {
	ask.Receiver = "rooms/a"
	r.Post(*envelope.Pack(ann, &ask))
	return r.acks()
}

func (r *rig) acks() (refs []uint64) {
	for _, s := range r.routed() {
		if s.Kind == envelope.Ack {
			refs = append(refs, envelopetest.As[outcome.Ack](&s.Envelope).Refs...)
		}
	}
	return refs
}

// The next owner retries a part's call with the same ref, and the part gets the reply.
func TestPartCall_SurvivesCrash(t *testing.T) {
	for story, give := range map[string]func(*rig) state.Sections{"a replacement": (*rig).wholeState, "a crash": (*rig).Copy} {
		run(t, func(t *testing.T, r *rig) {
			r.hello(1, "")
			r.send(1, frames{}.call(1, "probe:a", "ask", nil))
			asked := r.routed()
			next := r.successor(give(r))
			defer next.Close()

			time.Sleep(10 * time.Millisecond)
			again := next.routed()
			if len(again) != 1 || again[0].Ref != asked[0].Ref {
				t.Fatalf("%s: calls = %+v, then %+v, want one retry with the same ref", story, asked, again)
			}

			next.Post(again[0].Reply(okAnswer))
			next.entity(func(_ *shard.Worker, p *Entity) {
				if pushes := p.ownStream.Frames(); len(pushes) != 1 || !bytes.HasSuffix(pushes[0], []byte("ok")) {
					t.Errorf("%s: the part's pushes = %q, want one with status ok", story, pushes)
				}
			})
		})
	}
}

func TestRoomCall_NeverTimesOut(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		call := frames{}.call(1, "rooms:a", "say", nil)
		r.send(1, call)
		first := r.routed()[0]
		time.Sleep(repeatDelay)
		if got := r.refs("rooms:a"); !slices.Equal(got, []uint64{1}) {
			t.Fatalf("refs retried to the room = %v, want [1]", got)
		}

		r.SetReachable("rooms/a", false)
		time.Sleep(10 * time.Minute)
		if h := r.send(1, call); len(h.replies) > 0 {
			t.Fatalf("replies while the room is unreachable = %+v, want none", h.replies)
		}

		r.Post(notedReply(first))
		wantCode(t, r.conn(1).reply(t, 1), protocol.CodeOK)
	})
}

// The network heals while a stand-in's rejection waits in the mailbox. The gateway may no longer hide it.
func TestRoomCall_IgnoresRejectionOfFormerStandIn(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		owner := envelope.NodeID{Name: "owner"}
		agreed := shard.TableOf(r.Table().Term, r.Self(), owner)
		room := &agreed.Assignments[shard.PartitionOf("rooms/a")]
		room.Replicas = []shard.Replica{{Member: 2, Role: shard.Owner}, {Member: 1, Role: shard.Copy}}
		agreed.Seal()

		r.SetTable(agreed.CutOff([]envelope.NodeID{r.Self()}))
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		rejection := r.routed()[0].Reply(part.Failed(protocol.CodeInvalid, -1, "no"))
		rejection.Flags |= envelope.FlagNoted
		r.SetTable(agreed)
		r.Post(rejection)
		if h := r.conn(1); len(h.replies) > 0 {
			t.Fatalf("replies = %+v, want none before the owner has answered", h.replies)
		}

		time.Sleep(repeatDelay)
		r.Post(notedReply(r.routed()[0]))
		wantCode(t, r.conn(1).reply(t, 1), protocol.CodeOK)
	})
}

func TestDeferredCall_EndsWithFinalReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		call := frames{}.call(1, "solo:", "defer", nil)
		r.send(1, call)
		time.Sleep(part.DeferTimeout - time.Millisecond)
		if h := r.send(1, call); len(h.replies) != 0 {
			t.Fatalf("replies before DeferTimeout = %+v, want none", h.replies)
		}

		time.Sleep(2 * time.Millisecond)
		wantCode(t, r.conn(1).reply(t, 1), protocol.CodeAborted)
		wantCode(t, r.send(1, call).reply(t, 1), protocol.CodeAborted)
		wantN(t, r.call(1, 2, "solo:", "get", nil), 1)
		if h := r.send(1, frames{}.call(3, "solo:", "release", nil)); len(h.replies) != 1 {
			t.Fatalf("replies = %+v, want only the reply to release", h.replies)
		}
	})
}

func TestOutcome_AcknowledgedOnceReplicated(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		r.send(1, frames{}.call(1, "rooms:a", "say", nil).call(2, "rooms:a", "say", nil))
		calls := r.routed()
		ask := outcome.AskAck{Session: session, Refs: []uint64{1, 2}}
		r.hush()
		r.Post(notedReply(calls[0]))
		if got := r.acknowledged(ask); len(got) > 0 {
			t.Fatalf("acknowledged refs before replication = %v, want none", got)
		}

		r.speak()
		if got := r.acks(); !slices.Equal(got, []uint64{1}) {
			t.Fatalf("acknowledged refs = %v, want [1]", got)
		}

		next := r.successor(r.Copy())
		defer next.Close()
		if got := next.acknowledged(ask); !slices.Equal(got, []uint64{1}) {
			t.Fatalf("refs acknowledged by the next owner = %v, want [1]; the client may still retry call 2", got)
		}

		next.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		if got := next.acknowledged(ask); !slices.Equal(got, []uint64{1, 2}) {
			t.Fatalf("acknowledged refs after the session ended = %v, want [1 2]", got)
		}
	})
}

func TestLeave_RetriedUntilDelivered(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.entity(func(_ *shard.Worker, p *Entity) { p.session.topics = []string{"rooms:a"} })
		r.SetReachable("rooms/a", false)
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		time.Sleep(10 * time.Minute)
		r.SetReachable("rooms/a", true)
		time.Sleep(time.Second)
		if got := r.routed(); len(got) != 1 || got[0].Kind != envelope.Leave {
			t.Errorf("messages to the room = %+v, want one Leave", got)
		}
	})
}

func TestEntityCall_IsDeduplicated(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		add := envelope.Envelope{Kind: envelope.Call, From: "rooms/a", Ref: 9, Topic: "solo:", Event: "add"}
		r.Post(add)
		next := r.successor(r.Copy())
		defer next.Close()
		next.Post(add)
		wantN(t, next.call(1, 1, "solo:", "get", nil), 1)
	})
}

// A worker's batch takes too long. Ordinary calls are rejected from then on, and those of a player in play go on, but not without
// limit.
func TestOverload_ServesOnlyUrgentCalls(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.call(1, 1, "solo:", "play", nil)
		var f frames
		for ref := range uint64(16) {
			f = f.call(100+ref, "probe:a", "sleep", nil)
		}
		for ref := range uint64(2 * shard.HandBurst) {
			f = f.call(200+ref, "solo:", "add", nil)
		}

		r.send(1, f)
		time.Sleep(16 * shard.BatchBudget)
		h := r.conn(1)
		for ref, want := range map[uint64]protocol.Code{100: protocol.CodeOK, 115: protocol.CodeBusy, 199 + shard.HandBurst: protocol.CodeOK,
			200 + shard.HandBurst: protocol.CodeBusy} {
			wantCode(t, h.reply(t, ref), want)
		}
		wantCode(t, r.call(1, 115, "probe:a", "get", nil), protocol.CodeOK)
	})
}
