package player

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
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
	"gamed/internal/store/state"
	"gamed/internal/testkit/entitytest"
	"gamed/internal/wire"
	"gamed/protocol"
)

// joinRoom makes ann a member of a topic, with the reply that its room would send.
func (r *rig) joinRoom(conn, ref uint64, session, topic string) {
	r.t.Helper()
	r.send(conn, frames{}.call(ref, topic, "pass", nil))
	r.Drain()
	r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: ref, Flags: envelope.FlagClient | envelope.FlagJoined, Session: session,
		FromTopic: topic, Event: "ok"})
	wantCode(r.t, r.conn(conn).reply(r.t, ref), protocol.CodeOK)
}

// resume sends HELLO and replies on behalf of the rooms. rooms maps each topic to whether the client missed pushes. Other rooms do not
// know the player.
func (r *rig) resume(conn uint64, session string, rooms map[string]bool, seen ...wire.Seen) (wire.Welcome, []sent) {
	r.t.Helper()
	e := envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Session: session,
		Payload: helloPayload(wire.Hello{Seen: seen})}
	r.sayHello(e)

	asked := r.routed()
	for i := 0; i < len(asked); i++ {
		s := asked[i]
		if s.Kind != envelope.Resume {
			continue
		}
		a := envelope.Envelope{Kind: envelope.Reply, Ref: s.Ref, FromTopic: s.Topic, Event: "ok"}
		missed, known := rooms[s.Topic]
		switch {
		case !known:
			a.Event = string(protocol.CodeNotFound)
		case missed:
			a.Flags = envelope.FlagMissed
		}
		r.Post(a)
		asked = append(asked, r.routedOfKind(envelope.Resume)...)
	}

	h := r.conn(conn)
	if h.welcome == nil {
		r.t.Fatalf("client output = %+v, want WELCOME", h)
	}
	return *h.welcome, asked
}

func missedOf(w wire.Welcome) map[string]bool {
	m := map[string]bool{}
	for _, x := range w.Missed {
		m[x.Topic] = x.Missed
	}
	return m
}

func push(n int) frames { return frames{}.call(uint64(1000+n), "solo:", "push", nil) }

func TestSession_New(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		if w.Player != "ann" || len(w.Session) != 32 || w.Resumed || len(w.Missed) != 0 || w.Node != far.Name ||
			w.Limits.Outstanding != MaxOpenCalls {
			t.Fatalf("WELCOME = %+v, want a new session for ann with the gateway's name and limits", w)
		}
		v := r.hello(2, "0123456789abcdef0123456789abcdef")
		if v.Resumed || v.Session == w.Session {
			t.Fatalf("WELCOME for an unknown session = %+v, want a new session", v)
		}
		if h := r.conn(1); h.goaway == nil || h.goaway.Code != protocol.CodeReplaced || h.goaway.RetryMS != -1 {
			t.Fatalf("the old socket got %+v, want GOAWAY replaced with RetryMS -1", h.goaway)
		}
		if n := r.metrics.Live(); n != 1 {
			t.Fatalf("live sessions = %d, want 1", n)
		}
	})
}

func TestSocket_ClosedCannotTakeOver(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.Post(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far})
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 2, Node: far}) // the gateway reports that the socket has closed
		if h := r.conn(1); h.goaway != nil {
			t.Fatalf("the live socket got %+v, want no GOAWAY", h.goaway)
		}
		wantN(t, r.call(1, 1, "solo:", "add", nil), 1)
	})
}

func TestCall_RejectedFromOtherConnection(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		h := r.send(5, frames{}.call(1, "solo:", "add", nil))
		if h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable {
			t.Fatalf("a call without a session got %+v, want GOAWAY unavailable", h)
		}
		r.hello(1, "")
		h = r.send(5, frames{}.call(1, "solo:", "add", nil).call(0, "solo:", "add", nil))
		wantCode(t, h.reply(t, 1), protocol.CodeUnavailable)
		wantN(t, r.call(1, 1, "solo:", "get", nil), 0)
	})
}

