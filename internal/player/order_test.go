package player

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"gamed/games/bank"
	"gamed/internal/base/timing"
	"gamed/internal/cli/catalog"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/testkit/entitytest"
	"gamed/internal/wire"
	"gamed/protocol"
)

// refs returns the refs of the calls and casts that were sent to a room since the last drain.
func (r *rig) refs(topic string) (refs []uint64) {
	for _, s := range r.routed() {
		if s.Key == envelope.RoomKey(topic) && (s.Kind.IsCall() || s.Kind == envelope.Cast) {
			refs = append(refs, s.Ref)
		}
	}
	return refs
}

// TestCast_StaysOrdered: while calls wait for the room, a cast does not reach it before them.
func TestCast_StaysOrdered(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.Drain()
		r.SetReachable("rooms/a", false)
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		r.SetReachable("rooms/a", true)
		r.send(1, frames{}.call(0, "rooms:a", "say", nil))
		time.Sleep(2 * timing.UrgentResend)
		r.send(1, frames{}.call(0, "rooms:a", "say", nil))
		if got := r.refs("rooms:a"); !slices.Equal(got, []uint64{1, 0}) {
			t.Errorf("refs sent to the room = %v, want [1 0]", got)
		}
	})
}

// The room's owner has died. The new table is installed, but the player's entity has not been notified yet.
func TestRoomCall_OrderedAcrossTableChange(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		part := shard.PartitionOf("rooms/a")
		install := func(owner envelope.NodeID, term uint64) {
			table := entitytest.NewTable(1, here, copyNode)
			table.Term = term
			if owner != copyNode {
				table.Nodes = append(table.Nodes, owner)
			}
			table.OwnerTerm = term
			table.Owner[part] = uint16(slices.Index(table.Nodes, owner))
			table.PartitionTerm[part] = term
			r.SetTable(table)
		}

		install(envelope.NodeID{Name: "home", Boot: 4}, 1)
		r.hello(1, "")
		r.Drain()
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		r.refs("rooms:a")
		install(copyNode, 2)
		r.send(1, frames{}.call(2, "rooms:a", "say", nil))
		time.Sleep(2 * timing.UrgentResend)
		r.entity(func(w *shard.Worker, p *Entity) { p.OnTableChanged(w, r.Table().Has) })

		if got := r.refs("rooms:a"); !slices.Equal(got, []uint64{1, 2}) {
			t.Errorf("refs sent to the next owner = %v, want [1 2]", got)
		}
	})
}

// The player's node was in the minority of a network partition. It has missed the table in which the player had no owner, and keeps the
// entity in a new term. The room drops the call that was sent in the old term.
func TestRoomCall_OrderedAcrossOwnNewTerm(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.Drain()
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		r.refs("rooms:a")

		table := *r.Table()
		table.Term += 2
		table.PartitionTerm[shard.PartitionOf(ann)] = table.Term
		r.SetTable(&table)
		r.entity(func(w *shard.Worker, p *Entity) { p.OnTableChanged(w, func(envelope.NodeID) bool { return true }) })
		r.send(1, frames{}.call(2, "rooms:a", "say", nil))

		if got := r.refs("rooms:a"); !slices.Equal(got, []uint64{1, 2}) {
			t.Errorf("refs sent in the new term = %v, want [1 2]", got)
		}
	})
}

// A link breaks with a call in flight. It reconnects before the player's entity is notified.
func TestRoomCall_OrderedAcrossReconnect(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.Drain()
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		r.refs("rooms:a")
		r.BreakLinks()
		r.send(1, frames{}.call(2, "rooms:a", "say", nil))
		time.Sleep(2 * timing.UrgentResend)
		if got := r.refs("rooms:a"); !slices.Equal(got, []uint64{1, 2}) {
			t.Errorf("refs sent to the room = %v, want [1 2]", got)
		}
	})
}

// TestBye_WaitsForReplies: a client sends hello, calls and bye together. It gets its replies, even if its last socket still looks open.
func TestBye_WaitsForReplies(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.Post(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far})
		r.send(2, frames{}.call(1, "solo:", "add", nil))
		r.Drain()
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 2, Node: far, Flags: envelope.FlagBye})

		var answered, closed bool
		for _, s := range r.Drain() {
			if s.Conn == 2 && s.Flags&envelope.FlagClose != 0 {
				closed = true
			} else if s.Conn == 2 && len(s.Payload) > wire.LengthSize {
				reply, _ := wire.ParseReply(s.Payload[wire.LengthSize:])
				answered = answered || reply.Ref == 1 && !closed
			}
		}

		if !answered || !closed {
			t.Errorf("replied before the close = %v, closed = %v, want both true", answered, closed)
		}
	})
}

