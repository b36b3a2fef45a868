package room

import (
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// resume continues a member's stream at another connection. seen is the offset that the client names; below 0: it names none. It
// returns the room's reply, and what the gateway got.
func (r *rig) resume(player string, conn uint64, seen int64) (answer sent, attach *sent) {
	r.t.Helper()
	e := resume(player, conn, nil, 0)
	if seen >= 0 {
		e = resume(player, conn, new(uint64(seen)), 0)
	}

	r.Drain()
	r.Post(e)
	for _, s := range r.Drain() {
		switch s.Kind {
		case envelope.Reply:
			answer = s
		case envelope.Attach:
			attach = &s
		default:
		}
	}
	return answer, attach
}

func TestResume(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for range 3 {
			r.ok("ann", "say", text("before"))
		}

		r.ok("bob", "join", nil) // at 3
		for range 4 {
			r.ok("ann", "say", text("after"))
		}

		for i, c := range []struct {
			seen   int64
			want   []uint64
			missed bool
		}{
			{7, nil, false}, {5, []uint64{6, 7}, false}, {3, []uint64{4, 5, 6, 7}, false},
			{1, []uint64{4, 5, 6, 7}, false}, // below the offset at the join, so this one counts
			{-1, nil, true}, {8, nil, true},
		} {
			conn := uint64(40 + i)
			a, at := r.resume("bob", conn, c.seen)
			if a.Event != "ok" || a.Flags.Has(envelope.FlagMissed) != c.missed || at == nil {
				t.Fatalf("seen %d: reply = %+v, Attach = %+v, want ok, an Attach and missed = %v", c.seen, a, at, c.missed)
			}
			if got := offsets(t, at.Payload); !slices.Equal(got, c.want) || at.Conn != conn || at.Offset != 7 {
				t.Fatalf("seen %d: replayed %v at %d, want %v", c.seen, got, at.Offset, c.want)
			}
			if again, at := r.resume("bob", conn, c.seen); again.Flags != a.Flags || at != nil {
				t.Fatalf("seen %d: retried resume got %+v, Attach = %+v, want the same flags and no Attach", c.seen, again, at)
			}
		}

		for range 70 {
			r.ok("ann", "say", text("much"))
		}
		if a, at := r.resume("bob", 51, 7); a.Flags != envelope.FlagMissed || len(at.Payload) != 0 {
			t.Fatal("resume beyond the history: want FlagMissed and no replay")
		}
		if a, at := r.resume("cyn", 52, 7); a.Event != string(protocol.CodeNotFound) || at != nil {
			t.Fatalf("resume of a non-member = %+v, want not_found and no Attach", a)
		}

		all, _ := r.ok("ann", "say", text("x"))
		if got := kinds(all); got != "[push→far reply→player/ann]" {
			t.Fatalf("messages = %s, want push, reply", got)
		}
	})
}

func TestLateGateway_CatchesUp(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "say", text("1"))
		r.SetReachable(far.Name, false)
		r.as("bob", "join", nil)
		r.ok("ann", "say", text("2"))
		time.Sleep(time.Second)
		r.Drain()
		r.SetReachable(far.Name, true)
		time.Sleep(resend.Urgent.Delay(3))

		var at []sent
		for _, s := range r.Drain() {
			if s.Kind == envelope.Attach {
				at = append(at, s)
			}
		}

		if len(at) != 1 || !slices.Equal(offsets(t, at[0].Payload), []uint64{2}) || at[0].Offset != 2 {
			t.Fatalf("Attach messages = %+v, want one that replays push 2", at)
		}
	})
}

func TestLateGateway_DroppedWhenTooFarBehind(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.SetReachable(far.Name, false)
		r.as("bob", "join", nil)
		for range 70 {
			r.ok("ann", "say", text("x"))
		}
		r.SetReachable(far.Name, true)
		time.Sleep(resend.Urgent.Delay(3))
		if out := r.of(envelope.Out); len(out) != 1 || out[0].Flags&envelope.FlagClose == 0 || out[0].Conn != connOf("bob") {
			t.Fatalf("Out messages = %+v, want one that closes bob's connection", out)
		}
	})
}

func TestStream_SendsPositionToRelays(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.SetReachable(far.Name, false)
		r.as("ann", "say", text("lost"))
		time.Sleep(time.Second)
		r.Drain()
		r.SetReachable(far.Name, true)
		time.Sleep(time.Second)

		told := r.of(envelope.Position)
		if len(told) == 0 || told[0].Offset != 1 {
			t.Fatalf("Position messages = %+v, want offset 1", told)
		}

		r.Post(*envelope.Pack(key, &stream.Resend{Node: far}))
		got := r.Drain()
		if len(got) != 2 || got[0].Kind != envelope.Skip || got[0].Offset != 0 || got[1].Offset != 1 || len(got[1].Payload) == 0 {
			t.Fatalf("response to Resend = %+v, want Skip to 0, then push 1", got)
		}

		time.Sleep(5 * time.Second)
		if told := r.of(envelope.Position); len(told) != 0 {
			t.Fatalf("Position messages after the relay caught up = %+v, want none", told)
		}
	})
}

func TestMember_OnDeadNodeWaitsForResume(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.home(func(w *shard.Worker, h *Entity) {
			h.OnTableChanged(w, func(n envelope.NodeID) bool { return n != far })
		})
		all, _ := r.ok("ann", "say", text("x"))
		if len(all) != 2 || envelopetest.As[membership.AskMember](&all[1].Envelope).Session != "session-of-ann" { // ann has a socket
			t.Fatalf("messages = %s, want the reply and AskMember for ann", kinds(all))
		}
		if _, at := r.resume("ann", 9, 0); at == nil || !slices.Equal(offsets(t, at.Payload), []uint64{1}) {
			t.Fatalf("Attach = %+v, want a replay of push 1", at)
		}
	})
}