func TestResume_ReplaysOwnStream(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.send(1, push(1))
		r.send(1, push(2))
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		r.Post(envelope.Envelope{Kind: envelope.Cast, From: "rooms/x", Topic: "solo:", Event: "push"})

		check := func(conn uint64, want []uint64, missed bool, seen ...wire.Seen) {
			t.Helper()
			e := envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Session: w.Session,
				Payload: helloPayload(wire.Hello{Seen: seen})}
			r.sayHello(e)
			h := r.conn(conn)
			if h.welcome == nil || !h.welcome.Resumed || h.welcome.Session != w.Session {
				t.Fatalf("WELCOME = %+v, want the same session resumed", h.welcome)
			}
			if m := missedOf(*h.welcome); len(m) != 1 || m[""] != missed {
				t.Fatalf("missed %v, want %v", m, missed)
			}

			var got []uint64
			for _, p := range h.pushes {
				got = append(got, p.Offset)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("replayed %v, want %v", got, want)
			}
		}
		check(2, []uint64{3}, false, wire.Seen{Topic: "", Offset: 2})

		// the stream is not named: all pushes since the session began
		check(3, []uint64{1, 2, 3}, false)
		check(4, nil, false, wire.Seen{Topic: "", Offset: 3}) // nothing to replay

		// the offset is beyond the end of the stream
		check(5, []uint64{4}, true, wire.Seen{Topic: "", Offset: 4})                                             // only offset_reset
		check(6, []uint64{3, 4}, false, wire.Seen{Topic: "", Offset: 2}, wire.Seen{Topic: "rooms:x", Offset: 9}) // not joined: ignored
		for n := range 70 {
			r.send(6, push(10+n))
		}
		check(7, []uint64{75}, true, wire.Seen{Topic: "", Offset: 3}) // the history does not reach so far, so nothing is replayed

		v := r.hello(8, "")
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 8, Node: far})
		w = v
		check(9, nil, false) // offsets continue across sessions

		if h := r.send(9, push(200)); h.pushes[0].Offset != 76 {
			t.Fatalf("push offset = %d, want 76", h.pushes[0].Offset)
		}
	})
}

func TestResume_QueriesRooms(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "rooms:a")
		r.joinRoom(1, 2, w.Session, "rooms:b")
		r.joinRoom(1, 3, w.Session, "probe:c")
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})

		got, asked := r.resume(2, w.Session, map[string]bool{"rooms:a": false, "rooms:b": true}, wire.Seen{Topic: "rooms:a", Offset: 7})
		if len(asked) != 3 {
			t.Fatalf("Resume requests = %+v, want three", asked)
		}

		for _, s := range asked {
			named := s.Topic == "rooms:a"
			if m := resumeOf(s); m.Session != w.Session || m.Conn != 2 || (m.Seen != nil) != named || named && *m.Seen != 7 {
				t.Fatalf("Resume request = %+v, want the session, connection 2, and offset 7 only for rooms:a", s)
			}
		}

		m := missedOf(got)
		if len(m) != 4 || m["rooms:a"] || !m["rooms:b"] || !m["probe:c"] || m[""] {
			t.Fatalf("Missed = %v, want four streams, true only for rooms:b and probe:c", m)
		}

		got, _ = r.resume(3, w.Session, map[string]bool{"rooms:a": false, "rooms:b": false})
		if m := missedOf(got); len(m) != 3 {
			t.Fatalf("Missed = %v, want three streams, without the room that does not know the member", m)
		}
	})
}

func TestResume_LimitsConcurrentRooms(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		topics := 3*maxOpenResumes.Value() + 1
		w := r.hello(1, "")
		for i := range uint64(topics) {
			r.joinRoom(1, i+1, w.Session, fmt.Sprint("rooms:", i))
		}
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		r.Drain()

		r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: w.Session, Payload: helloPayload(wire.Hello{})})
		answered := map[string]bool{}
		for asked := r.routed(); len(asked) > 0; asked = r.routed() {
			if len(asked) > maxOpenResumes.Value() {
				t.Fatalf("concurrent Resume requests = %d, want at most maxOpenResumes", len(asked))
			}
			for _, s := range asked {
				answered[s.Topic] = true
				r.Post(s.Reply(part.Reply{Set: true, Code: protocol.CodeOK}))
			}
		}

		if got := missedOf(*r.conn(2).welcome); len(answered) != topics || len(got) != topics+1 {
			t.Fatalf("%d rooms replied and Missed = %v, want all rooms in both", len(answered), got)
		}
	})
}

func TestMemberships_ExcessIsShed(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const limit = 100 << 20
		memory := budget.New(limit)
		r.deps.Memory = memory
		session := r.hello(1, "").Session
		rooms := map[string]bool{}
		for i := range uint64(manyTopics) {
			topic := fmt.Sprint("rooms:", i)
			r.joinRoom(1, i+1, session, topic)
			rooms[topic] = false
		}

		address := netip.MustParseAddr("192.0.2.1")
		var census budget.Census
		census.AddPlayer(address, limit/2)
		memory.SetCensus(&census)
		setAddress := func(_ *shard.Worker, p *Entity) { p.session.identity.Network = address }

		r.entity(setAddress)
		memory.SetUsed(limit * 55 / 100)
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		r.resume(2, session, rooms)

		r.entity(setAddress)
		memory.SetUsed(limit * 70 / 100)
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 2, Node: far})
		r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 3, Node: far, Session: session, Payload: helloPayload(wire.Hello{})})
		if asked := r.routedOfKind(envelope.Resume); len(asked) > 0 || r.conn(3).goaway == nil {
			t.Fatalf("Resume requests under memory pressure = %d, want 0 and GOAWAY", len(asked))
		}

		memory.SetUsed(0)
		r.resume(4, session, rooms)
	})
}

