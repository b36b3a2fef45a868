package sim

import (
	"runtime"
	"testing"
	"time"

	"gamed/games/trivia"
	"gamed/internal/base/wait"
)

type cost struct {
	clientWrites   float64
	storeWrites    float64 // of entities, on all disks
	allocatedBytes float64 // by all nodes, and by the simulator itself
}

func (w *world) diskUsage() (syncs, writes int) {
	for _, d := range w.disks {
		saves, entities := d.files.Usage()
		syncs += saves
		writes += entities
	}
	return syncs, writes
}

func (w *world) costSoFar() cost {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	_, writes := w.diskUsage()
	return cost{clientWrites: float64(w.clientWrites), storeWrites: float64(writes), allocatedBytes: float64(memory.TotalAlloc)}
}

func (c cost) shareSince(before cost, players float64) cost {
	return cost{
		clientWrites:   (c.clientWrites - before.clientWrites) / players,
		storeWrites:    (c.storeWrites - before.storeWrites) / players,
		allocatedBytes: (c.allocatedBytes - before.allocatedBytes) / players,
	}
}

func (c cost) exceeds(limit cost) bool {
	return c.clientWrites > limit.clientWrites || c.storeWrites > limit.storeWrites || c.allocatedBytes > limit.allocatedBytes
}

// Small costs creep in unnoticed. Counts need no quiet machine, so each tier guards them. The limits leave no room for one more write.
func TestSimCost_OnePlayer(t *testing.T) {
	const players, questionTime = 1000, 3 * time.Second
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(3, 0, true, "files")
		host := w.addPhone("host", "trivia:cost", 0)
		question := trivia.Question{Text: "?", Choices: []string{"a", "b"}, Seconds: questionTime.Seconds()}
		w.callAll("open", trivia.Show{Questions: []trivia.Question{question, question},
			Kind: trivia.Points, HasPages: true, HasExport: true, IsManual: true}, host)

		before := w.costSoFar()
		expect := func(what string, limit cost) {
			w.run(2*questionTime, nil)
			now := w.costSoFar()
			each := now.shareSince(before, players)
			before = now
			t.Logf("%s: %+v", what, each)
			if each.exceeds(limit) {
				w.fail("%s: each player costs %+v, want at most %+v", what, each, limit)
			}
		}

		var phones []*phone
		for i := range players {
			phones = append(phones, w.addPhone(playerName(0, i), host.topic, 0))
		}
		w.callAll("join", nil, phones...)
		w.callAll("nick", map[string]string{"nick": "Ann"}, phones...)
		expect("login, join and nickname", cost{clientWrites: 3.5, storeWrites: 6.5, allocatedBytes: 76_000})

		w.callAll("start", nil, host)
		w.run(time.Second, nil)
		w.callAll("answer", answer{Q: 1}, phones...)
		expect("a question", cost{clientWrites: 4.5, storeWrites: 3.5, allocatedBytes: 38_000})
	})
}

// The nodes have had players, so every partition must find its way back to rest.
func TestSimCost_IdleNode(t *testing.T) {
	const nodes, seconds = 3, 20
	for _, kind := range []string{"files", "database", "memory"} {
		t.Run(kind, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.hasAudit = true
				w.buildCluster(nodes, 0, true, kind)
				for i := range 10 {
					w.callAll("deposit", map[string]int{"amount": 1}, w.addPhone(playerName(0, i), "bank:", 0))
				}
				w.run(15*time.Second, nil)

				wakeUps, active := 0, 0
				w.scheduler.onTurn = func() { wakeUps++ }
				before, _ := w.diskUsage()
				for range seconds * time.Second / wait.Tick {
					w.run(wait.Tick, nil)
					active += w.checkIdlePartitions()
				}
				syncs, _ := w.diskUsage()

				expect := func(what string, total int, limit float64) {
					rate := float64(total) / nodes / seconds
					t.Logf("%s: %.2f", what, rate)
					if rate > limit {
						w.fail("%s for each node and second = %.2f, want at most %v", what, rate, limit)
					}
				}
				expect("wake-ups of goroutines", wakeUps, 170)
				expect("syncs", syncs-before, 0.15)
				expect("ticks of partitions", active, 110) // the search for pending work visits all of them every 10 s
			})
		})
	}
}
