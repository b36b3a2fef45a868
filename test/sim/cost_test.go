package sim

import (
	"runtime"
	"testing"
	"time"

	"gamed/games/trivia"
)

type cost struct {
	meshMessages   float64
	clientBytes    int
	allocatedBytes uint64 // by all nodes, and by the simulator itself
}

func (w *world) costSoFar() cost {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return cost{meshMessages: float64(w.playerMessages), clientBytes: w.clientBytes, allocatedBytes: memory.TotalAlloc}
}

func (c cost) shareSince(before cost, players int) cost {
	return cost{
		meshMessages:   (c.meshMessages - before.meshMessages) / float64(players),
		clientBytes:    (c.clientBytes - before.clientBytes) / players,
		allocatedBytes: (c.allocatedBytes - before.allocatedBytes) / uint64(players),
	}
}

func (c cost) exceeds(limit cost) bool {
	return c.meshMessages > limit.meshMessages || c.clientBytes > limit.clientBytes || c.allocatedBytes > limit.allocatedBytes
}

// Small costs creep in unnoticed. Counts need no quiet machine, so each tier guards them. The limits leave less room than one more commit.
func TestSimCost_OnePlayer(t *testing.T) {
	const players, questionTime = 1000, 3 * time.Second
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(3, 0, true, "files")
		host := w.addPhone("host", "trivia:cost", 0)
		question := trivia.Question{Text: "?", Choices: []string{"a", "b"}, Seconds: questionTime.Seconds()}
		w.callAll("open", trivia.Show{Questions: []trivia.Question{question, question},
			Rules: trivia.Rules{Kind: trivia.Points, HasPages: true, HasExport: true, IsManual: true}}, host)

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
		expect("login, join and nickname", cost{meshMessages: 13.5, clientBytes: 500, allocatedBytes: 76_000})

		w.callAll("start", nil, host)
		w.run(time.Second, nil)
		w.callAll("answer", answer{Q: 1}, phones...)
		expect("a question", cost{meshMessages: 5.5, clientBytes: 1350, allocatedBytes: 38_000})
	})
}
