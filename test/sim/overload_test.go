package sim

import (
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/base/sched"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// workTime is how long a call of the game "work" occupies its worker.
const workTime = 10 * time.Millisecond

var workGame = game.Game{Name: "work", Player: game.PlayerOf(game.On("work", func(n *int, _ *game.PlayerContext, _ game.None) (int, error) {
	sched.Sleep(workTime)
	*n++
	return *n, nil
}))}

// workAnswer is the reply to one attempt of a "work" call.
type workAnswer struct {
	sent, answered time.Duration
	isOK           bool
}

// noteWorkAnswer records a reply, and reports whether the call is finished. A client tries a call twice.
func (w *world) noteWorkAnswer(o *call, r wire.Reply) (isOver bool) {
	w.workAnswers = append(w.workAnswers, workAnswer{o.sent, w.now(), r.Status == protocol.CodeOK})
	return r.Status == protocol.CodeOK || o.sent > o.made+100*time.Millisecond
}

// offerWork makes the clients send perSecond calls per second for the duration d, without waiting for replies.
func (w *world) offerWork(clients []*client, perSecond int, d time.Duration) {
	began := w.now()
	for made := 0; w.now() < began+d; w.run(step, nil) {
		for ; made < int((w.now()-began).Seconds()*float64(perSecond)); made++ {
			clients[made%len(clients)].call("work:", "work", nil, 0, nil)
		}
	}
}

// Clients offer four times the load that a worker can serve. In the second scenario its node dies in the middle.
func TestSimOverload_EndsWithSurge(t *testing.T) {
	const capacity, surge = int(time.Second / workTime), 8 * time.Second
	for _, hasFailover := range []bool{false, true} {
		seeds(t, 3, 100, func(w *world) {
			w.build(3, 1, true, "memory")
			w.quiet = true
			w.settle()

			clients := w.clients[:1]
			owner, _ := w.slots[0].machine.Table().OwnerOf(shard.PartitionOf("player/" + clients[0].name))
			began := w.now()
			w.offerWork(clients, 4*capacity, surge/2)
			if hasFailover {
				w.do("kill " + owner.Name[1:])
			}
			w.offerWork(clients, 4*capacity, surge/2)
			w.offerWork(clients, capacity/3, 6*time.Second)
			w.settle()

			var latencies []time.Duration
			for _, a := range w.workAnswers {
				if a.isOK && a.answered < began+surge {
					latencies = append(latencies, a.answered-a.sent)
				}
				if isNormal := a.isOK && a.answered-a.sent < 100*time.Millisecond; !isNormal && a.sent > began+surge+2*time.Second {
					w.fail("call sent over 2 s after the surge = %+v, want ok within 100 ms", a)
				}
			}

			slices.Sort(latencies)
			share, p99 := float64(len(latencies))/float64(capacity)/surge.Seconds(), latencies[len(latencies)*99/100]
			t.Logf("failover %v: %.0f %% of the capacity, p99 %v", hasFailover, 100*share, p99)
			if share < 0.8 || !hasFailover && (share < 0.9 || p99 > 1500*time.Millisecond) {
				w.fail("goodput = %.0f %% of capacity, p99 = %v; want >= 80 %% with a failover, else >= 90 %% and p99 <= 1.5s", 100*share, p99)
			}
		})
	}
}