func TestResume_WaitsForRoomFailover(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "rooms:a")
		r.SetReachable("rooms/a", false)
		e := envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: w.Session}
		r.sayHello(e)
		time.Sleep(2 * time.Second)

		if h := r.conn(2); h.welcome != nil || h.goaway != nil {
			t.Fatalf("client output during the failover = %+v, want none", h)
		}

		r.SetReachable("rooms/a", true)
		time.Sleep(resend.Urgent.Delay(3))
		asked := r.routed()
		if len(asked) != 1 {
			t.Fatalf("Resume requests = %+v, want one", asked)
		}

		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: asked[0].Ref, FromTopic: "rooms:a", Event: "ok"})
		if h := r.conn(2); h.welcome == nil || !h.welcome.Resumed {
			t.Fatalf("client output after the failover = %+v, want a resume", h)
		}

		r.SetReachable("rooms/a", false)
		e.Conn = 3
		r.sayHello(e)
		time.Sleep(timing.HelloWithoutOwner + time.Second)

		if h := r.conn(3); h.welcome != nil || h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable || h.goaway.RetryMS < 0 {
			t.Fatalf("client output with an unreachable room = %+v, want a retryable GOAWAY unavailable", h)
		}
	})
}

func TestResume_SparesBusyRoom(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "rooms:a")
		r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: w.Session})

		for _, pause := range []int{250, 500, 1000, 1000, 1000, 1000, 1000, 1000} { // longer than timing.HelloWithoutOwner
			asked := r.routed()
			if len(asked) != 1 {
				t.Fatalf("Resume requests before the backoff of %d ms = %+v, want one", pause, asked)
			}
			r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: asked[0].Ref, FromTopic: "rooms:a", Event: "busy"})
			time.Sleep(time.Duration(pause) * time.Millisecond)
		}

		last := r.routed()
		time.Sleep(timing.HelloWithoutOwner - time.Second) // the room has done the work, so a late reply is better than a new connection
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: last[0].Ref, FromTopic: "rooms:a", Event: "ok"})
		if h := r.conn(2); h.welcome == nil || !h.welcome.Resumed {
			t.Fatalf("client output = %+v, want a resume", h)
		}
	})
}

// The reply to the first attempt counts, although the request has been retried since.
func TestResume_WaitsForSlowRoom(t *testing.T) {
	for _, code := range []protocol.Code{protocol.CodeOK, protocol.CodeNotFound} {
		run(t, func(t *testing.T, r *rig) {
			w := r.hello(1, "")
			r.joinRoom(1, 1, w.Session, "rooms:a")
			r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: w.Session})
			request := r.routed()[0]

			time.Sleep(2 * timing.HelloWithoutOwner)
			if repeats := len(r.routed()); repeats != 2 {
				t.Errorf("the request was repeated %d times in 10s, want twice: after 3s and 9s", repeats)
			}
			r.Post(request.Reply(part.Reply{Set: true, Code: code}))
			if h := r.conn(2); h.welcome == nil || !h.welcome.Resumed || h.goaway != nil {
				t.Fatalf("client output after a late %s = %+v, want a resume", code, h)
			}
		})
	}
}

// viewer is a watcher that amends the reply to join.
type viewer struct{ watcher }

func (p *viewer) OnCall(c *part.Context, m *part.Message) {
	if m.Event == joinEvent {
		c.Forward()
		return
	}
	p.watcher.OnCall(c, m)
}

func (p *viewer) OnView(c *part.Context, _ part.Payload) {
	p.heard += "view;"
	c.Changed()
}

// A retried join gets the room's cached reply, and the player has left since. The part must not believe that it is back.
func TestJoin_OldReplyEndsWithLeave(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		viewers := part.SingleKind(part.Capabilities{AmendsView: true}, func() part.Player { return &viewer{} })
		r.deps.Games["view"] = &part.Game{Name: "view", Player: viewers, Room: r.deps.Games["probe"].Room}
		r.hello(1, "")
		r.send(1, frames{}.call(1, "view:a", joinEvent, nil))
		reply := r.routed()[0].Reply(part.Reply{Set: true, Code: protocol.CodeOK})
		reply.Flags |= envelope.FlagLeft
		r.Post(reply)

		if got := new(part.Payload(r.call(1, 2, "view:a", "heard", nil).Payload).Fields()).Text("heard"); got != "view;left ann;" {
			t.Errorf("the part has heard %q, want the view and then the leave", got)
		}
	})
}