// The player moves to another node with calls that have not started. The client is told to retry them.
func TestMove_DoesNotDelayOtherCalls(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		r.SetReachable("rooms/a", false)
		r.send(1, frames{}.call(1, "rooms:a", "say", nil)) // waits for the room
		r.Post(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: here, Session: session})

		// waits for the gateway's confirmation
		r.Post(envelope.Envelope{Kind: envelope.Frames, Conn: 2, Node: here, Payload: frames{}.call(2, "solo:", "add", nil)})
		next := r.successor(r.wholeState())
		defer next.Close()

		for conn := range uint64(2) {
			h := r.conn(conn + 1)
			if a := h.reply(t, conn+1); a.Status.Class() != protocol.ClassRetry {
				t.Errorf("reply to call %d = %+v, want a retryable status", conn+1, a)
			}
		}

		next.Drain()
		next.send(1, frames{}.call(1, "rooms:a", "say", nil))
		if got := next.refs("rooms:a"); !slices.Equal(got, []uint64{1}) {
			t.Errorf("refs sent to the room after the retry = %v, want [1]", got)
		}
	})
}

// TestNewOwner_SocketAgeIsUnknown: a new owner has to treat every socket as new, because the old owner may have seen it come a moment
// ago.
func TestNewOwner_SocketAgeIsUnknown(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		next := r.successor(r.Copy())
		defer next.Close()
		next.Post(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Role: part.AnyRole})
		out := next.Drain()
		if !slices.ContainsFunc(out, func(s sent) bool { return s.Conn == 2 && s.Kind == envelope.AskOpen && s.TTL == socketCheckDelay }) {
			t.Errorf("messages = %+v, want AskOpen for connection 2 with socketCheckDelay", out)
		}
	})
}

// A rejected withdrawal must not succeed on any retry, because the rejection may still reach the client. Here the gateway retries it,
// then times it out and forwards the client's retry. A different call may reuse the ref.
func TestRejection_IsFinal(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		g := bank.Game()
		r.hello(1, "")
		r.entity(func(_ *shard.Worker, p *Entity) { p.deps.Games[g.Name] = &catalog.Of(g)[0] })
		amount := part.NewMap().Int("amount", 100).Payload()

		calls := frames{}.call(1, "bank:", "withdraw", amount).call(2, "bank:", "deposit", amount)
		givenUp := wire.AppendReplyError(nil, 1, protocol.CodeUnavailable, "", 500)
		for i, e := range []envelope.Envelope{{Payload: calls}, {Payload: calls}, {Payload: append(givenUp, calls...)}, {Payload: calls}} {
			e.Kind = envelope.Frames
			e.Conn = 1
			e.Node = far
			r.Post(e)
			if h := r.conn(1); h.reply(t, 1).Status != protocol.CodeInvalid {
				t.Fatalf("attempt %d: reply = %+v, want invalid", i+1, h.reply(t, 1))
			}
		}

		for range 2 {
			got := r.call(1, 1, "bank:", "withdraw", part.NewMap().Int("amount", 30).Payload())
			if fields := part.Payload(got.Payload).Fields(); got.Status != protocol.CodeOK || fields.Int("balance") != 70 {
				t.Errorf("reply to a different call with the same ref = %+v, want balance 70", got)
			}
		}
	})
}

// A rejection may quote the client. If it were cached in full, a session could occupy megabytes.
func TestRejection_LongIsCachedWithoutText(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		g := bank.Game()
		r.hello(1, "")
		r.entity(func(_ *shard.Worker, p *Entity) { p.deps.Games[g.Name] = &catalog.Of(g)[0] })
		event := string(bytes.Repeat([]byte{'.'}, 30_000)) // the rejection of such an event quotes it
		first := r.call(1, 1, "bank:", event, nil)
		again := r.call(1, 1, "bank:", event, nil)
		if first.Status != protocol.CodeNotFound || again.Status != first.Status || len(again.Payload) > maxCachedRefusalBytes {
			t.Errorf("status = %s, on retry %s with %d bytes, want not_found twice and at most maxCachedRefusalBytes",
				first.Status, again.Status, len(again.Payload))
		}
	})
}

// A room rejects a call, and executes the second attempt. The client must get the second reply.
func TestRoomCall_LastAttemptWins(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		time.Sleep(repeatDelay + timing.UrgentResend)
		attempts := r.routed()
		r.Post(attempts[0].Reply(part.Failed(protocol.CodeForbidden, -1, "")))
		r.Post(attempts[1].Reply(okAnswer))
		if h := r.conn(1); h.reply(t, 1).Status != protocol.CodeOK {
			t.Error("the client got the first attempt's rejection, want ok")
		}
	})
}

