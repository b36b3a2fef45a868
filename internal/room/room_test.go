package room

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/base/budget"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

func members(f part.Fields) (names []string) {
	for _, p := range f.List("members") {
		c := wire.NewCursor(p)
		b, _ := c.Text()
		names = append(names, string(b))
	}
	return names
}

func wantMembers(t *testing.T, f part.Fields, want ...string) {
	t.Helper()
	if got := members(f); !slices.Equal(got, want) {
		t.Fatalf("members %q, want %q", got, want)
	}
}

func TestJoin(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("ann", "say", text("1"))
		all, f := r.ok("bob", "join", nil)
		wantMembers(t, f, "ann", "bob")

		if f.Int("offset") != 1 {
			t.Fatalf("offset = %d, want 1", f.Int("offset"))
		}

		// The socket gets the stream before the other members are told, and the reply comes last.
		if got := kinds(all); got != "[attach→far push→far reply→player/bob]" {
			t.Fatalf("messages = %s, want attach, push, reply", got)
		}
		if a := all[0]; a.Offset != 1 || a.Conn != connOf("bob") || a.From != "bob" || len(a.Payload) != 0 {
			t.Fatalf("Attach = %+v, want bob at offset 1 without a replay", a)
		}
		if p := all[1]; p.From != "bob" || p.Offset != 0 {
			t.Fatalf("announcement = %+v, want no offset and bob excluded", p)
		}
		if a := all[2]; a.Flags&envelope.FlagJoined == 0 || a.FromTopic != topic {
			t.Fatalf("reply = %+v, want FlagJoined and the room's topic", a)
		}

		all, _ = r.ok("ann", "say", text("2"))
		if p := all[0]; p.Kind != envelope.Push || p.Offset != 2 || p.To != far {
			t.Fatalf("message = %+v, want push 2 to the gateway", p)
		}

		all, f = r.ok("bob", "join", nil)
		if f.Bool("fresh") || len(all) != 1 {
			t.Fatalf("a second join sent %s, want only a reply with fresh=false", kinds(all))
		}
		if all[0].Flags&envelope.FlagJoined == 0 {
			t.Fatal("the reply to a second join has no FlagJoined")
		}
	})
}

// The class of an announcement reaches the relays.
func TestAnnouncement_CarriesClass(t *testing.T) {
	broadcast := func(event string, options func(text string) []game.Option) game.Handler[game.None, *game.RoomContext] {
		return game.On(event, func(_ *game.None, c *game.RoomContext, in struct{ Text string }) (game.None, error) {
			c.Broadcast(event, nil, options(in.Text)...)
			return game.None{}, nil
		})
	}

	run(t, func(t *testing.T, r *rig) {
		r.games["club"].Room = forRuntime(game.RoomOf(
			broadcast("latest", func(key string) []game.Option { return []game.Option{game.Latest(key)} }),
			broadcast("droppable", func(string) []game.Option { return []game.Option{game.Droppable(), game.Except("ann")} }),
			broadcast("say", func(string) []game.Option { return nil }),
		))
		r.ok("ann", "join", nil)
		for _, tt := range []struct {
			event, text string
			class       part.Class
			key, except string
		}{
			{"latest", "k", part.ClassLatest, "k", ""},
			{"latest", strings.Repeat("k", part.MaxLatestKey), part.ClassLatest, strings.Repeat("k", part.MaxLatestKey), ""},
			{"latest", strings.Repeat("k", part.MaxLatestKey+1), part.ClassKept, "", ""},
			{"droppable", "", part.ClassDroppable, "", "ann"},
			{"say", "", part.ClassKept, "", ""},
		} {
			all, _ := r.ok("ann", tt.event, text(tt.text))
			p := all[0].Envelope
			if class, key := p.PushClass(); p.Kind != envelope.Push || class != tt.class || key != tt.key || p.From != tt.except {
				t.Errorf("%s %q: class, key = %d, %q in %+v, want %+v", tt.event, tt.text, class, key, p, tt)
			}
		}
	})
}

