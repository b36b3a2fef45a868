package player

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/timing"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

func fields(t *testing.T, r wire.Reply) part.Fields {
	t.Helper()
	if r.Status != protocol.CodeOK {
		t.Fatalf("reply to %d: status = %s, want ok", r.Ref, r.Status)
	}
	return part.Payload(r.Payload).Fields()
}

func wantN(t *testing.T, r wire.Reply, n int64) {
	t.Helper()
	f := fields(t, r)
	if got := f.Int("n"); got != n {
		t.Fatalf("reply to %d: n = %d, want %d", r.Ref, got, n)
	}
}

func wantCode(t *testing.T, r wire.Reply, code protocol.Code) {
	t.Helper()
	if r.Status != code {
		t.Fatalf("reply to %d: %s, want %s (%s)", r.Ref, r.Status, code, r.Payload)
	}
}

func TestCall_ProcessedOnce(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		first := r.send(1, frames{}.call(7, "solo:", "add", nil))
		wantN(t, first.reply(t, 7), 1)
		again := r.send(1, frames{}.call(7, "solo:", "add", nil).call(8, "solo:", "get", nil))
		if !bytes.Equal(first.raw[0], again.raw[0]) {
			t.Fatalf("the first reply and the reply to the retry differ:\n%q\n%q", first.raw[0], again.raw[0])
		}
		wantN(t, again.reply(t, 8), 1)
	})
}

func TestCast_GetsNoReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		h := r.send(1, frames{}.call(0, "solo:", "add", nil).call(0, "solo:", "nothing", nil).call(0, "no:", "add", nil).call(1, "solo:", "get",
			nil))
		if len(h.replies) != 1 {
			t.Fatalf("replies = %+v, want one", h.replies)
		}
		wantN(t, h.reply(t, 1), 1)
	})
}

func TestCall_UnknownTarget(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		for i, topic := range []string{"none:", "solo", "", "solo:other", "SOLO:", "solo:a:b"} {
			wantCode(t, r.call(1, uint64(i+1), topic, "add", nil), protocol.CodeNotFound)
		}
		wantCode(t, r.call(1, 10, "solo:", "unknown", nil), protocol.CodeNotFound)
	})
}

func TestReplyCache_SkipsRetryableCodes(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		wantCode(t, r.call(1, 1, "solo:", "busy", nil), protocol.CodeBusy)
		wantN(t, r.call(1, 1, "solo:", "add", nil), 1) // the first call changed nothing, so its ref may be used for another one
		wantCode(t, r.call(1, 2, "solo:", "busy", nil), protocol.CodeBusy)
		for ref := uint64(3); ref < 303; ref++ {
			r.call(1, ref, "solo:", "add", nil)
		}
		wantN(t, r.call(1, 2, "solo:", "add", nil), 302) // this ref never gets stale
	})
}

func TestStaleRefs(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		for ref := uint64(10); ref < 10+2*maxCachedReplies; ref += 2 {
			r.call(1, ref, "solo:", "add", nil)
		}

		wantN(t, r.call(1, 10, "solo:", "add", nil), 1) // the oldest cached reply
		wantN(t, r.call(1, 1000, "solo:", "add", nil), maxCachedReplies+1)
		wantCode(t, r.call(1, 10, "solo:", "add", nil), protocol.CodeStaleRef)
		wantCode(t, r.call(1, 9, "solo:", "add", nil), protocol.CodeStaleRef)  // below the evicted ref, never used
		wantN(t, r.call(1, 11, "solo:", "add", nil), maxCachedReplies+2)       // above the evicted ref, never used
		wantN(t, r.call(1, 12+2, "solo:", "add", nil), 3)                      // cached
		wantCode(t, r.call(1, 10, "solo:", "add", nil), protocol.CodeStaleRef) // it stays stale
		wantN(t, r.call(1, 1<<63, "solo:", "add", nil), maxCachedReplies+3)    // any positive integer
		wantN(t, r.call(1, 1000, "solo:", "add", nil), maxCachedReplies+1)     // the first reply
		wantCode(t, r.call(1, 1000, "solo:", "get", nil), protocol.CodeConflict)
		wantN(t, r.call(1, 1002, "solo:", "get", nil), maxCachedReplies+3) // refs need not increase

		if h := r.send(1, frames{}.call(9, "solo:", "add", nil)); len(h.replies) != 1 {
			t.Fatalf("%d replies to a stale ref, want 1", len(h.replies))
		}
	})
}

