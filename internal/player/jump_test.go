package player

import (
	"testing"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// startedAt returns the owner of ann in a partition that has last started from the store in this term.
func (r *rig) startedAt(term uint64, stored state.Sections) *rig {
	next := newRig(r.t)
	r.t.Cleanup(next.Close)
	next.SetStartTerm(term)
	next.TakeOver(stored)
	return next
}

func invite(w *shard.Worker, p *Entity) {
	p.beginMessage()
	p.pushToOwnStream("invited", part.EmptyMap)
	p.finishMessage(w)
}

// resumeOutcome is what a resume of a member of probe:a gets.
type resumeOutcome struct{ isOwnMissed, getsState bool }

// resumeAt resumes a session that is in probe:a, and returns the offset that the own stream has afterwards.
func (r *rig) resumeAt(conn uint64, session string, own ...wire.Seen) (outcome resumeOutcome, offset uint64) {
	r.t.Helper()
	r.Drain()
	welcome, asked := r.resume(conn, session, map[string]bool{"probe:a": false}, append(own, wire.Seen{Topic: "probe:a", Offset: 1})...)
	r.entity(func(_ *shard.Worker, p *Entity) { offset = p.ownStream.Offset() })
	return resumeOutcome{isOwnMissed: missedOf(welcome)[""], getsState: resumeOf(asked[0]).Seen == nil}, offset
}

// storedWithPushes returns the state of a session that is in probe:a, and has got n pushes.
func storedWithPushes(r *rig, n int) (session string, stored state.Sections) {
	session = r.hello(1, "").Session
	r.joinRoom(1, 1, session, "probe:a")
	for range n {
		r.entity(invite)
	}
	return session, r.Copy()
}

// The client loses one socket after the other, before it has read anything. The player moves and starts again meanwhile.
func TestJump_ClientKeepsEvidenceOfStart(t *testing.T) {
	for name, c := range map[string]struct {
		storedPushes int
		own          []wire.Seen
		isMissed     bool
	}{
		"the client has never got a push":    {},
		"it is where the stored stream ends": {storedPushes: 2, own: []wire.Seen{{Offset: 2}}},
		"it has a push that was undone":      {storedPushes: 2, own: []wire.Seen{{Offset: 3}}, isMissed: true},
		"it is behind":                       {storedPushes: 2, own: []wire.Seen{{Offset: 1}}, isMissed: true},
		"it has forgotten its offset":        {storedPushes: 2, isMissed: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				session, stored := storedWithPushes(r, c.storedPushes)
				owner := r.startedAt(7, r.startedAt(5, stored).Copy())
				var offset uint64
				for conn := range uint64(3) {
					owner.entity(invite)
					var got resumeOutcome
					got, offset = owner.resumeAt(2+conn, session, c.own...)
					if want := (resumeOutcome{isOwnMissed: c.isMissed, getsState: true}); got != want {
						t.Errorf("resume %d = %+v, want %+v", conn+1, got, want)
					}
					owner = r.startedAt(7, owner.Copy())
				}

				if got, _ := owner.resumeAt(9, session, wire.Seen{Offset: offset}); got != (resumeOutcome{}) {
					t.Errorf("after the client has got the new offset, resume = %+v; want a plain replay", got)
				}
			})
		})
	}
}

func TestJump_OpenSocketMustResume(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := pushed(t, r, 2)
		owner := r.startedAt(5, r.Copy())
		if h := owner.says(1, 2); h.goaway == nil {
			t.Errorf("client output = %+v, want GOAWAY", h)
		}

		hello := helloPayload(wire.Hello{Seen: []wire.Seen{{Offset: 2}}})
		owner.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: session, Payload: hello})
		if h := owner.conn(2); len(h.pushes) != 1 || string(h.pushes[0].Event) != wire.EventOffsetReset || h.pushes[0].Offset < 1<<32 {
			t.Errorf("after the resume, pushes = %+v; want only %s, far ahead", h.pushes, wire.EventOffsetReset)
		}
	})
}

// The player moves while it joins a room again. The room's pushes must stay held back until the gateway has asked for the state.
func TestNewOwner_HoldsStreamForState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session, request := r.beginRejoin()
		next := r.startedAt(0, r.Copy())
		next.Drain()
		next.Post(envelope.Envelope{Kind: envelope.Reply, Ref: request.Ref, Session: session, Node: far, Conn: 2, FromTopic: "rooms:a",
			Flags: envelope.FlagJoined | envelope.FlagAttached | envelope.FlagState, Event: "ok"})
		if sent := next.Drain(); len(sent) > 0 {
			t.Errorf("the new owner has sent %+v, want nothing", sent)
		}

		for range 2 {
			next.Post(*envelope.Pack("", &membership.AskMember{Topic: "rooms:a", HeldConn: 2}))
		}
		if calls := next.routedOfKind(envelope.Call); len(calls) != 1 || !membership.IsStateRequest(&calls[0].Envelope) {
			t.Errorf("calls of the new owner = %+v, want one request for the state", calls)
		}
	})
}

func TestJump_NotWithoutSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		pushed(t, r, 2)
		owner := r.startedAt(5, r.Copy())
		owner.hello(2, "")
		wantPushes(t, owner.send(2, frames{}.call(1, "probe:a", "push", nil)), 3)
	})
}

// 0.5.0 has run the session after a start from a store that had two pushes.
func TestJump_OnceForDetachPoint(t *testing.T) {
	for pushes, isMissed := range map[int]bool{2: false, 3: true} {
		run(t, func(t *testing.T, r *rig) {
			r.SetStartTerm(5)
			session, stored := storedWithPushes(r, pushes)
			const firstReused = 3
			stored[state.SessionSection] = wire.AppendUint(wire.AppendUint(stored[state.SessionSection], firstReused), 0)

			owner := r.startedAt(5, stored)
			got, offset := owner.resumeAt(2, session, wire.Seen{Offset: uint64(pushes)})
			if want := (resumeOutcome{isOwnMissed: isMissed, getsState: true}); got != want {
				t.Errorf("at %d pushes, resume = %+v; want %+v", pushes, got, want)
			}
			if got, _ := r.startedAt(5, owner.Copy()).resumeAt(3, session, wire.Seen{Offset: offset}); got != (resumeOutcome{}) {
				t.Errorf("after a move, resume = %+v; want no second jump", got)
			}
		})
	}
}