// A room is notified in order that a member's socket closed and that the member resumed, even if the room has moved meanwhile. It is
// not notified about a socket that was replaced, or that belongs to another session.
func TestRoom_NotifiedOfMemberSockets(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("bob", "join", nil)
		events := func(r *rig) (out []string) {
			for _, s := range r.of(envelope.Push) {
				if len(s.Payload) == 0 { // this Push has only the stream's position
					continue
				}
				p, _ := wire.ParsePush(s.Payload[4:])
				f := part.Payload(p.Payload).Fields()
				out = append(out, string(p.Event)+" "+f.Text("player"))
			}
			return out
		}

		want := func(r *rig, what ...string) {
			r.t.Helper()
			if got := events(r); !slices.Equal(got, what) {
				r.t.Fatalf("pushed %v, want %v", got, what)
			}
		}

		gone := membership.Dropped{Player: "player/ann", Conn: connOf("ann"), Node: far,
			Session: "session-of-ann"}
		for _, other := range []func(e *membership.Dropped){
			func(e *membership.Dropped) { e.Conn = 77 }, func(e *membership.Dropped) { e.Node = here },
			func(e *membership.Dropped) { e.Session = "another" }, func(e *membership.Dropped) { e.Player = "player/eve" },
		} {
			e := gone
			other(&e)
			r.Post(*envelope.Pack(key, &e))
			want(r)
		}

		r.Post(*envelope.Pack(key, &gone))
		want(r, "dropped ann")
		r.Post(*envelope.Pack(key, &gone))
		want(r)
		next := r.successor(r.Copy())
		defer next.Close()

		resume := resume("ann", 50, nil, 0)
		next.Post(resume)
		want(next, "resumed ann")
		next.Post(resume) // its reply was lost, so it comes again
		next.Post(*envelope.Pack(key, &gone))
		want(next)
		gone.Conn = 50
		next.Post(*envelope.Pack(key, &gone))
		want(next, "dropped ann")
		next.Post(leave("ann", 10))
		want(next, "left ann")
		next.Post(*envelope.Pack(key, &gone))
		want(next)
	})
}

func TestLeave(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("bob", "join", nil)
		all, f := r.ok("ann", "leave", nil)
		wantMembers(t, f, "bob")

		if got := kinds(all); got != "[detach→far reply→player/ann]" || all[1].Flags&envelope.FlagLeft == 0 {
			t.Fatalf("messages = %s, want detach and a reply with FlagLeft: %+v", got, all)
		}

		all, _ = r.ok("ann", "kick", text("bob"))
		if got := kinds(all); got != "[detach→far removed→player/bob reply→player/ann]" {
			t.Fatalf("messages = %s, want detach, removed, reply", got)
		}
		if c := envelopetest.As[membership.Removed](&all[1].Envelope); c.Session != "session-of-bob" || c.Topic != topic {
			t.Fatalf("Removed = %+v, want bob's session and the room's topic", c)
		}
		if all, _ = r.ok("ann", "say", text("x")); len(all) != 1 {
			t.Fatalf("messages of an empty room = %s, want only the reply", kinds(all))
		}
	})
}

func TestMember_JoinAndLeaveInOneMessage(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		_, a := r.as("ann", "turn", nil)
		if a.Flags&envelope.FlagJoined != 0 {
			t.Fatal("the reply has FlagJoined, although ann left again")
		}
		r.ok("bob", "join", nil)
		all, a := r.as("bob", "again", nil)
		if a.Flags&envelope.FlagJoined == 0 || kinds(all) != "[detach→far attach→far reply→player/bob]" {
			t.Fatalf("messages = %s, want detach, attach and a reply with FlagJoined", kinds(all))
		}
		next := r.successor(r.Copy())
		defer next.Close()
		_, f := next.ok("bob", "who", nil)
		wantMembers(t, f, "bob")
	})
}

func TestSession_NewReplacesMember(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		e := call("ann", 7, "join", nil)
		e.Session = "another"
		e.Conn = 99
		r.Post(e)

		all := r.Drain()
		if got := kinds(all); got != "[detach→far attach→far push→far reply→player/ann]" || all[0].Conn != connOf("ann") || all[1].Conn != 99 {
			t.Fatalf("messages = %s, want detach of the old connection, attach of the new one, push, reply", got)
		}

		// the leave of the old session
		r.Post(leave("ann", 3))
		if all := r.Drain(); kinds(all) != "[reply→player/ann]" {
			t.Fatalf("the old session's Leave sent %s, want only a reply", kinds(all))
		}

		_, f := r.ok("bob", "who", nil)
		wantMembers(t, f, "ann")
	})
}

