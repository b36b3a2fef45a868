package player

import (
	"testing"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/protocol"
)

// says makes the gateway say what the socket has of the own stream.
func (r *rig) says(conn, offset uint64) heard {
	r.t.Helper()
	r.Post(envelope.Envelope{Kind: envelope.Seen, Conn: conn, Node: far, Offset: offset})
	return r.conn(conn)
}

func offsets(list []protocol.Push) (all []uint64) {
	for _, p := range list {
		all = append(all, p.Offset)
	}
	return all
}

func wantPushes(t *testing.T, h heard, want ...uint64) {
	t.Helper()
	got := offsets(h.pushes)
	if len(got) != len(want) {
		t.Fatalf("pushes %v, want %v", got, want)
	}
	for i := range got {
		if got[i] != want[i] {
			t.Fatalf("pushes %v, want %v", got, want)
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
			t.Fatalf("asked %d times, sent %d pushes", h.probes, len(h.pushes))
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
			t.Fatalf("the session has no socket, heard %+v", h)
		}
		if w := r.hello(2, session); !w.Resumed {
			t.Fatalf("%+v", w)
		}
		if h := r.says(1, 0); h.goaway == nil || h.goaway.Code != protocol.CodeReplaced {
			t.Fatalf("the session has another socket, heard %+v", h)
		}
		if h := r.says(2, 0); h.goaway != nil {
			t.Fatalf("this is its socket, heard %+v", h)
		}
	})
}

func TestGateway_RetriedUntilReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		pushed(t, r, 1)
		next := r.successor(r.Copy())
		defer next.Close()
		time.Sleep(4*offsetQueryInterval + offsetQueryInterval/2)
		if h := next.conn(1); h.probes != 5 {
			t.Fatalf("asked %d times", h.probes)
		}
		wantPushes(t, next.says(1, 0), 1)
		time.Sleep(4 * offsetQueryInterval)
		if h := next.conn(1); h.probes != 0 {
			t.Fatalf("asked %d times after the answer", h.probes)
		}
	})
}

func TestSocket_MustResumeIfUnservable(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 70)
		h := r.says(1, 2) // the history has 64
		if h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable || len(h.pushes) > 0 {
			t.Fatalf("heard %+v", h)
		}
		w := r.hello(2, session, protocol.Seen{Topic: "", Offset: 2})
		if !w.Resumed || len(w.Missed) != 1 || !w.Missed[0].Missed {
			t.Fatalf("welcome %+v", w)
		}
		wantPushes(t, r.send(2, frames{}.call(99, "probe:a", "push", nil)), 71)
		if h := r.says(2, 100); h.goaway == nil { // the socket has pushes that no copy had
			t.Fatalf("heard %+v", h)
		}
	})
}

func TestPushesFollowWelcome(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 3)
		r.Drain()
		r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: session,
			Payload: helloPayload(protocol.Hello{Seen: []protocol.Seen{{Topic: "", Offset: 1}}})})

		var welcomed bool
		for _, s := range r.Drain() {
			switch {
			case s.Kind != envelope.Out || s.Conn != 2:
			case s.Flags&envelope.FlagWelcome != 0:
				welcomed = true
				if s.Offset != 1 {
					t.Errorf("the stream goes on after %d", s.Offset)
				}
			case !s.Flags.Has(envelope.FlagOwnPushes) || !welcomed || s.Key != ann:
				t.Errorf("flags %x, welcomed %v, key %q", s.Flags, welcomed, s.Key)
			}
		}

		if !welcomed {
			t.Error("no welcome")
		}
	})
}

func TestHello_DuplicateIsOneSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 2)
		next := r.successor(r.Copy())
		defer next.Close()
		if w := next.hello(1, ""); w.Session != session || w.Resumed {
			t.Fatalf("welcome %+v, the session was %s", w, session)
		}
		wantPushes(t, next.says(1, 1), 2)
		if w := next.hello(2, ""); w.Session == session {
			t.Fatal("another connection began no session of its own")
		}
	})
}

