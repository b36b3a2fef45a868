package player

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/repeat"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// sides are two nodes that both run ann, like the two sides of a split.
type sides struct {
	t       *testing.T
	a, b    *rig
	session string // the session that both had before, at connection 1 of a
}

// parted returns a player on both sides of a split. Before the split there was one session, which called "add" n times at probe:a and
// sums:a.
func (r *rig) parted(n int) *sides {
	r.t.Helper()
	s := &sides{t: r.t, a: r, session: r.hello(1, "").Session}
	for i := range uint64(n) {
		r.send(1, frames{}.call(2*i+1, "probe:a", "add", nil).call(2*i+2, "sums:a", "add", nil))
	}
	r.post(envelope.Envelope{Kind: envelope.Reply, Ref: 90, Session: s.session, FromTopic: "rooms:a", Event: "ok", Flags: envelope.FlagJoined})
	s.b = r.successor(r.copy())
	s.b.drain()
	r.drain()
	for _, side := range []*rig{s.a, s.b} {
		side.split.Store(true)
		side.commands.SetApart(true)
	}
	return s
}

// meet makes a third node continue with the state of a, joined with that of b.
func (s *sides) meet() *rig {
	s.t.Helper()
	next := s.a.successor(Join(s.a.wholeState(), s.b.wholeState()))
	next.drain()
	return next
}

func (s *sides) close() { s.b.workers.Close() }

func (r *rig) n(conn, ref uint64, topic string) int64 {
	r.t.Helper()
	f := part.Payload(r.call(conn, ref, topic, "get", nil).Payload).Fields()
	return f.Int("n")
}

// TestOneSideDidNothing: the state of the side that executed commands is taken as a whole, whether they are repeatable or not.
func TestOneSideDidNothing(t *testing.T) {
	for _, who := range []string{"mine", "theirs", "nobody"} {
		run(t, func(t *testing.T, r *rig) {
			s := r.parted(2)
			defer s.close()
			side, want := s.a, int64(2)
			if who == "theirs" { // the client's gateway was on the other side
				side = s.b
				r.post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
			}
			if who != "nobody" {
				side.call(1, 11, "probe:a", "add", nil)
				side.call(1, 12, "sums:a", "add", nil)
				side.call(1, 13, "probe:a", "push", nil)
				want = 3
			}
			next := s.meet()
			defer next.workers.Close()
			next.post(envelope.Envelope{Kind: envelope.Seen, Conn: 1, Node: far, Offset: uint64(want - 2)})
			if a, b := next.n(1, 21, "probe:a"), next.n(1, 22, "sums:a"); a != want || b != want || len(next.conflicts) > 0 {
				t.Errorf("%s: %d and %d, want %d; conflicts %+v", who, a, b, want, next.conflicts)
			}
			next.entity(func(_ *shard.Worker, p *Entity) {
				if p.s.id != s.session || !slices.Equal(p.s.topics, []string{"rooms:a"}) || p.own.Offset() != uint64(want-2) {
					t.Errorf("%s: session %+v, stream at %d", who, p.s, p.own.Offset())
				}
			})
		})
	}
}

// TestBothSidesWentOn: this side's state stays. The other side's repeatable commands are executed again, once; its others are conflicts.
// One call was under way when the link broke, and both sides executed it.
func TestBothSidesWentOn(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		s := r.parted(2)
		defer s.close()
		both := frames{}.call(100, "sums:a", "add", nil)
		r.send(1, both)
		r.send(1, frames{}.call(101, "probe:a", "add", nil).call(102, "sums:a", "add", nil).call(103, "probe:a", "push", nil))
		r.post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		s.b.send(1, both)
		s.b.send(1, frames{}.call(201, "probe:a", "add", nil).call(202, "sums:a", "add", nil).call(203, "sums:a", "add", nil).call(204, "probe:a", "push", nil))
		next := s.meet()
		defer next.workers.Close()
		w, _ := next.resume(3, s.session, map[string]bool{"rooms:a": false}, protocol.Seen{Topic: "", Offset: 1})
		if !slices.Contains(w.Missed, protocol.Missed{Topic: "", Missed: true}) {
			t.Errorf("%+v: the client has pushes of the other side", w)
		}
		if a, b := next.n(3, 901, "probe:a"), next.n(3, 902, "sums:a"); a != 3 || b != 2+1+1+2 {
			t.Errorf("%d and %d, want 3 and 6", a, b)
		}
		var refs []uint64
		for _, c := range next.conflicts {
			refs = append(refs, c.Ref)
			if c.Topic != "probe:a" || c.First.Code != protocol.CodeOK || c.Session != s.session {
				t.Errorf("conflict %+v", c)
			}
		}
		if !slices.Equal(refs, []uint64{201, 204}) {
			t.Errorf("conflicts %v, want 201 and 204", refs)
		}
		for _, ref := range []uint64{100, 102, 202, 203} { // an answer was lost: the client asks again
			if next.call(3, ref, "sums:a", "add", nil); next.n(3, 1000+ref, "sums:a") != 6 {
				t.Fatalf("call %d was executed again", ref)
			}
		}
		again := next.successor(Join(next.wholeState(), s.b.copy())) // an old copy arrives a second time
		defer again.workers.Close()
		again.hello(4, "")
		if n := again.n(4, 1, "sums:a"); n != 6 || len(again.conflicts) > 0 {
			t.Errorf("an old copy made %d of 6; conflicts %+v", n, again.conflicts)
		}
	})
}