func TestSession_End(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("bob", "join", nil)
		e := leave("ann", 3)
		r.Post(e)

		all := r.Drain()
		if got := kinds(all); got != "[detach→far push→far reply→player/ann]" {
			t.Fatalf("messages = %s, want detach, push, reply", got)
		}
		if p, _ := wire.ParsePush(all[1].Payload[4:]); string(p.Event) != "left" {
			t.Fatalf("announced event = %s, want left", p.Event)
		}

		r.Post(e)
		if all := r.Drain(); kinds(all) != "[reply→player/ann]" || all[0].Event != "ok" {
			t.Fatalf("a duplicate Leave sent %s, want only the reply ok", kinds(all))
		}
		if s := r.Copy(); s["m/ann"] != nil || s["m/bob"] == nil {
			t.Fatalf("the copy has %v, want bob but not ann", s)
		}
	})
}

func TestHandler_FailureRollsBack(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for _, name := range []string{"ann", "bob", "cyn", "dan"} {
			r.ok(name, "join", nil)
		}

		r.ok("ann", "say", text("1"))
		all, a := r.as("eve", "boom", nil)
		if a.Event != string(protocol.CodeInternal) || len(all) != 1 {
			t.Fatalf("status = %s, messages = %s, want only the reply internal", a.Event, kinds(all))
		}

		_, f := r.ok("ann", "who", nil)
		wantMembers(t, f, "ann", "bob", "cyn", "dan")
		if f.Int("n") != 1 || f.Int("offset") != 1 {
			t.Fatalf("n, offset = %d, %d, want 1, 1", f.Int("n"), f.Int("offset"))
		}
		if len(r.DeadLetters) != 1 || r.DeadLetters[0].Key != key || r.DeadLetters[0].What != topic+" boom" {
			t.Fatalf("dead letters = %+v, want one for the room's boom", r.DeadLetters)
		}

		all, _ = r.ok("bob", "leave", nil) // the positions in the roster are right too
		if got := kinds(all); got != "[detach→far reply→player/bob]" {
			t.Fatalf("messages = %s, want detach, reply", got)
		}

		_, f = r.ok("ann", "who", nil)
		wantMembers(t, f, "ann", "cyn", "dan")
		r.panicUntilQuarantined()
		r.Drain()
		if _, a = r.as("ann", "who", nil); a.Event != string(protocol.CodeUnavailable) {
			t.Fatalf("status in quarantine = %s, want unavailable", a.Event)
		}

		var whole state.Change
		r.home(func(_ *shard.Worker, h *Entity) { h.Snapshot(&whole) })
		next := r.successor(whole.Sections()) // a replacement does not end the quarantine
		defer next.Close()

		if _, a = next.as("ann", "who", nil); a.Event != string(protocol.CodeUnavailable) || !slices.Equal(next.Quarantined, []string{key}) {
			t.Fatalf("after a replacement: status = %s, Quarantined = %q, want unavailable and the room", a.Event, next.Quarantined)
		}

		time.Sleep(time.Second)
		r.ok("ann", "who", nil)
		next.ok("ann", "who", nil)
	})
}

// panicUntilQuarantined causes panics that no player is to blame for.
func (r *rig) panicUntilQuarantined() {
	for range actor.MaxPanics {
		r.Post(envelope.Envelope{Kind: envelope.Cast, Topic: topic, Event: "boom", From: "club/b", FromTopic: "club:b"})
	}
}

func TestRoom_SurvivesOnePlayersPanics(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		for range 2 * actor.MaxPanics {
			r.as("eve", "boom", nil)
			r.as("mal", "boom", nil)
			r.ok("ann", "who", nil)
		}
		if len(r.DeadLetters) != 2*actor.MaxPanics {
			t.Fatalf("%d panics, want %d for each of two players", len(r.DeadLetters), actor.MaxPanics)
		}

		var whole state.Change
		r.home(func(_ *shard.Worker, h *Entity) { h.Snapshot(&whole) })
		next := r.successor(whole.Sections())
		defer next.Close()

		next.ok("bob", "who", nil)
		if _, a := next.as("eve", "who", nil); a.Event != string(protocol.CodeUnavailable) {
			t.Fatalf("status for a quarantined player after a replacement = %s, want unavailable", a.Event)
		}

		time.Sleep(time.Second)
		r.ok("eve", "who", nil)
	})
}

