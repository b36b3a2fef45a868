package player

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// helloWith sends a HELLO that names a session and has further fields.
func (r *rig) helloWith(conn uint64, session string, h wire.Hello) heard {
	r.t.Helper()
	r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Session: session, Role: part.AnyRole,
		Payload: helloPayload(h)})
	got := r.conn(conn)
	if got.welcome == nil && got.goaway == nil {
		r.t.Fatalf("no reply to HELLO %+v", h)
	}
	return got
}

// If the oldest HELLO were only forgotten, the confirmation of its socket would push out the next one, and so on. Idle sockets would
// then keep two nodes busy.
func TestHello_BeyondLimitClosesOldest(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		const oldest = 2
		newest := oldest + uint64(maxPendingHellos.Value())
		for conn := uint64(oldest); conn <= newest; conn++ {
			r.Post(envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Role: part.AnyRole, Payload: helloPayload(wire.Hello{})})
		}

		if h := r.conn(oldest); h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable {
			t.Errorf("the oldest waiting connection got %+v, want GOAWAY unavailable", h)
		}
		if h := r.conn(oldest + 1); h.goaway != nil {
			t.Errorf("the next one got %+v, want it to wait", h.goaway)
		}
	})
}

// An app that follows our example retries its pending deposit after a reconnect. If its session is gone, no node knows whether the
// deposit was made, so it must not be executed again.
func TestSession_LossReexecutesNothing(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		h := r.helloWith(1, "a-session-that-is-gone", wire.Hello{Ref: 41})
		if h.welcome.Resumed || h.welcome.Ref != 41 || h.welcome.SessionMS != 60_000 {
			t.Fatalf("WELCOME = %+v, want a new session with Ref 41 and SessionMS 60000", h.welcome)
		}
		wantCode(t, r.call(1, 41, "solo:", "add", nil), protocol.CodeSessionLost)
		wantCode(t, r.call(1, 1, "solo:", "add", nil), protocol.CodeSessionLost)
		wantN(t, r.call(1, 42, "solo:", "add", nil), 1)
		next := r.successor(r.Copy())
		defer next.Close()
		wantCode(t, next.call(1, 41, "solo:", "add", nil), protocol.CodeSessionLost)
		if v := next.helloWith(2, h.welcome.Session, wire.Hello{Ref: 42}); !v.welcome.Resumed || v.welcome.Ref != 42 {
			t.Fatalf("WELCOME = %+v, want a resume with Ref 42", v.welcome)
		}
		wantN(t, next.call(2, 42, "solo:", "add", nil), 1)
	})
}

// A restarted app knows neither its session nor its refs.
func TestHello_LastSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		h := r.helloWith(1, wire.LastSession, wire.Hello{Ref: 1}) // there is no last session
		if h.welcome.Resumed {
			t.Fatalf("WELCOME = %+v, want a new session", h.welcome)
		}
		wantN(t, r.call(1, 1, "solo:", "add", nil), 1)
		r.call(1, 7, "solo:", "get", nil)
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		v := r.helloWith(2, wire.LastSession, wire.Hello{})
		if !v.welcome.Resumed || v.welcome.Session != h.welcome.Session || v.welcome.Ref != 7 {
			t.Fatalf("WELCOME = %+v, want the first session resumed with Ref 7", v.welcome)
		}
		wantN(t, r.call(2, 7, "solo:", "add", nil), 2) // the ref of a read-only call can be reused
		wantCode(t, r.call(2, 1, "solo:", "push", nil), protocol.CodeConflict)
	})
}

// The gateway repeats a HELLO whose WELCOME is on its way, and a table has left that gateway out for a moment.
func TestHello_RepeatAfterFalseDeathKeepsSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		first := r.helloWith(1, "", wire.Hello{}).welcome
		r.joinRoom(1, 1, first.Session, "rooms:a")
		r.entity(func(w *shard.Worker, p *Entity) {
			p.OnTableChanged(w, func(n envelope.NodeID) bool { return n != far })
		})
		for _, owner := range []*rig{r.startedAt(0, r.Copy()), r} { // that table may also have moved the player
			if h := owner.helloWith(1, "", wire.Hello{}); h.welcome == nil || h.welcome.Session != first.Session || h.goaway == nil {
				t.Errorf("client output = %+v, want the session %s of the first WELCOME, and a GOAWAY to resume its room", h, first.Session)
			}
		}
	})
}