func TestCall_PendingIsNeverStale(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames{}.call(1, "solo:", "wait", nil))
		for ref := uint64(2); ref < 200; ref++ {
			r.call(1, ref, "solo:", "add", nil)
		}
		if h := r.send(1, frames{}.call(1, "solo:", "wait", nil)); len(h.replies) != 0 {
			t.Fatalf("replies to a pending call = %+v, want none", h.replies)
		}
		h := r.send(1, frames{}.call(200, "solo:", "release", nil))
		wantN(t, h.reply(t, 1), 199)
	})
}

// Calls that the gateway rate-limited were not executed, and may be retried at any time. Completed calls stay completed.
func TestCall_RateLimitedIsNeverStale(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		wantN(t, r.call(1, 1, "solo:", "add", nil), 1)
		var refused frames
		for ref := uint64(1); ref <= 3; ref++ {
			refused = wire.AppendReplyError(refused, ref, protocol.CodeRateLimited, "", -1)
		}
		r.send(1, refused)
		for ref := uint64(10); ref < 10+2*maxCachedReplies; ref++ {
			r.call(1, ref, "solo:", "add", nil)
		}
		wantN(t, r.call(1, 2, "solo:", "add", nil), 2*maxCachedReplies+2)
		wantCode(t, r.call(1, 1, "solo:", "add", nil), protocol.CodeStaleRef)
	})
}

func TestOpenCalls_AreBounded(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		var f frames
		for ref := uint64(1); ref <= MaxOpenCalls+1; ref++ {
			f = f.call(ref, "solo:", "wait", nil)
		}

		h := r.send(1, f)
		if len(h.replies) != 1 {
			t.Fatalf("replies = %d, want 1", len(h.replies))
		}

		wantCode(t, h.reply(t, MaxOpenCalls+1), protocol.CodeBusy)
		wantCode(t, r.call(1, 100, "solo:", "get", nil), protocol.CodeBusy)
		r.Post(envelope.Envelope{Kind: envelope.Cast, From: "rooms/x", Topic: "solo:", Event: "release"})
		h = r.conn(1)
		if len(h.replies) != MaxOpenCalls {
			t.Fatalf("deferred replies = %d, want MaxOpenCalls", len(h.replies))
		}
		wantN(t, r.call(1, 100, "solo:", "get", nil), MaxOpenCalls) // the ref is lower than others, and stays open
	})
}

func TestCall_ForwardedGetsRoomReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.Drain()
		r.Post(envelope.Envelope{Kind: envelope.Frames, Conn: 1, Node: far,
			Payload: frames{}.call(5, "rooms:a", "say", part.NewMap().Text("x", "y").Payload())})
		out := r.routed()
		if len(out) != 1 {
			t.Fatalf("routed messages = %+v, want one", out)
		}

		e := out[0]
		if e.Kind != envelope.Call || e.Key != "rooms/a" || e.From != ann || e.Ref != 5 || e.Session != w.Session || e.Conn != 1 ||
			e.Node != far ||
			e.Flags&envelope.FlagClient == 0 || e.Event != "say" {
			t.Fatalf("forwarded call = %+v, want ann's client call 5 to rooms/a", e)
		}

		answer := envelope.Envelope{Kind: envelope.Reply, Ref: 5, Flags: envelope.FlagClient, Session: w.Session, FromTopic: "rooms:a",
			Event: "ok", Payload: part.NewMap().Int("n", 9).Payload()}
		other := answer
		other.Session = "another"
		other.Attempt = e.Attempt + 1
		r.Post(other)

		if h := r.conn(1); len(h.replies) != 0 {
			t.Fatalf("replies = %+v after a reply for another session, want none", h.replies)
		}

		r.Post(answer)
		h := r.conn(1)
		wantN(t, h.reply(t, 5), 9)
		r.Post(answer) // the reply comes a second time

		if h := r.conn(1); len(h.replies) != 0 {
			t.Fatalf("replies = %+v after a duplicate reply, want none", h.replies)
		}
	})
}