// A call is rejected as busy, and the client retries it. A late rejection of the first attempt must not complete the second.
func TestRoomCall_RetryIgnoresLateRejection(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session, call := r.hello(1, "").Session, frames{}.call(1, "rooms:a", "say", nil)
		r.send(1, call)
		first := r.Drain()[0].Attempt
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: 1, Event: string(protocol.CodeBusy), Session: session, Flags: envelope.FlagClient})

		if h := r.conn(1); h.reply(t, 1).Status.Class() != protocol.ClassRetry {
			t.Fatalf("reply = %+v, want a retryable status", h.reply(t, 1))
		}

		r.Drain()
		r.send(1, call)
		second := r.Drain()[0].Attempt
		reply := envelope.Envelope{Kind: envelope.Reply, Ref: 1, Session: session, Flags: envelope.FlagClient}
		reply.Event = string(protocol.CodeForbidden)
		reply.Attempt = first
		r.Post(reply)
		reply.Event = string(protocol.CodeOK)
		reply.Attempt = second
		r.Post(reply)

		if h := r.conn(1); h.reply(t, 1).Status != protocol.CodeOK {
			t.Error("the client got the first attempt's rejection, want ok")
		}
	})
}

// The worker does not notify an idle player of a room's new owner. So a player with a pending room call must not report itself idle.
func TestPlayer_NotIdleWhileWaiting(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		expect := func(when string, want bool) {
			r.entity(func(w *shard.Worker, p *Entity) {
				if got := p.OnTableChanged(w, func(envelope.NodeID) bool { return true }); got != want {
					t.Errorf("%s: OnTableChanged reports idle = %v, want %v", when, got, want)
				}
			})
		}

		session := r.hello(1, "").Session
		expect("after the login", true)
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		expect("with a call at a room", false)
		r.hush()
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: 1, Event: "ok", Session: session, Flags: envelope.FlagClient | envelope.FlagNoted})
		expect("with a reply that waits for the copy", false)
		r.speak()
		expect("after the reply", true)
	})
}

func TestCall_FailsOnlyAfterAllAttemptsReturn(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames{}.call(1, "rooms:a", "say", nil))
		time.Sleep(timing.CallWithoutOwner + time.Second)
		for i, attempt := range r.routed() {
			if len(r.conn(1).replies) > 0 {
				t.Fatalf("the call completed while attempt %d was still in flight", i+1)
			}
			r.Post(*envelope.Pack(ann, &shard.Returned{Attempt: attempt.Attempt}))
			time.Sleep(resend.Urgent.Delay(i))
		}
		wantCode(t, r.conn(1).reply(t, 1), protocol.CodeUnavailable)
	})
}

func TestResume_LateOnOldSocketIsDetected(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(2, "")
		for _, conn := range []uint64{2, 1} {
			r.Drain()
			r.entity(func(w *shard.Worker, p *Entity) {
				p.session.topics = []string{"rooms:a"}
				p.Handle(w, &envelope.Envelope{Kind: envelope.Reply, FromTopic: "rooms:a", Event: "ok", Conn: conn, Node: p.session.node})
			})
			closed := false
			for _, e := range r.Drain() {
				closed = closed || e.Kind == envelope.Out && e.Flags&envelope.FlagClose != 0
			}
			if closed != (conn == 1) {
				t.Errorf("stream attached to socket %d: client closed = %v, want true only for the old socket 1", conn, closed)
			}
		}
	})
}

func TestHello_RetryQueriesRoomsOnlyOnNewLink(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.entity(func(_ *shard.Worker, p *Entity) { p.session.topics = []string{"rooms:a"} })
		for i, want := range []int{1, 0, 1} {
			r.Drain()
			if i == 2 {
				r.BreakLinks()
			}
			r.entity(func(w *shard.Worker, p *Entity) {
				p.HandleNewLink(w)
				p.Handle(w, &envelope.Envelope{Kind: envelope.Hello, Conn: 1, Node: p.session.node, Session: p.session.id})
			})
			if got := r.refs("rooms:a"); len(got) != want {
				t.Errorf("HELLO %d: the room was asked %d times, want %d", i+1, len(got), want)
			}
		}
	})
}

func TestRoomCall_QueuedFailTogether(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.SetReachable("rooms/a", false)
		for ref := range uint64(2) {
			r.send(1, frames{}.call(ref+1, "rooms:a", "say", nil))
			time.Sleep(timing.CallWithoutOwner/2 + timing.UrgentResend)
		}
		if h := r.conn(1); h.reply(t, 2).Status != protocol.CodeUnavailable {
			t.Error("call 2 did not fail with unavailable, so it can overtake call 1")
		}
	})
}

func TestState_DroppedForOldSocket(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		r.entity(func(w *shard.Worker, p *Entity) { p.requestTopicState(w, "rooms:a") })
		r.hello(2, session)
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: stateRefBase + 1, Event: "ok", Session: session, Flags: envelope.FlagClient,
			Payload: part.EmptyMap})
		if slices.ContainsFunc(r.Drain(), func(s sent) bool { return s.Kind == envelope.Out && s.Topic == "rooms:a" }) {
			t.Error("the new socket gets a state that is older than its stream")
		}
	})
}
