package sim

import (
	"testing"
	"time"

	"gamed/games/trivia"
)

// Small costs creep in unnoticed. Counts need no quiet machine, so each tier guards them. The limits leave less room than one more commit.
func TestSimCost_MessagesOfOnePlayer(t *testing.T) {
	const players, questionTime = 200, 3 * time.Second
	seeds(t, 1, 20, func(w *world) {
		w.buildCluster(3, 0, true, "files")
		host := w.addPhone("host", "trivia:cost", 0)
		question := trivia.Question{Text: "?", Choices: []string{"a", "b"}, Seconds: questionTime.Seconds()}
		w.callAll("open", trivia.Show{Questions: []trivia.Question{question, question},
			Rules: trivia.Rules{Kind: trivia.Points, HasPages: true, HasExport: true, IsManual: true}}, host)

		expect := func(what string, limit float64) {
			w.run(2*questionTime, nil)
			each := float64(w.playerMessages) / players
			w.playerMessages = 0
			t.Logf("%s: %.1f messages", what, each)
			if each > limit {
				w.fail("%s: %.1f messages between nodes for each player, want at most %v", what, each, limit)
			}
		}

		var phones []*phone
		for i := range players {
			phones = append(phones, w.addPhone(playerName(0, i), host.topic, 0))
		}
		w.callAll("join", nil, phones...)
		w.callAll("nick", map[string]string{"nick": "Ann"}, phones...)
		expect("login, join and nickname", 16)

		w.callAll("start", nil, host)
		w.run(time.Second, nil)
		w.callAll("answer", answer{Q: 1}, phones...)
		expect("a question", 7)
	})
}