// Calls to a room that cannot be reached wait, and are sent in order later. After 4 s they fail with unavailable.
func TestCall_RoomUnreachable(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.Drain()
		r.SetReachable("rooms/a", false)
		r.send(1, frames{}.call(1, "rooms:a", "say", []byte{1}).call(2, "rooms:a", "say", []byte{2}))
		time.Sleep(timing.CallWithoutOwner/2 - timing.UrgentResend/2)
		r.SetReachable("rooms/a", true)

		if h := r.send(1, frames{}.call(3, "rooms:a", "say", []byte{3}).call(4, "rooms:b", "say", nil)); len(h.replies) != 0 {
			t.Fatalf("replies = %+v while the calls are queued, want none", h.replies)
		}
		if out := r.routed(); len(out) != 1 || out[0].Ref != 4 {
			t.Fatalf("routed calls = %+v, want only ref 4; ref 3 must not overtake the queued calls", out)
		}

		time.Sleep(resend.Urgent.Delay(3))
		out := r.routed()
		if len(out) != 3 {
			t.Fatalf("routed calls = %+v, want three", out)
		}

		for i, e := range out {
			if e.Ref != uint64(i+1) || e.Key != "rooms/a" || !bytes.Equal(e.Payload, []byte{byte(i + 1)}) {
				t.Errorf("routed call %d = %+v, want that ref and payload, to rooms/a", i+1, e)
			}
		}

		r.SetReachable("rooms/c", false)
		r.send(1, frames{}.call(11, "rooms:c", "say", nil))
		time.Sleep(timing.CallWithoutOwner - 2*timing.UrgentResend)
		if h := r.conn(1); len(h.replies) != 0 {
			t.Fatalf("replies before the timeout = %+v, want none", h.replies)
		}

		time.Sleep(3 * timing.UrgentResend)
		h := r.conn(1)
		wantCode(t, h.reply(t, 11), protocol.CodeUnavailable)
		r.SetReachable("rooms/c", true)
		r.routed()
		r.send(1, frames{}.call(11, "rooms:c", "say", nil))

		if out := r.routed(); len(out) != 1 || out[0].Ref != 11 {
			t.Fatalf("routed calls after the retry = %+v, want ref 11", out)
		}
	})
}

func TestRoomCall_BoundsForwardedBytes(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		large := wire.AppendBin(nil, make([]byte, maxForwardedBytes.Value()/5))
		var f frames
		for ref := uint64(1); ref <= 5; ref++ {
			f = f.call(ref, "rooms:a", "say", large)
		}
		h := r.send(1, f)
		if len(h.replies) != 1 {
			t.Fatalf("replies = %d, want 1", len(h.replies))
		}
		wantCode(t, h.reply(t, 5), protocol.CodeBusy)
	})
}

func TestHandler_Panic(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.call(1, 1, "probe:a", "add", nil)
		wantCode(t, r.call(1, 2, "probe:a", "boom", nil), protocol.CodeInternal)
		h := r.send(1, frames{}.call(3, "probe:a", "get", nil))
		wantN(t, h.reply(t, 3), 1)

		if len(h.pushes) != 0 {
			t.Fatalf("pushes of a handler that panicked = %+v, want none", h.pushes)
		}
		if sum := r.tallies.Sum(time.Now(), "probe:a", "r"); sum.Slots[1] != 0 {
			t.Fatalf("tally after the failed handler = %+v, want 0 in slot 1", sum)
		}
		if len(r.DeadLetters) != 1 || r.DeadLetters[0].Key != ann || r.DeadLetters[0].What != "probe:a boom" || r.DeadLetters[0].Cause != "boom" {
			t.Fatalf("dead letters = %+v, want one for ann's probe:a boom", r.DeadLetters)
		}

		wantN(t, r.call(1, 2, "probe:a", "add", nil), 2) // internal keeps the ref open
		for ref := uint64(10); ref < 14; ref++ {
			wantCode(t, r.call(1, ref, "probe:a", "boom", nil), protocol.CodeInternal)
		}

		q := r.call(1, 20, "probe:a", "get", nil)
		wantCode(t, q, protocol.CodeUnavailable)
		if f, ok := wire.ParseFailure(q.Payload); !ok || f.RetryMS <= 0 || f.RetryMS > 1000 {
			t.Fatalf("failure in quarantine = %+v, want RetryMS from 1 to 1000", f)
		}

		next := r.successor(r.wholeState()) // a replacement does not end the quarantine
		defer next.Close()

		next.hello(2, "")
		wantCode(t, next.call(2, 1, "probe:a", "get", nil), protocol.CodeUnavailable)
		if !slices.Equal(next.Quarantined, []string{ann}) {
			t.Fatalf("Quarantined = %q, want ann", next.Quarantined)
		}

		time.Sleep(time.Second)
		wantN(t, next.call(2, 1, "probe:a", "get", nil), 2)
		for ref := uint64(10); ref < 15; ref++ {
			wantCode(t, next.call(2, ref, "probe:a", "boom", nil), protocol.CodeInternal)
		}
		if f, ok := wire.ParseFailure(next.call(2, 20, "probe:a", "get", nil).Payload); !ok || f.RetryMS <= 1000 {
			t.Fatalf("failure in the second quarantine = %+v, want RetryMS above 1000", f)
		}
	})
}