// TestWhichSessionStays: the session of the side that goes on stays if its client is connected; otherwise the other one does. Rooms are
// told which session ended. A copy that was found on some node has an old session, which does not count.
func TestWhichSessionStays(t *testing.T) {
	for _, c := range []struct {
		name                 string
		connected, found, of bool // of: the session of the other side stays
	}{{"no client here", false, false, true}, {"a client on both sides", true, false, false}, {"an old copy", false, true, false}} {
		run(t, func(t *testing.T, r *rig) {
			s := r.parted(1)
			defer s.close()
			if !c.connected {
				r.post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
			}
			other := s.b.hello(5, "").Session
			s.b.post(envelope.Envelope{Kind: envelope.Reply, Ref: 91, Session: other, FromTopic: "rooms:b", Event: "ok", Flags: envelope.FlagJoined})
			theirs := s.b.wholeState()
			if c.found {
				repeat.Find(theirs)
			}
			next := r.successor(Join(r.wholeState(), theirs))
			defer next.workers.Close()
			time.Sleep(time.Millisecond)
			stays, goes, room := s.session, other, "rooms/b"
			if c.of {
				stays, goes, room = other, s.session, "rooms/a"
			}
			next.entity(func(_ *shard.Worker, p *Entity) {
				if p.s.id != stays {
					t.Errorf("%s: session %+v, want %s", c.name, p.s, stays)
				}
			})
			told := slices.ContainsFunc(next.routed(), func(e sent) bool { return e.Key == room && e.Flags&envelope.FlagLeft != 0 && e.Session == goes })
			if told == c.found {
				t.Errorf("%s: %s heard that its member's session ended: %v", c.name, room, told)
			}
		})
	}
}

// TestDamagedSidesAreJoined: nothing panics, and undamaged parts stay.
func TestDamagedSidesAreJoined(t *testing.T) {
	good := state.Sections{"p/sums:a": {1}}
	bad := state.Sections{"p/sums:a": {0xc1}, sessionSection: []byte("no session"), repeat.Section: {1, 0, 0xc6, 9}, refsSection: {0xc1}}
	for _, pair := range [][2]state.Sections{{good, bad}, {bad, good}, {nil, bad}, {bad, nil}} {
		if next := Join(pair[0], pair[1]); next["p/sums:a"] == nil {
			t.Errorf("of %v: %v", pair, next)
		}
	}
}

// After a split a room asks players whether they are members. The client of a member resumes. If a player is not a member, the room is
// told so.
func TestARoomAsks(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		id := r.hello(1, "").Session
		r.post(envelope.Envelope{Kind: envelope.Reply, Ref: 90, Session: id, FromTopic: "rooms:a", Event: "ok", Flags: envelope.FlagJoined})
		ask := func(topic string) {
			r.post(envelope.Envelope{Kind: envelope.Cast, Topic: topic, FromTopic: topic, From: envelope.RoomKey(topic), Flags: envelope.FlagConfirm})
		}
		ask("rooms:b")
		if got := r.routed(); len(got) != 1 || got[0].Key != "rooms/b" || got[0].Flags&envelope.FlagLeft == 0 || got[0].From != ann || got[0].Session != "" {
			t.Errorf("sent %+v", got)
		}
		ask("rooms:a")
		if h := r.conn(1); h.goaway == nil || h.goaway.Code != protocol.CodeMoved || h.goaway.RetryMS != comeAgain.Milliseconds() {
			t.Errorf("%+v", h)
		}
		ask("rooms:a")
		if got := r.routed(); len(got) > 0 {
			t.Errorf("the session may still resume, and yet %+v", got)
		}
		if h := r.conn(1); h.goaway == nil {
			t.Error("what was said first may be lost")
		}
		r.post(envelope.Envelope{Kind: envelope.Gone, Conn: 1, Node: far})
		ask("rooms:a")
		if got := r.drain(); len(got) > 0 {
			t.Errorf("there is nobody to be told, and yet %+v", got)
		}
		r.resume(2, id, map[string]bool{"rooms:a": false})
	})
}