func TestCall_RetryIsDeduplicated(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		_, first := r.as("ann", "say", text("1"))
		_, left := r.as("ann", "leave", nil)
		next := r.successor(r.Copy()) // the owners of the player and of the room died together
		defer next.Close()

		again := func(a sent, event string, payload part.Payload) {
			t.Helper()
			next.Drain()
			next.Post(call("ann", a.Ref, "who", payload))
			if all := next.Drain(); len(all) != 1 || all[0].Event != string(protocol.CodeConflict) {
				t.Fatalf("a different call with the ref of %s got %+v, want conflict", event, all)
			}
			next.Post(call("ann", a.Ref, event, payload))
			all := next.Drain()
			if len(all) != 1 || !bytes.Equal(all[0].Payload, a.Payload) || all[0].Event != a.Event {
				t.Fatalf("retry of %s got %+v, want %+v", event, all, a)
			}
			if membership := envelope.FlagJoined | envelope.FlagLeft; all[0].Flags&membership != a.Flags&membership {
				t.Fatalf("retry of %s got %+v, want the membership flags of %+v", event, all, a)
			}
		}

		again(left, "leave", nil)
		next.ok("ann", "join", nil)
		_, second := next.as("ann", "say", text("2"))
		again(second, "say", text("2"))
		next.ok("ann", "leave", nil)

		_, f := next.ok("bob", "who", nil)
		if f.Int("offset") != 2 {
			t.Fatalf("offset = %d, want 2", f.Int("offset"))
		}
		_ = first

		// Another session may use the same ref.
		e := call("bob", second.Ref, "say", text("3"))
		next.Post(e)
		if all := next.of(envelope.Reply); len(all) != 1 || bytes.Equal(all[0].Payload, second.Payload) {
			t.Fatalf("another player's call with the same ref got %+v, want its own reply", all)
		}
	})
}

func TestTimer_RetriedAfterHandlerFailure(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("ann", "after", part.NewMap().Int("ms", 100).Payload())
		time.Sleep(200 * time.Millisecond)
		if all := r.of(envelope.Push); len(all) != 0 {
			t.Fatalf("pushes of a timer that panicked = %+v, want none", all)
		}
		r.ok("ann", "say", nil)
		r.ok("ann", "say", nil)
		time.Sleep(entity.RetryEvery)
		if all := r.of(envelope.Push); len(all) == 0 || all[0].Offset != 3 {
			t.Fatalf("pushes after the timer's retry = %+v, want offset 3", all)
		}
	})
}

func TestRoomCall_AlwaysGetsReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("ann", "ask", part.NewMap().Int("times", 4100).Payload())
		time.Sleep(10 * time.Millisecond)
		if n := r.position(); n != 4 {
			t.Fatalf("%d calls failed at once, want 4", n)
		}
		time.Sleep(part.AskTimeout)
		if n := r.position(); n != 4100 {
			t.Fatalf("completed calls = %d, want 4100", n)
		}
	})
}

func (r *rig) position() (n uint64) {
	r.t.Helper()
	r.home(func(_ *shard.Worker, h *Entity) { n = h.stream.Offset() })
	return n
}

func TestJoin_Deferred(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		_, a := r.as("ann", "defer", nil)
		if a.Flags&envelope.FlagJoined == 0 || a.Flags&envelope.FlagClient == 0 {
			t.Fatalf("reply = %+v, want FlagJoined and FlagClient", a)
		}
	})
}

func TestCloseRoom(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for _, name := range []string{"ann", "bob"} {
			r.ok(name, "join", nil)
		}
		r.home(func(w *shard.Worker, h *Entity) { h.CloseRoom(w) })
		if told := len(r.of(envelope.Removed)); told != 2 {
			t.Fatalf("Removed messages = %d, want 2", told)
		}
		_, f := r.ok("cyn", "who", nil)
		wantMembers(t, f)
	})
}

func TestRoom_NotFound(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		e := call("ann", 1, "join", nil)
		e.Key = "nogame/x"
		e.Partition = shard.PartitionOf(e.Key)
		if err := r.Workers.Post(&e); err != nil {
			t.Fatal(err)
		}
		if all := r.Drain(); len(all) != 1 || all[0].Event != string(protocol.CodeNotFound) {
			t.Fatalf("replies = %+v, want one not_found", all)
		}
	})
}

func TestJoin_QueuedCreatesNoRoomUnderMemoryPressure(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		memory := budget.New(100 << 20)
		memory.SetUsed(71 << 20)
		r.deps.Memory = memory
		joinAsHoarder := func(want protocol.Code) {
			t.Helper()
			join := call("eve", 1, "join", nil)
			join.Flags |= envelope.FlagManyTopics
			r.Post(join)
			if replies := r.of(envelope.Reply); len(replies) != 1 || replies[0].Event != string(want) {
				t.Fatalf("replies = %+v, want one with %s", replies, want)
			}
		}

		joinAsHoarder(protocol.CodeBusy)
		r.ok("ann", "join", nil)
		joinAsHoarder(protocol.CodeOK)
	})
}