// wholeState returns the state for the entity that replaces the room's after a panic or a network partition. A copy has less: no open
// calls.
func (r *rig) wholeState() state.Sections {
	r.t.Helper()
	var c state.Change
	r.home(func(w *shard.Worker, h *Entity) {
		if !h.Snapshot(&c) {
			r.t.Error("the room has no state")
		}
		h.OnMoved(w)
	})

	s := state.Sections{}
	if err := s.Apply(c.Append(nil)); err != nil {
		r.t.Fatal(err)
	}
	return s
}

func TestRoom_ContinuesOnNewOwner(t *testing.T) {
	for _, how := range []string{"crash", "replacement"} {
		t.Run(how, func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				r.ok("ann", "join", nil)
				r.ok("bob", "join", nil)
				for range 70 {
					r.ok("ann", "say", text("x"))
				}

				r.ok("ann", "leave", nil)
				r.ok("cyn", "join", nil)
				r.ok("ann", "join", nil)
				r.ok("ann", "after", part.NewMap().Int("ms", 5000).Payload())

				s := r.Copy()
				if how == "replacement" {
					s = r.wholeState()
				}

				next := r.successor(s)
				defer next.Close()

				if got := next.of(envelope.Position); len(got) != 1 || got[0].Offset != 70 || got[0].To != far {
					t.Fatalf("Position messages = %+v, want one with offset 70", got)
				}

				_, f := next.ok("bob", "who", nil)
				wantMembers(t, f, "bob", "cyn", "ann")
				if f.Int("n") != 70 || f.Int("offset") != 70 {
					t.Fatalf("n, offset = %d, %d, want 70, 70", f.Int("n"), f.Int("offset"))
				}
				if _, at := next.resume("bob", 9, 6); at == nil || len(offsets(t, at.Payload)) != 64 {
					t.Fatal("the new owner did not replay the 64 pushes of the history")
				}

				all, _ := next.ok("zed", "say", text("y"))
				if got := kinds(all); got != "[push→far reply→player/zed]" {
					t.Fatalf("messages = %s, want push, reply", got)
				}

				time.Sleep(6 * time.Second)
				if n := next.position(); n != 72 {
					t.Fatalf("offset after the timer = %d, want 72", n)
				}
			})
		})
	}
}

func TestEmptyRoom_IsEvicted(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for _, step := range []struct {
			event string
			wait  time.Duration
			rooms int
		}{{"who", 0, 0}, {"join", time.Hour, 1}, {"leave", 9 * time.Second, 1}, {"who", 3 * time.Second, 0}} {
			r.ok("ann", step.event, nil)
			r.Post(ack("ann", r.ref-1, r.ref))
			time.Sleep(step.wait)
			if n, _ := r.Workers.Entities(); n != step.rooms {
				t.Errorf("%v after %s: %d rooms in memory, want %d", step.wait, step.event, n, step.rooms)
			}
		}
	})
}

// TestReplay_HonorsPlayerLimit: if the pushes exceed the limit, none of them is replayed.
func TestReplay_HonorsPlayerLimit(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		for range 4 {
			r.ok("ann", "say", text("something"))
		}

		ask := func(conn, most uint64) (missed bool, got []uint64) {
			r.Drain()
			r.Post(resume("bob", conn, new(uint64(0)), int(most)))
			for _, s := range r.Drain() {
				switch s.Kind {
				case envelope.Reply:
					missed = s.Flags.Has(envelope.FlagMissed)
				case envelope.Attach:
					got = offsets(t, s.Payload)
				default:
				}
			}
			return missed, got
		}

		if missed, got := ask(50, 1000); missed || len(got) != 4 {
			t.Errorf("within the limit: missed = %v, replay = %v, want false and four pushes", missed, got)
		}
		if missed, got := ask(51, 100); !missed || len(got) != 0 {
			t.Errorf("over the limit: missed = %v, replay = %v, want true and no pushes", missed, got)
		}
	})
}

// TestEmptyRoom_HasNoHistory: no client can resume in an empty room.
func TestEmptyRoom_HasNoHistory(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		for range 4 {
			r.ok("ann", "say", text("something"))
		}
		r.ok("ann", "leave", nil)
		r.home(func(_ *shard.Worker, h *Entity) {
			if n := len(h.stream.Frames()); n > 0 || h.stream.Offset() != 4 {
				t.Errorf("history = %d pushes, offset = %d, want 0, 4", n, h.stream.Offset())
			}
		})
		for name := range r.Copy() {
			if strings.HasPrefix(name, state.PushPrefix) {
				t.Errorf("the copy has %q, want no push sections", name)
			}
		}
	})
}

// The player's owner has died during a resume, and the next one repeats it much later.
func TestResume_RetryMissesNothing(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.resume("bob", 50, 0)
		for range 300 {
			r.ok("ann", "say", text("more than the history has"))
		}
		if a, at := r.resume("bob", 50, 0); a.Event != "ok" || a.Flags != 0 || at != nil {
			t.Errorf("resume on the same socket = %+v, Attach = %+v, want ok without flags or Attach", a, at)
		}
		if a, _ := r.resume("bob", 51, 0); a.Flags != envelope.FlagMissed {
			t.Errorf("resume on another socket = %+v, want FlagMissed", a)
		}
	})
}