// A part that ends with its room first asks whether that room still exists. The join waits meanwhile, and stays a request for the state.
func TestResume_ParkedRejoinBringsState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "watch:a")
		r.entity(func(_ *shard.Worker, p *Entity) { p.findPart("watch:a").EndsWithRoom = true })
		r.resume(2, w.Session, nil)

		for _, request := range r.routedOfKind(envelope.Call) {
			r.Post(request.Reply(part.Reply{Set: true, Code: protocol.CodeOK, Payload: envelope.Marshal(&membership.Standing{})}))
		}
		isState := func(p wire.Push) bool { return string(p.Event) == stateEvent }
		if h := r.conn(2); !slices.ContainsFunc(h.pushes, isState) {
			t.Errorf("client output = %+v, want a state", h)
		}
	})
}

func TestSession_OutlivesSocketByTTL(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "probe:a")
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		time.Sleep(time.Minute - time.Second)

		if r.metrics.Live() != 1 {
			t.Fatal("the session expired before its TTL")
		}

		r.Drain()
		time.Sleep(2 * time.Second)
		if r.metrics.Live() != 0 {
			t.Fatal("the session did not expire after its TTL")
		}

		left := r.routed()
		if len(left) != 1 || left[0].Key != "probe/a" || leftSession(left[0]) != w.Session {
			t.Fatalf("messages to the room = %+v, want one Leave for the session", left)
		}
		if v := r.hello(2, w.Session); v.Resumed {
			t.Fatal("an expired session was resumed")
		}
	})
}

// The HELLO comes in time, and waits behind a long batch. A room that ticks in that batch advances the worker's time beyond the TTL.
func TestSession_OutlivesTTLWhileHelloIsQueued(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		time.Sleep(time.Minute - 100*time.Millisecond)

		r.WithEntity(func(w *shard.Worker, _ shard.Entity) {
			hello := envelope.Envelope{Kind: envelope.Hello, Key: ann, Partition: shard.PartitionOf(ann), Conn: 2, Node: far, Session: session,
				Role: part.AnyRole, Payload: helloPayload(wire.Hello{})}
			if err := r.Workers.Post(&hello); err != nil {
				t.Error(err)
			}
			time.Sleep(200 * time.Millisecond)
			w.AdvanceNow(w.ReadClock())
		})
		if h := r.conn(2); h.welcome == nil || !h.welcome.Resumed {
			t.Fatalf("WELCOME = %+v, want a resume", h.welcome)
		}
	})
}

// wantHeard checks the notifications that ann's part has recorded. It calls over connection conn, or in a new session if conn is 0.
func (r *rig) wantHeard(conn, ref uint64, want string) {
	r.t.Helper()
	if conn == 0 {
		conn = 99
		ref = 1
		r.hello(conn, "")
	}
	f := part.Payload(r.call(conn, ref, "watch:a", "heard", nil).Payload).Fields()
	if got := f.Text("heard"); got != want {
		r.t.Fatalf("the part's notifications = %q, want %q", got, want)
	}
}

// A room that watches connections is notified once that the socket closed. The session expires after a minute without a socket, even if
// the player moves to another node meanwhile.
func TestSocket_CloseNotifiesRooms(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "watch:a")
		r.joinRoom(1, 2, w.Session, "probe:a") // this room does not watch connections
		r.wantHeard(1, 3, "")
		gone := envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far}
		r.Post(gone)

		told := r.routed()
		dropped := membership.Dropped{Player: ann, Session: w.Session, Node: far, Conn: 1}
		if len(told) != 1 || told[0].Key != "watch/a" || envelopetest.As[membership.Dropped](&told[0].Envelope) != dropped {
			t.Fatalf("messages to rooms = %+v, want one Dropped to watch/a", told)
		}

		r.Post(gone)
		if again := r.routed(); len(again) != 0 {
			t.Fatalf("messages after a duplicate Gone = %+v, want none", again)
		}

		time.Sleep(time.Minute - time.Second)
		rooms := map[string]bool{"watch:a": false, "probe:a": false}
		v, _ := r.resume(2, w.Session, rooms, wire.Seen{Topic: "", Offset: 0})
		if !v.Resumed {
			t.Fatal("Resumed = false within the TTL, want true")
		}

		r.wantHeard(2, 4, "")
		r.resume(3, w.Session, rooms) // the old socket still looks open
		r.wantHeard(3, 5, "")
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 2, Node: far}) // now the old socket closes, and it does not matter any more
		r.wantHeard(3, 6, "")
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 3, Node: far})
		time.Sleep(30 * time.Second)
		next := r.successor(r.wholeState())
		defer next.Close()

		time.Sleep(2 * time.Minute)
		if next.metrics.Live() != 0 {
			t.Fatal("the session did not expire on the next owner")
		}

		left := 0
		for _, s := range next.routed() {
			if s.Key == "watch/a" && s.Kind == envelope.Leave && leftSession(s) == w.Session && s.Ref != 0 {
				left++
			}
		}

		if left == 0 {
			t.Fatal("the room got no Leave after the session expired")
		}
		next.wantHeard(0, 0, "left ann;")
	})
}

