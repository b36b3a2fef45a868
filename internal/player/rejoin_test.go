package player

import (
	"slices"
	"testing"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// beginRejoin returns a session that has resumed on socket 2, and the join with which it returns to rooms:a, which had lost the member.
func (r *rig) beginRejoin() (session string, join sent) {
	session = r.hello(1, "").Session
	r.joinRoom(1, 1, session, "rooms:a")
	r.resume(2, session, nil)
	return session, r.routedOfKind(envelope.Call)[0]
}

// wantRejoin checks whether a resume names rooms:a and joins it. If WELCOME leaves it out, a library may end the membership.
func (r *rig) wantRejoin(conn uint64, session string, want bool) {
	r.t.Helper()
	r.Drain()
	welcome, asked := r.resume(conn, session, map[string]bool{"rooms:b": false})
	joins := slices.DeleteFunc(append(asked, r.routed()...), func(s sent) bool { return !membership.IsStateRequest(&s.Envelope) })
	if missedOf(welcome)["rooms:a"] != want || (len(joins) == 1) != want {
		r.t.Errorf("missed = %v with %d joins, want a rejoin: %v", welcome.Missed, len(joins), want)
	}
}

func TestRejoin_SurvivesSocketLostBeforeWelcome(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		r.joinRoom(1, 1, session, "rooms:a")
		r.joinRoom(1, 2, session, "rooms:b")
		r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: session, Payload: helloPayload(wire.Hello{})})
		resume := r.routedOfKind(envelope.Resume)[0]
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: resume.Ref, FromTopic: resume.Topic, Event: string(protocol.CodeNotFound)})

		r.startedAt(0, r.Copy()).wantRejoin(3, session, true)
		r.wantRejoin(3, session, true)
	})
}

func TestRejoin_LastsUntilRoomDecides(t *testing.T) {
	for name, c := range map[string]struct {
		reply       protocol.Code
		clientEvent string
		isRepeated  bool
	}{
		"no reply":                    {isRepeated: true},
		"the room cannot be reached":  {reply: protocol.CodeUnavailable, isRepeated: true},
		"the game refuses the player": {reply: protocol.CodeForbidden},
		"the client leaves":           {clientEvent: leaveEvent},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, r *rig) {
				session, join := r.beginRejoin()
				if c.reply != "" {
					r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: join.Ref, FromTopic: join.Topic, Session: session, Event: string(c.reply)})
				}
				if c.clientEvent != "" {
					r.send(2, frames{}.call(2, "rooms:a", c.clientEvent, nil))
				}
				r.wantRejoin(3, session, c.isRepeated)
			})
		})
	}
}

func TestRejoin_EndsWithRemovalAfterSecondResume(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session, _ := r.beginRejoin()
		r.resume(3, session, nil)
		r.Post(*envelope.Pack("", &membership.Removed{Topic: "rooms:a", Session: session, Reason: part.EndClosed}))
		if pushes := r.conn(3).pushes; len(pushes) != 1 || string(pushes[0].Event) != protocol.EventEnded {
			t.Errorf("pushes = %+v, want %s", pushes, protocol.EventEnded)
		}

		r.entity(func(_ *shard.Worker, p *Entity) {
			if open := p.Requests(); len(open) > 0 {
				t.Errorf("%d requests are open, and would undo the removal", len(open))
			}
		})
	})
}
