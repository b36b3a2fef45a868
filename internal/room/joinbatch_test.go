package room

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/state"
)

func TestJoinBatch_CoalescesBurst(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const wait = 100 * time.Millisecond
		players := 0
		join := func(n, answers int, why string) {
			t.Helper()
			for range n {
				players++
				r.Post(call(fmt.Sprint("p", players), 1, "join", nil))
			}
			if got := len(r.of(envelope.Reply)); got != answers {
				t.Fatalf("%s: replies = %d, want %d", why, got, answers)
			}
		}

		join(1, 1, "the first member")
		r.home(func(_ *shard.Worker, h *Entity) { h.deps.JoinBatchWait = wait })
		join(minMembersForBatching.Value()-1, minMembersForBatching.Value()-1, "a small room")
		join(joinBatchSize.Value()-1, 0, "a burst of joins")
		join(1, joinBatchSize.Value(), "a full batch")

		if r.Copy()[state.MemberPrefix+fmt.Sprint("p", players-1)] == nil {
			t.Error("a member is missing on the copy")
		}

		r.Post(call("ann", 1, "join", nil))
		r.Post(leave("ann", 2))
		if got := r.of(envelope.Reply); len(got) != 2 || got[0].Ref != 1 || r.Copy()[state.MemberPrefix+"ann"] != nil {
			t.Fatalf("replies = %+v, want join before leave, and ann removed", got)
		}

		join(1, 0, "the last join of a burst")
		time.Sleep(wait)
		synctest.Wait()
		join(0, 1, "the batch timed out")
		join(1, 1, "a client that joins one player after the other")
	})
}

// In this game each join is announced to the others. So each new member must be attached before the next push.
func TestJoinBatch_NotOvertakenByPush(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for i := range minMembersForBatching.Value() + joinBatchSize.Value() {
			if i == minMembersForBatching.Value() {
				r.home(func(_ *shard.Worker, h *Entity) { h.deps.JoinBatchWait = time.Minute })
				r.Drain()
			}
			r.Post(call(fmt.Sprint("p", i), 1, "join", nil))
		}

		attached := 0
		for _, s := range r.Drain() {
			if s.Kind == envelope.RollCall {
				envelope.Open(&s.Envelope, func(page *stream.RollCall) { attached += len(page.Conns) })
			}
			if s.Kind == envelope.Push && s.Member() != fmt.Sprint("p", minMembersForBatching.Value()+attached-1) {
				t.Fatalf("the join of %s is announced after %d were attached", s.Member(), attached)
			}
		}

		if attached != joinBatchSize.Value() {
			t.Errorf("attached members = %d, want joinBatchSize", attached)
		}
	})
}