// However a session ends, its parts are told once.
func TestSession_EndNotifiesParts(t *testing.T) {
	for name, tt := range map[string]struct {
		end  func(r *rig)
		want string
	}{
		"BYE": {func(r *rig) {
			r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		}, "left ann;"},
		"expired": {func(r *rig) {
			r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
			time.Sleep(time.Minute + time.Second)
		}, "left ann;"},
		"kicked":   {func(r *rig) { r.entity(func(w *shard.Worker, p *Entity) { p.Kick(w, "") }) }, "left ann;"},
		"replaced": {func(*rig) {}, "left ann;"}, // the session that asks in wantHeard replaces it
		"its gateway died": {func(r *rig) {
			r.entity(func(w *shard.Worker, p *Entity) {
				p.OnTableChanged(w, func(n envelope.NodeID) bool { return n != far })
			})
			time.Sleep(time.Minute + time.Second)
		}, "left ann;"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				w := r.hello(1, "")
				r.joinRoom(1, 1, w.Session, "watch:a")
				r.wantHeard(1, 2, "")
				tt.end(r)
				r.wantHeard(0, 0, tt.want)
			})
		})
	}
}

// The client may be connected on the other side of a network partition. So a silent gateway does not mean that the session can end.
func TestSession_SurvivesNetworkPartition(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "probe:a")
		gateway := func(m ...shard.Missing) {
			next := entitytest.NewTable(1, here, copyNode)
			next.Term = r.Table().Term + 1
			next.Missing = m
			r.SetTable(next)
			r.entity(func(w *shard.Worker, p *Entity) {
				p.OnTableChanged(w, func(n envelope.NodeID) bool { return n != far })
			})
		}

		gateway(shard.Missing{ID: far})
		time.Sleep(10 * time.Minute)
		if r.metrics.Live() != 1 {
			t.Fatal("the session expired while its gateway may be alive")
		}

		gateway(shard.Missing{ID: far, Dead: true})
		time.Sleep(2*time.Minute + time.Second)
		if r.metrics.Live() != 0 {
			t.Fatal("the session of a dead gateway did not expire")
		}
	})
}

// A rolling restart moves a player several times. That must not keep the seat of a client that is gone.
func TestSession_MoveDoesNotResetTTL(t *testing.T) {
	for away, left := range map[time.Duration]time.Duration{20 * time.Second: 40 * time.Second, time.Hour: 15 * time.Second} {
		run(t, func(t *testing.T, r *rig) {
			r.hello(1, "")
			r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
			saved := r.Copy()
			time.Sleep(away)
			next := r.successor(saved)
			defer next.Close()
			time.Sleep(left - time.Second)
			before := next.metrics.Live()
			time.Sleep(2 * time.Second)
			if before != 1 || next.metrics.Live() != 0 {
				t.Errorf("after %v without a socket, the session did not expire %v after the move", away, left)
			}
		})
	}
}

// Under the quorum policy, an unreachable gateway has disconnected its clients. Its machine may never come back.
func TestSession_SilentGatewayExpiresUnderQuorum(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		next := entitytest.NewTable(1, here, copyNode)
		next.Term = r.Table().Term + 1
		next.Missing = []shard.Missing{{ID: far}}
		r.SetTable(next)
		r.entity(func(w *shard.Worker, p *Entity) {
			p.deps.PlaysCutOff = false
			p.OnTableChanged(w, func(n envelope.NodeID) bool { return n != far })
		})
		time.Sleep(time.Minute + timing.DisplacedGrace + time.Second)
		if r.metrics.Live() != 0 {
			t.Error("the session did not expire after its TTL")
		}
	})
}

func TestBye_EndsSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.call(1, 1, "solo:", "add", nil)
		r.joinRoom(1, 2, w.Session, "probe:a")
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 7, Node: far, Flags: envelope.FlagBye}) // of another connection

		if r.metrics.Live() != 1 {
			t.Fatal("BYE on another connection ended the session")
		}

		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		if r.metrics.Live() != 0 {
			t.Fatal("BYE did not end the session")
		}
		if s := r.Copy(); s[state.SessionSection] != nil || s[replySectionName(1)] != nil || s[state.RefsSection] != nil {
			t.Fatalf("the copy still has %v", s)
		}

		v := r.hello(2, w.Session)
		if v.Resumed {
			t.Fatal("Resumed = true after BYE, want false")
		}
		wantN(t, r.call(2, 1, "solo:", "add", nil), 2) // refs begin again, the state stays
	})
}

