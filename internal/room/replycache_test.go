package room

import (
	"fmt"
	"testing"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
)

// Members who talk a lot do not make the room's state grow without bound: the oldest calls of all members are forgotten first.
func TestRememberedCallsOfACrowdAreBounded(t *testing.T) {
	var r roster
	r.resetPerMessageState(nil)
	const members = 2000
	for i := range members {
		r.add(&member{name: fmt.Sprint(i), session: "s"})
	}

	gone := map[uint64]bool{}
	order := uint64(0)
	const each = 40 // calls of each member
	for range each {
		for i := range members {
			order++
			m := r.byName[fmt.Sprint(i)]
			cached := cachedReply{name: m.name, session: "s", ref: order, seq: order}
			m.replies = append(m.replies, cached)
			if old, ok := r.enqueueReplyEvictingOldest(&cached); ok {
				gone[old.seq] = true
			}
			if i == 7 {
				r.deleteMember(m) // the member comes back, without its cached replies
				r.add(&member{name: m.name, session: "s"})
			}
		}
	}

	kept := 0
	for _, m := range r.byName {
		for _, cached := range m.replies {
			kept++
			if cached.seq <= order-maxRepliesPerRoom || gone[cached.seq] {
				t.Fatalf("call %d of %d is remembered", cached.seq, order)
			}
		}
	}

	want := maxRepliesPerRoom - maxRepliesPerRoom/members
	if kept < want-1 || kept > maxRepliesPerRoom || len(r.replyQueue) != maxRepliesPerRoom {
		t.Fatalf("%d calls are remembered, want %d", kept, want)
	}
}

// If an answer is lost on its way to the player's entity, only the room can recognize the call.
func TestAnswersStayUntilTheirRefsAreStale(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		for i := range uint64(2 * 128) {
			r.post(call("ann", 1001+i%128, "step", nil))
		}
		if _, f := r.ok("ann", "who", nil); f.Int("n") != 128 {
			t.Errorf("128 calls were executed %d times", f.Int("n"))
		}
		stale := membership.Stale{Player: "player/ann", Session: "session-of-ann", UpTo: 1100, Except: []uint64{1005}}
		r.post(*envelope.Pack(key, &stale))
		for ref, want := range map[uint64]bool{1004: false, 1005: true, 1100: false, 1101: true} {
			cached := cachedReply{name: "ann", session: stale.Session, ref: ref}
			if _, has := r.copy()[cached.sectionName()]; has != want {
				t.Errorf("the copy has ref %d: %v", ref, has)
			}
		}
	})
}
