package player

import (
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// says reports the socket's offset in the player's own stream, as the gateway does.
func (r *rig) says(conn, offset uint64) heard {
	r.t.Helper()
	r.Post(envelope.Envelope{Kind: envelope.Seen, Conn: conn, Node: far, Offset: offset})
	return r.conn(conn)
}

func offsets(list []wire.Push) (all []uint64) {
	for _, p := range list {
		all = append(all, p.Offset)
	}
	return all
}

func wantPushes(t *testing.T, h heard, want ...uint64) {
	t.Helper()
	got := offsets(h.pushes)
	if len(got) != len(want) {
		t.Fatalf("push offsets = %v, want %v", got, want)
	}
	for i := range got {
		if got[i] != want[i] {
			t.Fatalf("push offsets = %v, want %v", got, want)
		}
	}
}

// pushed gives ann n pushes of her own stream on connection 1, and returns her session.
func pushed(t *testing.T, r *rig, n uint64) (session string) {
	t.Helper()
	session = r.hello(1, "").Session
	for i := range n {
		r.call(1, i+1, "probe:a", "push", nil)
	}
	return session
}

func TestNewOwner_SendsMissingPushes(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		pushed(t, r, 3)
		next := r.successor(r.Copy())
		defer next.Close()
		if h := next.conn(1); h.probes != 1 || len(h.pushes) > 0 {
			t.Fatalf("probes, pushes = %d, %d, want 1, 0", h.probes, len(h.pushes))
		}
		wantPushes(t, next.send(1, frames{}.call(9, "probe:a", "push", nil))) // the push would overtake the missing ones
		wantPushes(t, next.says(1, 1), 2, 3, 4)
		wantPushes(t, next.send(1, frames{}.call(10, "probe:a", "push", nil)), 5)
		wantPushes(t, next.says(1, 4), 5) // one push was lost later
		wantPushes(t, next.says(2, 0))    // the report of another connection does not count
	})
}

func TestSocket_MustResumeIfNodePresumedDead(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		r.entity(func(w *shard.Worker, p *Entity) { p.OnTableChanged(w, func(envelope.NodeID) bool { return false }) })
		if h := r.says(1, 0); h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable {
			t.Fatalf("session without a socket: client output = %+v, want GOAWAY unavailable", h)
		}
		if w := r.hello(2, session); !w.Resumed {
			t.Fatalf("WELCOME = %+v, want a resume", w)
		}
		if h := r.says(1, 0); h.goaway == nil || h.goaway.Code != protocol.CodeReplaced {
			t.Fatalf("the old socket got %+v, want GOAWAY replaced", h)
		}
		if h := r.says(2, 0); h.goaway != nil {
			t.Fatalf("the current socket got %+v, want no GOAWAY", h)
		}
	})
}

func TestGateway_RetriedUntilReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		pushed(t, r, 1)
		next := r.successor(r.Copy())
		defer next.Close()
		time.Sleep(10 * time.Second)
		if h := next.conn(1); h.probes != 4 {
			t.Fatalf("probes = %d, want 4: after 0, 1, 3 and 7 s", h.probes)
		}
		wantPushes(t, next.says(1, 0), 1)
		time.Sleep(2 * resend.Normal.Delay(9))
		if h := next.conn(1); h.probes != 0 {
			t.Fatalf("probes after the reply = %d, want 0", h.probes)
		}
	})
}

func TestSocket_MustResumeIfUnservable(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 70)
		h := r.says(1, 2) // the history holds 64 pushes
		if h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable || len(h.pushes) > 0 {
			t.Fatalf("client output = %+v, want GOAWAY unavailable and no pushes", h)
		}
		w := r.hello(2, session, wire.Seen{Topic: "", Offset: 2})
		if !w.Resumed || len(w.Missed) != 1 || !w.Missed[0].Missed {
			t.Fatalf("WELCOME = %+v, want a resume with one missed stream", w)
		}
		wantPushes(t, r.send(2, frames{}.call(99, "probe:a", "push", nil)), 72) // 71 was offset_reset
		if h := r.says(2, 100); h.goaway == nil {                               // the socket has pushes that no copy had
			t.Fatalf("client output = %+v, want GOAWAY", h)
		}
	})
}

func TestOwnStream_FollowsWelcome(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 3)
		r.Drain()
		r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: session,
			Payload: helloPayload(wire.Hello{Seen: []wire.Seen{{Topic: "", Offset: 1}}})})

		var welcomed bool
		for _, s := range r.Drain() {
			switch {
			case s.Kind != envelope.Out || s.Conn != 2:
			case s.Flags&envelope.FlagWelcome != 0:
				welcomed = true
				if s.Offset != 1 {
					t.Errorf("offset of WELCOME = %d, want 1", s.Offset)
				}
			case !s.Flags.Has(envelope.FlagOwnPushes) || !welcomed || s.Key != ann:
				t.Errorf("flags = %x, after WELCOME = %v, key = %q, want FlagOwnPushes, true, ann", s.Flags, welcomed, s.Key)
			}
		}

		if !welcomed {
			t.Error("no WELCOME was sent")
		}
	})
}

func TestHello_DuplicateIsOneSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 2)
		next := r.successor(r.Copy())
		defer next.Close()
		if w := next.hello(1, ""); w.Session != session || w.Resumed {
			t.Fatalf("WELCOME = %+v, want session %s, not resumed", w, session)
		}
		wantPushes(t, next.says(1, 1), 2)
		if w := next.hello(2, ""); w.Session == session {
			t.Fatal("another connection got the same session, want a new one")
		}
	})
}