func TestSession_EndNotifiesRoom(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "rooms:a")
		r.SetReachable("rooms/a", false)
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		time.Sleep(10 * time.Second)
		r.Drain()
		r.SetReachable("rooms/a", true)
		time.Sleep(2 * entity.RetryEvery)

		left := r.routed()
		if len(left) != 1 || leftSession(left[0]) != w.Session {
			t.Fatalf("messages to the room = %+v, want one Leave for the session", left)
		}

		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: left[0].Ref, FromTopic: "rooms:a", Event: "ok"})
		time.Sleep(20 * time.Second)
		if left := r.routed(); len(left) != 0 {
			t.Fatalf("messages after Leave was acknowledged = %+v, want none", left)
		}
	})
}

func TestJoin_OutlivesSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.send(1, frames{}.call(1, "rooms:a", "join", nil))
		r.Drain()
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far, Flags: envelope.FlagBye})
		left := r.routed() // the room is told at once, because the reply to the join may be lost
		if len(left) != 1 || leftSession(left[0]) != w.Session {
			t.Fatalf("messages to the room = %+v, want one Leave for the session", left)
		}
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: left[0].Ref, FromTopic: "rooms:a", Event: "ok"})
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: 1, Flags: envelope.FlagClient | envelope.FlagJoined, Session: w.Session,
			FromTopic: "rooms:a", Event: "ok"})
		left = r.routed() // the room executed the join after that
		if len(left) != 1 || leftSession(left[0]) != w.Session {
			t.Fatalf("messages to the room = %+v, want one Leave for the session", left)
		}
	})
}

func TestMembership_EndedByRoom(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		r.joinRoom(1, 1, w.Session, "probe:a")
		e := membership.Removed{Topic: "probe:a", Session: "another"}
		r.Post(*envelope.Pack(ann, &e))

		if h := r.conn(1); len(h.pushes) != 0 {
			t.Fatal("Removed for another session caused a push")
		}

		e.Session = w.Session
		r.Post(*envelope.Pack(ann, &e))
		if h := r.conn(1); len(h.pushes) != 1 || string(h.pushes[0].Event) != "left" {
			t.Fatalf("pushes = %+v, want one left", h.pushes)
		}

		r.entity(func(_ *shard.Worker, p *Entity) {
			if len(p.session.topics) != 0 || len(r.local.Subscribers.Missing("probe:a", 0, 0)) != 0 {
				t.Error("ann is still a member after Removed")
			}
		})
	})
}

func TestKick(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.entity(func(w *shard.Worker, p *Entity) {
			if !p.Kick(w, "enough") || p.Kick(w, "again") {
				t.Error("Kick did not return true first and false the second time")
			}
		})
		if h := r.conn(1); h.goaway == nil || h.goaway.Code != protocol.CodeKicked || h.goaway.RetryMS != -1 {
			t.Fatalf("GOAWAY = %+v, want kicked with RetryMS -1", h.goaway)
		}
	})
}

func TestTimer_RetriedAfterHandlerFailure(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames{}.call(1, "solo:", "after", part.NewMap().Int("ms", 500).Payload()))
		time.Sleep(600 * time.Millisecond)
		synctest.Wait()

		if len(r.DeadLetters) != 1 {
			t.Fatalf("dead letters = %d, want 1", len(r.DeadLetters))
		}
		for ref := uint64(2); ref < 5; ref++ {
			r.call(1, ref, "solo:", "add", nil)
		}

		time.Sleep(entity.RetryEvery)
		if h := r.conn(1); len(h.pushes) != 1 || string(h.pushes[0].Event) != "rang" {
			t.Fatalf("pushes = %+v, want one rang", h.pushes)
		}
		if len(r.DeadLetters) != 1 {
			t.Fatalf("dead letters = %d, want 1", len(r.DeadLetters))
		}
	})
}

func TestPartCall_AlwaysGetsReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		const many = 5000
		r.Post(envelope.Envelope{Kind: envelope.Cast, From: "rooms/x", Topic: "solo:", Event: "ask",
			Payload: part.NewMap().Int("times", many).Payload()})
		time.Sleep(10 * time.Millisecond)
		if h := r.conn(1); len(h.pushes) != many-4096 {
			t.Fatalf("%d calls failed at once, want those beyond 4096", len(h.pushes))
		}
		time.Sleep(part.AskTimeout)
		wantN(t, r.call(1, 1, "solo:", "get", nil), many)
	})
}

func TestPartCall_Reply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames{}.call(1, "solo:", "ask", nil))
		out := r.routed()
		if len(out) != 1 || out[0].Key != "rooms/far" || out[0].Flags&envelope.FlagClient != 0 || out[0].Session != "" {
			t.Fatalf("routed messages = %+v, want one entity call to rooms/far", out)
		}
		for range 2 {
			r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: out[0].Ref, Event: "forbidden"})
		}

		h := r.conn(1)
		if len(h.pushes) != 1 {
			t.Fatalf("Answered calls = %d, want 1", len(h.pushes))
		}

		f := part.Payload(h.pushes[0].Payload).Fields()
		if f.Text("status") != "forbidden" || f.Text("tag") != "tag" {
			t.Fatalf("push = %q, want status forbidden and the call's tag", h.pushes[0].Payload)
		}
	})
}