// One client has two connections. The HELLO of the older one took longer.
func TestHello_LateReplacesNothing(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		s := r.helloWith(1, "", wire.Hello{Attempt: 9}).welcome.Session
		time.Sleep(time.Minute) // the connection is not young
		if h := r.helloWith(3, s, wire.Hello{Attempt: 3}); !h.welcome.Resumed {
			t.Fatalf("attempt 3 got %+v, want a resume; attempt 9 named no session and does not count", h)
		}
		if h := r.helloWith(2, s, wire.Hello{Attempt: 2}); h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable ||
			h.goaway.RetryMS < 0 {
			t.Fatalf("the late attempt 2 got %+v, want a retryable GOAWAY unavailable", h)
		}

		wantN(t, r.call(3, 1, "solo:", "add", nil), 1)
		r.Post(envelope.Envelope{Kind: envelope.Hello, Conn: 4, Node: far, Session: s,
			Payload: helloPayload(wire.Hello{Attempt: 4})})
		if h := r.conn(4); h.welcome == nil || !h.welcome.Resumed {
			t.Fatalf("attempt 4 got %+v, want an immediate resume", h)
		}
		if h := r.helloWith(5, s, wire.Hello{}); !h.welcome.Resumed {
			t.Fatalf("HELLO without an attempt number got %+v, want a resume", h)
		}
		if h := r.helloWith(6, wire.LastSession, wire.Hello{Attempt: 1}); !h.welcome.Resumed {
			t.Fatalf("a restarted app got %+v, want a resume", h)
		}
	})
}

// Ann's laptop sleeps, and she logs in on her phone. The laptop's resume must not end the phone's session.
func TestResume_IsNotLogin(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		laptop := r.helloWith(1, "", wire.Hello{}).welcome.Session
		tablet := r.helloWith(2, "", wire.Hello{}).welcome.Session
		phone := r.helloWith(3, "", wire.Hello{}).welcome.Session
		next := r.successor(r.Copy())
		defer next.Close()

		refused := func(conn uint64, session string) {
			t.Helper()
			h := next.helloWith(conn, session, wire.Hello{Attempt: 2})
			if h.goaway == nil || h.goaway.Code != protocol.CodeReplaced || h.goaway.RetryMS != -1 {
				t.Fatalf("connection %d got %+v, want GOAWAY replaced with RetryMS -1", conn, h)
			}
		}

		refused(4, laptop)
		refused(5, tablet)
		wantN(t, next.call(3, 1, "solo:", "add", nil), 1)
		next.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 3, Node: far}) // the phone is in a tunnel
		refused(6, laptop)

		if h := next.helloWith(7, phone, wire.Hello{}); h.welcome == nil || !h.welcome.Resumed {
			t.Fatalf("the phone got %+v, want a resume", h)
		}
	})
}

// No login has replaced these sessions, so their clients get a new one.
func TestHello_UnreplacedSessionGetsNewOne(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		first := r.helloWith(1, "", wire.Hello{}).welcome.Session
		older := r.successor(r.Copy())
		defer older.Close()

		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		time.Sleep(2 * time.Minute)
		isNew := func(what string, h heard) {
			t.Helper()
			if h.welcome == nil || h.welcome.Resumed {
				t.Fatalf("%s: HELLO got %+v, want a new session", what, h)
			}
		}

		isNew("an expired session", r.helloWith(2, first, wire.Hello{}))
		isNew("the same, because WELCOME was lost", r.helloWith(3, first, wire.Hello{}))
		isNew("another player's session", r.helloWith(4, newSessionID("player/bob", 1), wire.Hello{}))
		later := r.helloWith(5, "", wire.Hello{}).welcome.Session
		isNew("a later session than the one in a backup", older.helloWith(6, later, wire.Hello{}))
	})
}

// A HELLO waits in the link to a paused owner. Its client gives up, logs in again, and later has to resume.
func TestHello_DelayedIsNotNewerLogin(t *testing.T) {
	for _, retryAfter := range []time.Duration{5 * time.Second, maxClockSkewMS / 2 * time.Millisecond} {
		run(t, func(t *testing.T, r *rig) {
			delayed := envelope.NewHello(ann, far, 1, "", wire.Hello{})
			delayed.Received = uint64(time.Now().UnixMilli())
			time.Sleep(retryAfter)
			session := r.hello(2, "").Session
			r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 2, Node: far})
			r.Post(delayed)
			if h := r.helloWith(3, session, wire.Hello{}); h.welcome == nil || !h.welcome.Resumed {
				t.Fatalf("HELLO after the delayed login got %+v, want a resume", h)
			}
		})
	}
}

// The same happens to a HELLO that names an expired session. Its retry has begun a session with the same login time.
func TestHello_DelayedResumeKeepsSuccessor(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		expired := r.hello(1, "").Session
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		time.Sleep(2 * time.Minute)

		successor := r.helloWith(3, expired, wire.Hello{}).welcome.Session
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 3, Node: far})
		r.Post(envelope.NewHello(ann, far, 2, "", wire.Hello{Session: expired}))
		if h := r.helloWith(4, successor, wire.Hello{}); h.welcome == nil || !h.welcome.Resumed {
			t.Fatalf("HELLO after the delayed resume got %+v, want a resume", h)
		}
	})
}