func TestPushesThatCannotBeSentAreAskedFor(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		pushed(t, r, 1)
		r.Drain()
		r.SetReachable(far.Name, false)
		r.send(1, frames{}.call(5, "probe:a", "push", nil))
		r.entity(func(w *shard.Worker, p *Entity) { p.HandleUnsentPushes(w, 1) })
		r.SetReachable(far.Name, true)
		time.Sleep(offsetQueryInterval)
		if h := r.conn(1); h.probes != 1 {
			t.Fatalf("asked %d times", h.probes)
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
		var refused []protocol.Reply
		ref := uint64(0)
		for len(refused) == 0 {
			ref++
			if ref > 2*replica.MaxHeld {
				t.Fatal("takes more and more")
			}
			refused = r.send(1, frames{}.call(ref, "probe:a", "push", text)).replies
		}

		if refused[0].Ref != ref || refused[0].Status != protocol.CodeBusy {
			t.Fatalf("answered %+v", refused)
		}

		r.speak()
		time.Sleep(5 * time.Second)
		if a := r.call(1, ref, "probe:a", "add", nil); a.Status != protocol.CodeOK {
			t.Fatalf("the same ref again: %+v", a)
		}
	})
}

// A sum waits for members that have not heard the notices before it.
func TestNotice_TracksPendingMembers(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		id := r.hello(1, "").Session
		heard := func(number uint64) (all bool) {
			r.entity(func(*shard.Worker, *Entity) { all = r.local.HaveMembersReceivedNotice("probe:a", 0, number) })
			return all
		}
		if !heard(5) {
			t.Fatal("nobody is in the room")
		}

		r.call(1, 1, "probe:a", "add", nil)
		r.Post(envelope.Envelope{Kind: envelope.Reply, Session: id, FromTopic: "probe:a", Flags: envelope.FlagJoined, Event: "ok"})
		r.entity(func(w *shard.Worker, p *Entity) { p.HandleNotice(w, "probe:a", &entity.Standing{Number: 3}) })
		if !heard(3) || heard(4) {
			t.Fatal("she is a member since the third")
		}

		deaf := func(number uint64) (keys []string) {
			r.entity(func(*shard.Worker, *Entity) { keys = r.local.MembersMissingNotice("probe:a", 0, number) })
			return keys
		}
		if len(deaf(3)) != 0 || len(deaf(4)) != 1 || len(deaf(0)) != 1 {
			t.Fatal("she is to be told the fourth, and what has no number")
		}

		r.entity(func(w *shard.Worker, p *Entity) { p.HandleNotice(w, "probe:a", &entity.Standing{Number: 4}) })
		if !heard(4) || heard(5) || len(deaf(4)) != 0 {
			t.Fatal("she has heard the fourth")
		}
	})
}

// The message that a socket ended can be lost with the link to its gateway. When there is a new link, the gateway is asked.
func TestSocket_CloseAfterLinkFailure(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.entity(func(w *shard.Worker, p *Entity) {
			if !p.IsConnectedVia(far.Name) || p.IsConnectedVia("near") {
				t.Error("where is the socket?")
			}
			p.HandleLinkUp(w)
		})

		for range 3 { // the question or its answer may be lost too
			if h := r.conn(1); h.probes != 1 {
				t.Fatalf("asked %d times", h.probes)
			}
			time.Sleep(offsetQueryInterval)
		}

		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		r.entity(func(w *shard.Worker, p *Entity) {
			if p.IsConnectedVia(far.Name) {
				t.Error("the socket is for ever")
			}
			p.HandleLinkUp(w)
		})

		r.Drain()
		time.Sleep(10 * offsetQueryInterval)
		if r.conn(1).probes != 0 {
			t.Error("asked for ever")
		}
	})
}

// The client logged in on the other side of a split. This side still knows an older socket, which has not replaced the newer one. By
// the time the gateway asks, the split has healed, and this node need not be degraded any more.
func TestSocket_OlderDoesNotReplace(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		time.Sleep(5 * time.Second)
		for age, want := range map[uint64]protocol.Code{1000: protocol.CodeUnavailable, 9000: protocol.CodeReplaced} {
			r.Post(envelope.Envelope{Kind: envelope.Seen, Conn: 2, Node: far, Age: time.Duration(age) * time.Millisecond})
			if h := r.conn(2); h.goaway == nil || h.goaway.Code != want {
				t.Errorf("a socket of %d ms heard %+v", age, h.goaway)
			}
		}
	})
}

func TestWelcomeNamesTheEndedMembershipsThatFollow(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 1)
		r.entity(func(w *shard.Worker, p *Entity) {
			p.beginMessage()
			for _, topic := range []string{"club:seen", "club:missed"} {
				p.pushToOwnStream(protocol.EventEnded, part.NewMap().Text("topic", topic).Text("reason", "removed").Payload())
			}
			p.finishMessage(w)
		})

		if got := r.hello(2, session, protocol.Seen{Offset: 2}).Ended; len(got) != 1 || got[0] != "club:missed" {
			t.Errorf("WELCOME names %v", got)
		}
	})
}