func TestStanding_DeliveredOnce(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		standing := func(seq uint64) {
			r.entity(func(w *shard.Worker, p *Entity) {
				r.local.Subscribers.Deliver(w, p, "probe:a", &entity.Standing{Number: seq})
			})
		}
		standing(1)
		r.send(1, frames{}.call(1, "probe:a", "get", nil))
		standing(1) // not a member
		r.send(1, frames{}.call(2, "probe:a", "pass", nil))
		r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: 2, Flags: envelope.FlagClient | envelope.FlagJoined, Session: w.Session,
			FromTopic: "probe:a", Event: "ok"})
		r.conn(1)

		for _, seq := range []uint64{5, 4, 5, 6, 5} {
			standing(seq)
		}
		if h := r.conn(1); len(h.pushes) != 2 {
			t.Fatalf("received standings = %d, want 2 (numbers 5 and 6)", len(h.pushes))
		}
	})
}

// TestHello_Retry: the gateway repeats a HELLO if the link broke, because the request or its reply may be lost. Calls that came after
// the first HELLO are not lost.
func TestHello_Retry(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		w := r.hello(1, "")
		hello := envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: w.Session, Role: part.AnyRole,
			Payload: helloPayload(wire.Hello{})}
		r.Post(hello)
		if h := r.send(2, frames{}.call(7, "solo:", "get", nil)); !h.asked || len(h.replies) > 0 {
			t.Fatalf("the first HELLO got %+v, want AskOpen and no replies", h)
		}

		r.Post(hello)
		if h := r.conn(2); !h.asked || h.welcome != nil {
			t.Fatalf("the retried HELLO got %+v, want AskOpen and no WELCOME", h)
		}

		hello.Flags, hello.Ref = envelope.FlagConfirm, uint64(time.Now().UnixMicro())
		r.Post(hello)
		h := r.conn(2)
		if h.welcome == nil || !h.welcome.Resumed {
			t.Fatalf("the confirmed HELLO got %+v, want a resume", h)
		}
		h.reply(t, 7)
	})
}

// TestHello_Concurrent: a HELLO waits for its gateway's confirmation, and meanwhile another connection gets the session. The late
// confirmation was sent while the old socket was still open, so it must not take the session from the new connection. The client of the
// closed connection may send HELLO again.
func TestHello_Concurrent(t *testing.T) {
	hello := func(conn uint64, flags envelope.Flags) envelope.Envelope {
		return envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Flags: flags, Ref: uint64(time.Now().UnixMicro()),
			Role:    part.AnyRole,
			Payload: helloPayload(wire.Hello{})}
	}

	gone := func(r *rig, conn uint64) { r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: conn, Node: far}) }
	for _, c := range []struct {
		name string
		then func(r *rig) // at the beginning connection 1 has the session, and 2 waits for its gateway's confirmation
	}{
		{"which finds the session free", func(r *rig) { gone(r, 1); r.Post(hello(3, 0)) }},
		{"whose gateway says first that it is there", func(r *rig) { r.Post(hello(3, 0)); r.Post(hello(3, envelope.FlagConfirm)) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				r.hello(1, "")
				r.Post(hello(2, 0))
				word := hello(2, envelope.FlagConfirm)
				time.Sleep(time.Millisecond)
				c.then(r)
				r.Post(word)
				r.Post(word) // it confirms the first AskOpen, so it does not count for the second
				if h := r.conn(3); h.welcome == nil || h.goaway != nil {
					t.Errorf("connection 3 got %+v, want WELCOME and no GOAWAY", h)
				}
				if h := r.conn(2); h.welcome != nil || h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable {
					t.Errorf("connection 2 got %+v, want only GOAWAY unavailable", h)
				}
				r.send(3, frames{}.call(1, "solo:", "get", nil))
			})
		})
	}

	t.Run("also when one that ended comes behind it", func(t *testing.T) {
		run(t, func(t *testing.T, r *rig) {
			r.hello(1, "")
			r.Post(hello(3, 0))
			r.Post(hello(2, 0)) // its gateway reports only that its socket has closed
			r.Post(hello(3, envelope.FlagConfirm))
			gone(r, 2)
			if h := r.conn(3); h.welcome == nil || h.goaway != nil {
				t.Errorf("connection 3 got %+v, want WELCOME and no GOAWAY", h)
			}
		})
	})
}

// TestBye_DirectlyAfterHello: HELLO and BYE come together. BYE ends the session that HELLO resumed, even if the old socket still looks
// open.
func TestBye_DirectlyAfterHello(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		r.Post(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: session})
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 2, Node: far, Flags: envelope.FlagBye})
		if g := r.conn(1).goaway; g == nil || g.Code != protocol.CodeReplaced {
			t.Errorf("the old socket got %+v, want GOAWAY replaced", g)
		}
		if w := r.hello(3, session); w.Resumed {
			t.Error("Resumed = true after BYE, want false")
		}
	})
}

