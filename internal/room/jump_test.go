package room

import (
	"testing"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// startedAt returns the room's owner in a partition that has last started from the store in this term.
func (r *rig) startedAt(term uint64, stored state.Sections) *rig {
	next := newRig(r.t)
	r.t.Cleanup(next.Close)
	next.ref = r.ref + 100*term
	next.SetStartTerm(term)
	next.TakeOver(stored)
	return next
}

// resumeBob reports whether Bob has missed pushes, and the offset from which he gets the stream.
func (r *rig) resumeBob(conn uint64, seen int64) (hasMissed bool, offset int64) {
	r.t.Helper()
	reply, attach := r.resume("bob", conn, seen)
	return reply.Flags.Has(envelope.FlagMissed), int64(attach.Offset)
}

// A power cut undoes push 2, which Bob has. Others push before he is back, he loses socket after socket, and the room moves.
func TestJump_EarlierReaderGetsState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.ok("ann", "say", text("kept"))
		owner := r.startedAt(5, r.Copy())
		owner.ok("ann", "say", text("new"))
		owner.ok("ann", "say", text("new"))

		var offset int64
		for conn := range uint64(3) {
			var hasMissed bool
			if hasMissed, offset = owner.resumeBob(40+conn, 2); !hasMissed {
				t.Errorf("resume %d from offset 2 has missed nothing, want state", conn+1)
			}
			owner = owner.startedAt(5, owner.Copy())
		}
		if hasMissed, _ := owner.resumeBob(50, offset); hasMissed {
			t.Error("after a move, a resume from the new offset has missed pushes; want no second jump")
		}
	})
}

// The relay closes Bob's socket. Its report may not count, because the store may have an earlier socket of his.
func TestJump_PlayClockWaitsForMembers(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.home(func(w *shard.Worker, h *Entity) {
			h.beginMessage()
			h.ensureClock()
			h.dirty |= dirtyClock
			h.finishMessage(w)
		})

		for historyTerm, want := range map[uint64]attendance{0: present, 5: awaited} {
			r.startedAt(historyTerm, r.Copy()).home(func(_ *shard.Worker, h *Entity) {
				if got := h.members.byName["bob"].attendance; got != want {
					t.Errorf("with the start term %d, Bob's attendance = %d, want %d", historyTerm, got, want)
				}
			})
		}
	})
}

func TestJump_OnceForDetachPoint(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.SetStartTerm(5)
		r.ok("bob", "join", nil)
		r.ok("ann", "say", text("reuses an offset"))
		stored := r.Copy()
		bob := state.MemberPrefix + "bob"
		stored[bob] = wire.AppendUint(wire.AppendUint(wire.AppendStr(stored[bob], ""), 1), 0) // as 0.5.0 writes it

		owner := r.startedAt(5, r.startedAt(5, stored).Copy())
		if hasMissed, offset := owner.resumeBob(40, 1); !hasMissed || offset>>32 != 1 {
			t.Errorf("after two moves, Bob has missed pushes = %v at offset %#x; want true, after one jump", hasMissed, offset)
		}
	})
}

// The store has lost the room, in which Bob had got to offset 2. His entity joins again for him, and he loses that socket before its state.
func TestResume_ReadmittedMemberGetsState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "say", text("of the new room"))
		r.ref = membership.StateRefBase
		r.ok("bob", "join", nil)
		r.ok("ann", "say", text("has offset 2 too"))
		if hasMissed, _ := r.resumeBob(40, 2); !hasMissed {
			t.Error("a resume from the lost room's offset has missed nothing, want state")
		}
	})
}

// The store had the room, but not Bob's join. Once he has an offset of the new history, a failover must cost him no state.
func TestResume_ReadmittedMemberGetsReplayAfterJump(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		owner := r.startedAt(5, r.Copy())
		owner.ref = membership.StateRefBase
		owner.ok("bob", "join", nil)
		owner.ref = 9000
		_, offset := owner.resumeBob(40, -1)

		for i, seen := range []int64{1, offset - 1, offset} {
			owner = owner.startedAt(5, owner.Copy())
			if hasMissed, _ := owner.resumeBob(41+uint64(i), seen); hasMissed != (seen != offset) {
				t.Errorf("resume from %d of %d: missed = %v", seen, offset, hasMissed)
			}
		}
	})
}

// Bob's player starts from the store while his gateway repeats HELLO. The first request has been answered with a replay.
func TestResume_RepeatMayAskForState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("bob", "join", nil)
		r.resume("bob", 40, 0)
		if reply, _ := r.resume("bob", 40, -1); !reply.Flags.Has(envelope.FlagMissed) {
			t.Errorf("reply = %+v, want FlagMissed", reply)
		}
	})
}
