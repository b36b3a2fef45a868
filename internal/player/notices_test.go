package player

import (
	"fmt"
	"testing"
	"testing/synctest"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// A notice to a large room lets other work pass, but no message to a member overtakes it.
func TestANoticeToALargeRoomComesInSlices(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		id := r.hello(1, "").Session
		r.call(1, 1, "probe:a", "add", nil)
		r.post(envelope.Envelope{Kind: envelope.Reply, Session: id, FromTopic: "probe:a", Flags: envelope.FlagJoined, Notice: 3, Event: "ok"})
		var member state.Change
		r.entity(func(_ *shard.Worker, p *Entity) { p.Whole(&member) })
		const others = 3 * noticeSlice
		for i := range others {
			if err := r.workers.Restore(fmt.Sprint("player/", i), member.Sections()); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		want := func(number uint64, deaf int) {
			if got := len(r.local.Deaf("probe:a", number)); got != deaf {
				t.Errorf("%d members have not heard notice %d, want %d", got, number, deaf)
			}
		}
		r.entity(func(w *shard.Worker, p *Entity) {
			r.local.Notify(w, "probe:a", "news", 4, nil)
			r.local.Notify(w, "probe:a", "news", 5, nil)
			p.Handle(w, &envelope.Envelope{Kind: envelope.Gone, Conn: 99})
			want(5, others)
			w.Later(func(*shard.Worker) { want(4, others-noticeSlice) })
		})
		synctest.Wait()
		want(5, 0)
	})
}