// The changes of a handler that calls runtime.Goexit are rolled back.
func TestHandler_Goexit(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.call(1, 1, "probe:a", "add", nil)
		r.send(1, frames{}.call(2, "probe:a", "exit", nil)) // the worker rejects it
		wantN(t, r.call(1, 3, "probe:a", "get", nil), 1)
		if sum := r.tallies.Sum(time.Now(), "probe:a", "r"); sum.Slots[1] != 0 {
			t.Fatalf("tally after the failed handler = %+v, want 0 in slot 1", sum)
		}
	})
}

func TestCall_OversizedReplyRollsBack(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		wantCode(t, r.call(1, 1, "solo:", "long", nil), protocol.CodeInvalid)
		wantCode(t, r.call(1, 1, "solo:", "long", nil), protocol.CodeInvalid)
		wantN(t, r.call(1, 2, "solo:", "get", nil), 0)
	})
}

func TestParts_AreBounded(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		topic := func(i int) string { return "probe:" + string(rune('a'+i%26)) + string(rune('a'+i/26)) }
		for i := range maxParts + 50 {
			r.call(1, uint64(i+1), topic(i), "get", nil)
		}
		r.entity(func(_ *shard.Worker, p *Entity) {
			if len(p.parts) != maxParts {
				t.Errorf("%d parts in memory, want maxParts", len(p.parts))
			}
		})
		for i := range maxParts {
			wantN(t, r.call(1, uint64(1000+i), topic(i), "add", nil), 1)
		}
		var reported entity.SymptomKind
		r.deps.OnSymptom = func(s entity.Symptom) { reported = s.Kind }
		wantCode(t, r.call(1, 5000, topic(maxParts), "add", nil), protocol.CodeBusy)
		if reported != entity.Lockouts {
			t.Errorf("symptom = %q, want %q", reported, entity.Lockouts)
		}
		wantN(t, r.call(1, 5001, topic(3), "add", nil), 2)
	})
}

func TestPlayer_RejectedGetsNoNewParts(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const limit = 100 << 20
		memory := budget.New(limit)
		r.deps.Memory = memory
		r.hello(1, "")
		wantN(t, r.call(1, 1, "probe:old", "add", nil), 1)

		memory.SetUsed(limit)
		wantCode(t, r.call(1, 2, "probe:new", "get", nil), protocol.CodeBusy)
		wantN(t, r.call(1, 3, "probe:old", "get", nil), 1)
		wantN(t, r.call(1, 4, "solo:", "get", nil), 0)
		r.entity(func(_ *shard.Worker, p *Entity) {
			if p.findPart("probe:new") != nil {
				t.Error("a rejected call created a part")
			}
		})

		memory.SetUsed(0)
		wantN(t, r.call(1, 2, "probe:new", "get", nil), 0)
	})
}

func TestDialects(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		tagged := part.Payload(wire.AppendTaggedJSON(nil, []byte(`{"a":1}`)))
		r.Post(envelope.Envelope{Kind: envelope.Hello, Conn: 1, Node: far, Flags: envelope.FlagText})
		h := r.conn(1)
		got := r.call(1, 1, "solo:", "count", tagged)
		if !bytes.Equal(got.Payload, tagged) {
			t.Fatalf("reply in the same dialect = %q, want the payload unchanged", got.Payload)
		}

		wantN(t, r.call(1, 2, "solo:", "add", tagged), 2)
		r.call(1, 3, "solo:", "push", tagged)
		copied := r.Copy()
		r.hello(2, h.welcome.Session) // the client continues in binary

		got = r.call(2, 1, "solo:", "count", part.NewMap().Int("a", 1).Payload()) // the same, in the other dialect
		if f := fields(t, got); f.Int("a") != 1 {
			t.Fatalf("cached reply after the dialect changed = %q, want a=1", got.Payload)
		}
		if _, isTagged := wire.TaggedJSON(got.Payload); isTagged {
			t.Fatal("a binary client got tagged JSON")
		}
		if copied == nil {
			t.Fatal("the copy has no state")
		}
	})
}