// TestReplay_LimitSharedByRooms: the histories of ten rooms are replayed whole. If there are more rooms, each has its share, because
// the connection keeps all of it until WELCOME.
func TestReplay_LimitSharedByRooms(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		session := r.hello(1, "").Session
		rooms := map[string]bool{}
		for i := range uint64(20) {
			topic := fmt.Sprintf("probe:%d", i)
			r.joinRoom(1, i+1, session, topic)
			rooms[topic] = false
			if i != 9 && i != 19 {
				continue
			}
			_, asked := r.resume(1, session, rooms)
			for _, s := range asked {
				if share := resumeOf(s).MaxReplay; i == 9 && share > 0 || i == 19 && share != maxReplayBytes/20 {
					t.Fatalf("with %d rooms: MaxReplay = %d, want 0 for 10 rooms and an equal share for 20", i+1, share)
				}
			}
		}
	})
}

// A connection wants to take over from a recent one. Its gateway is asked to confirm after a delay that it is still open. If it is
// really the older socket, its close arrives within that delay. If the current connection is not recent, there is no delay.
func TestHello_OvertakesClose(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		question := func(conn uint64, want time.Duration) {
			t.Helper()
			out := r.Drain()
			i := slices.IndexFunc(out, func(s sent) bool { return s.Conn == conn && s.Kind == envelope.AskOpen })
			if i < 0 || out[i].TTL != want {
				t.Errorf("no AskOpen for connection %d with a delay of %v in %+v", conn, want, out)
			}
		}

		r.hello(1, "")
		e := envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Payload: helloPayload(wire.Hello{})}
		r.Post(e)
		question(2, socketCheckDelay)
		e.Age = time.Millisecond // its socket was opened 1 ms ago, before that of the current connection
		r.Post(e)
		question(2, olderSocketCheckDelay)
		time.Sleep(youngConnAge)
		r.Post(e)
		question(2, 0)
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		question(2, 0)
	})
}

// TestSocket_NoLongerKnown: the owner believed that the socket had closed, and the gateway's correction was lost with a link. At the
// next call the client is told to send HELLO again. Otherwise its calls would be rejected until the session ends.
func TestSocket_NoLongerKnown(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		if h := r.send(1, frames{}.call(1, "solo:", "get", nil)); h.probes != 1 {
			t.Fatalf("output = %+v, want one probe of the gateway", h)
		}
		if h := r.says(1, 0); h.goaway == nil || h.goaway.Code != protocol.CodeUnavailable {
			t.Errorf("client output = %+v, want GOAWAY unavailable", h)
		}
	})
}

// The client joined, lost its socket, and resumed before the reply to the join. So the room attaches its stream to a closed socket.
func TestJoin_OverClosedSocket(t *testing.T) {
	for _, c := range []struct {
		conn        uint64 // the connection that the room knows
		other, away bool   // other: ann is also in a room that has not replied yet. away: her client has to resume
	}{{conn: 1, away: true}, {conn: 2}, {conn: 1, other: true}} {
		run(t, func(t *testing.T, r *rig) {
			w := r.hello(1, "")
			if c.other {
				r.joinRoom(1, 9, w.Session, "rooms:b")
			}

			r.send(1, frames{}.call(1, "rooms:a", "join", nil))
			r.Post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
			r.Drain()
			r.sayHello(envelope.Envelope{Kind: envelope.Hello, Conn: 2, Node: far, Session: w.Session})
			joined := envelope.Envelope{Kind: envelope.Reply, Ref: 1, Flags: envelope.FlagClient | envelope.FlagJoined, Session: w.Session,
				FromTopic: "rooms:a", Event: "ok",
				Conn: c.conn, Node: far}
			r.Post(joined)
			h := r.conn(2)
			wantCode(t, h.reply(t, 1), protocol.CodeOK)

			if (h.goaway != nil) != c.away {
				t.Errorf("%+v: GOAWAY = %+v, want one exactly if away is set", c, h.goaway)
			}

			if c.other {
				asked := r.routed()
				for _, s := range asked {
					r.Post(envelope.Envelope{Kind: envelope.Reply, Ref: s.Ref, FromTopic: s.Topic, Event: "ok"})
				}
				if h := r.conn(2); len(asked) != 2 || asked[1].Key != "rooms/a" || resumeOf(asked[1]).Seen == nil || h.welcome == nil ||
					len(h.welcome.Missed) != 3 {
					t.Errorf("Resume requests = %+v, WELCOME = %+v, want both rooms resumed", asked, h.welcome)
				}
			}

			r.Post(joined)
			if r.conn(2).goaway != nil {
				t.Errorf("%+v: a late duplicate reply caused GOAWAY", c)
			}
		})
	}
}