func TestOwnStream_RecoversUnsentPushes(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		pushed(t, r, 1)
		r.Drain()
		r.SetReachable(far.Name, false)
		r.send(1, frames{}.call(5, "probe:a", "push", nil))
		r.entity(func(w *shard.Worker, p *Entity) { p.HandleUnsentPushes(w, 1) })
		r.SetReachable(far.Name, true)
		time.Sleep(timing.Resend)
		if h := r.conn(1); h.probes != 1 {
			t.Fatalf("probes = %d, want 1", h.probes)
		}
		wantPushes(t, r.says(1, 1), 2)
	})
}

// If the copy is far behind, the client is told so at once. When the copy has caught up, the calls succeed.
func TestReplicationLag_MakesPlayerBusy(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.hush()
		text := part.NewMap().Text("text", "hi").Payload()
		var refused []wire.Reply
		ref := uint64(0)
		for len(refused) == 0 {
			ref++
			if int(ref) > 2*replica.MaxHeld.Value() {
				t.Fatal("no call was rejected after 2*MaxHeld unreplicated changes")
			}
			refused = r.send(1, frames{}.call(ref, "probe:a", "push", text)).replies
		}

		if refused[0].Ref != ref || refused[0].Status != protocol.CodeBusy {
			t.Fatalf("replies = %+v, want busy for the last call", refused)
		}

		r.speak()
		time.Sleep(5 * time.Second)
		if a := r.call(1, ref, "probe:a", "add", nil); a.Status != protocol.CodeOK {
			t.Fatalf("reply to the retry = %+v, want ok", a)
		}
	})
}

// A sum waits for members that have not received the standings before it.
func TestStanding_TracksPendingMembers(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		id := r.hello(1, "").Session
		heard := func(number uint64) (all bool) {
			r.entity(func(*shard.Worker, *Entity) { all = r.local.Subscribers.HaveReceived("probe:a", 0, number) })
			return all
		}
		if !heard(5) {
			t.Fatal("Subscribers.HaveReceived = false for an empty room, want true")
		}

		r.call(1, 1, "probe:a", "add", nil)
		r.Post(envelope.Envelope{Kind: envelope.Reply, Session: id, FromTopic: "probe:a", Flags: envelope.FlagJoined, Event: "ok"})
		r.entity(func(w *shard.Worker, p *Entity) {
			r.local.Subscribers.Deliver(w, p, "probe:a", &entity.Standing{Number: 3})
		})
		if !heard(3) || heard(4) {
			t.Fatal("Subscribers.HaveReceived is wrong after standing 3, want true for 3 and false for 4")
		}

		deaf := func(number uint64) (keys []string) {
			r.entity(func(*shard.Worker, *Entity) { keys = r.local.Subscribers.Missing("probe:a", 0, number) })
			return keys
		}
		if len(deaf(3)) != 0 || len(deaf(4)) != 1 || len(deaf(0)) != 1 {
			t.Fatal("Subscribers.Missing is wrong after standing 3, want ann for 4 and 0, and nobody for 3")
		}

		r.entity(func(w *shard.Worker, p *Entity) {
			r.local.Subscribers.Deliver(w, p, "probe:a", &entity.Standing{Number: 4})
		})
		if !heard(4) || heard(5) || len(deaf(4)) != 0 {
			t.Fatal("after standing 4, want it reported as received and standing 5 as missing")
		}
	})
}

// The message that a socket closed can be lost with the link to its gateway. When there is a new link, the gateway is asked.
func TestSocket_CloseAfterLinkFailure(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.entity(func(w *shard.Worker, p *Entity) {
			if !p.IsConnectedVia(far.Name) || p.IsConnectedVia("near") {
				t.Error("IsConnectedVia is wrong, want true only for the socket's gateway")
			}
			p.HandleLinkUp(w)
		})

		for attempt := range 3 { // the probe or its reply may be lost too
			if h := r.conn(1); h.probes != 1 {
				t.Fatalf("probes = %d, want 1", h.probes)
			}
			time.Sleep(resend.Normal.Delay(attempt))
		}

		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		r.entity(func(w *shard.Worker, p *Entity) {
			if p.IsConnectedVia(far.Name) {
				t.Error("IsConnectedVia = true after the socket closed, want false")
			}
			p.HandleLinkUp(w)
		})

		r.Drain()
		time.Sleep(10 * timing.Resend)
		if r.conn(1).probes != 0 {
			t.Error("the gateway is still probed after the socket closed")
		}
	})
}

// The client logged in on the other side of a network partition. This side still knows an older socket, which has not replaced the
// newer one. By the time the gateway asks, the partition has healed, and this node may no longer be degraded.
func TestSocket_OlderDoesNotReplace(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		time.Sleep(5 * time.Second)
		for age, want := range map[uint64]protocol.Code{1000: protocol.CodeUnavailable, 9000: protocol.CodeReplaced} {
			r.Post(envelope.Envelope{Kind: envelope.Seen, Conn: 2, Node: far, Age: time.Duration(age) * time.Millisecond})
			if h := r.conn(2); h.goaway == nil || h.goaway.Code != want {
				t.Errorf("socket aged %d ms: GOAWAY = %+v, want %s", age, h.goaway, want)
			}
		}
	})
}

func TestWelcome_ListsEndedMemberships(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 1)
		r.entity(func(w *shard.Worker, p *Entity) {
			p.beginMessage()
			for _, topic := range []string{"club:seen", "club:missed"} {
				p.pushToOwnStream(protocol.EventEnded, part.NewMap().Text("topic", topic).Text("reason", "removed").Payload())
			}
			p.finishMessage(w)
		})

		if got := r.hello(2, session, wire.Seen{Offset: 2}).Ended; len(got) != 1 || got[0] != "club:missed" {
			t.Errorf("Welcome.Ended = %v, want [club:missed]", got)
		}
	})
}