// Read-only calls are executed again when they are retried, and their refs may be reused. So a client cannot fill memory with their
// replies. Calls that changed something are still executed once.
func TestReplyCache_SkipsReads(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		long := wire.AppendStr(nil, strings.Repeat("x", 60_000))
		for ref := uint64(1); ref <= 2*maxCachedReplies; ref++ {
			r.call(1, ref, "solo:", "same", long)
		}

		r.entity(func(_ *shard.Worker, p *Entity) {
			if n := cap(p.session.replies.ring); n > 0 {
				t.Errorf("reply cache = %d bytes, want 0", n)
			}
		})

		const last = 2 * maxCachedReplies
		if got := r.call(1, last, "solo:", "same", long); !bytes.Equal(got.Payload, long) {
			t.Error("the retry of a read-only call got a different reply")
		}

		wantN(t, r.call(1, last, "solo:", "add", nil), 1)
		wantN(t, r.call(1, last, "solo:", "add", nil), 1)
		next := r.successor(r.Copy())
		defer next.Close()

		wantN(t, next.call(1, last, "solo:", "add", nil), 1)
		wantN(t, next.call(1, last-1, "solo:", "get", nil), 1) // no stale ref
	})
}

func TestStatus_ListsRecentCommands(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		for ref := range uint64(5) {
			r.call(1, ref+1, "solo:", "add", nil)
		}
		r.call(1, 6, "solo:", "busy", nil)
		r.entity(func(_ *shard.Worker, p *Entity) {
			if got := p.Status().Commands; len(got) != commandHistoryLen || got[0] != "#2 solo: add" || got[3] != "#5 solo: add" {
				t.Errorf("Commands = %q, want #2 to #5", got)
			}
		})
	})
}

// After a network partition, a room asks players whether they are members. A member's client resumes. Any other player replies with
// Leave.
func TestMembership_Query(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		id := r.hello(1, "").Session
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: 90, Session: id, FromTopic: "rooms:a", Event: "ok", Flags: envelope.FlagJoined})
		ask := func(topic string) {
			r.Post(*envelope.Pack(ann, &membership.AskMember{Topic: topic}))
		}
		ask("rooms:b")

		if got := r.routed(); len(got) != 1 || got[0].Key != "rooms/b" ||
			envelopetest.As[membership.Leave](&got[0].Envelope) != (membership.Leave{}) {
			t.Errorf("routed messages = %+v, want Leave to rooms/b", got)
		}

		ask("rooms:a")
		if h := r.conn(1); h.goaway == nil || h.goaway.Code != protocol.CodeMoved || h.goaway.RetryMS != reconnectDelay.Milliseconds() {
			t.Errorf("client output = %+v, want GOAWAY moved with reconnectDelay", h)
		}

		ask("rooms:a")
		if got := r.routed(); len(got) > 0 {
			t.Errorf("routed messages = %+v while the session can resume, want none", got)
		}
		if h := r.conn(1); h.goaway == nil {
			t.Error("GOAWAY was not repeated, although the first may be lost")
		}

		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		ask("rooms:a")
		if got := r.Drain(); len(got) > 0 {
			t.Errorf("messages after the socket closed = %+v, want none", got)
		}
		r.resume(2, id, map[string]bool{"rooms:a": false})
	})
}

func TestCall_RejectsReservedRefs(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.helloWith(1, "", wire.Hello{})
		for _, ref := range []uint64{stateRefBase + 1, castRefBase + 1} {
			wantCode(t, r.call(1, ref, "solo:", "add", nil), protocol.CodeInvalid)
		}
		wantN(t, r.call(1, 1, "solo:", "add", nil), 1)
	})
}

// Otherwise a failover would cancel the ticket of a whole party.
func TestAskMember_KeepsJoinThatWillBeRetried(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		r.Post(*envelope.Pack(ann, &membership.AskMember{Topic: "rooms:a", Session: session, JoinRef: 1}))
		if got := r.routed(); len(got) != 0 {
			t.Errorf("routed messages = %+v, want no Leave", got)
		}
	})
}
