package room

import (
	"fmt"
	"strings"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// crowd makes the last n of a million players members.
func (r *Entity) crowd(n int) {
	gateways := []envelope.NodeID{{Name: "gamed-1", Boot: 1 << 63}, {Name: "gamed-2", Boot: 1<<63 + 1}}
	r.beginMessage()
	r.members.resetPerMessageState(nil)
	for i := 1_000_000 - n; i < 1_000_000; i++ {
		m := &member{name: fmt.Sprintf("player-%07d", i), session: fmt.Sprintf("%032x", i), node: gateways[i%2], conn: uint64(2 * i),
			joinOffset: 70_000, attachOffset: 70_000, seq: uint64(i)}
		r.members.add(m)
		r.putMemberSection(m)
	}
}

// A room has a million members. Its state must fit into what a copy accepts.
func TestState_MillionMembersFitInCopy(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const n = 20_000
		r.ok("ann", "join", nil)
		r.ok("ann", "leave", nil)

		r.home(func(_ *shard.Worker, h *Entity) {
			h.crowd(n)
			var c state.Change
			h.putAllSections(&c)
			if bytes := c.Len() * (1_000_000 / n); bytes > replica.MaxState || h.members.size*(1_000_000/n) > maxRosterBytes {
				t.Errorf("a million members = %d bytes encoded, %d accounted, want at most MaxState and maxRosterBytes",
					bytes, h.members.size*(1_000_000/n))
			}
			t.Logf("%d bytes a member", c.Len()/n)
			var left int
			for _, m := range h.members.byName {
				h.members.deleteMember(m)
				left++
			}
			if left != n || h.members.size != 0 {
				t.Errorf("deleted members = %d, roster size = %d bytes, want 20000, 0", left, h.members.size)
			}
		})
	})
}

// If the room is full, the next player is told so, and the room continues.
func TestRoom_Full(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		size := 0
		r.home(func(_ *shard.Worker, h *Entity) { size, h.members.size = h.members.size, maxRosterBytes })
		if _, a := r.as("bob", "join", nil); a.Event != string(protocol.CodeBusy) || a.Flags&envelope.FlagJoined != 0 {
			t.Errorf("join of a full room = %s, flags %b, want busy without FlagJoined", a.Event, a.Flags)
		}
		r.ok("ann", "join", nil)
		r.ok("ann", "say", text("goes on"))
		r.home(func(_ *shard.Worker, h *Entity) { h.members.size = size })
		if _, f := r.ok("bob", "join", nil); !strings.Contains(string(f.Raw("members")), "bob") {
			t.Error("bob is not a member after space was freed")
		}
	})
}
