package sim

import (
	"testing"
	"time"

	"gamed/game"
	"gamed/games/trivia"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
)

// countedKind makes player parts that count how often the room has made them run a hook.
type countedKind struct {
	part.PlayerKind
	hooks map[string]int
}

func (k countedKind) New() part.Player {
	return countedPart{Player: k.PlayerKind.New(), hooks: k.hooks}
}

type countedPart struct {
	part.Player
	hooks map[string]int
}

func (p countedPart) OnStanding(c *part.Context) {
	p.hooks["standing"]++
	p.Player.OnStanding(c)
}

func (p countedPart) DerivedPushes(c *part.Context, since *part.SharedValue) {
	p.hooks["pushes"]++
	sched.Work() // otherwise all verdicts would be ready in no time
	p.Player.DerivedPushes(c, since)
}

func (p countedPart) OnQuery(c *part.Context, event string, arg *part.SharedValue, result *part.Accumulator) {
	p.hooks[event]++
	p.Player.OnQuery(c, event, arg, result)
}

// hostedShow has the rules of "gamed show start".
type hostedShow struct {
	w      *world
	host   *phone
	phones []*phone
	hooks  map[string]int
}

// forHostedShows runs check after the first question of a show, with and without branches.
func forHostedShows(t *testing.T, players int, check func(s *hostedShow)) {
	for _, topic := range []string{"trivia:hosted", "trivia:hosted..2"} {
		t.Run(topic, func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				s := &hostedShow{w: w, hooks: map[string]int{}}
				counted := trivia.Game()
				kindOf := counted.Player
				counted.Player = func(id string) game.Player { return countedKind{PlayerKind: kindOf(id), hooks: s.hooks} }
				w.games = append(w.games, counted)
				w.buildCluster(3, 0, true, "files")

				s.host = w.addPhone("host", topic, 0)
				question := trivia.Question{Text: "?", Choices: []string{"a", "b"}, Seconds: questionTime.Seconds()}
				w.callAll("open", trivia.Show{Questions: []trivia.Question{question, question, question},
					Kind: trivia.Points, HasPages: true, HasExport: true, HasLobby: true, IsManual: true}, s.host)
				for i := range players {
					s.phones = append(s.phones, w.addPhone(playerName(0, i), branchOf(topic, playerName(0, i)), 0))
				}
				w.callAll("join", nil, s.phones...)
				s.ask("start", 1)
				s.awaitResult()
				check(s)
			})
		})
	}
}

// ask opens a question with a command of the host, and lets all players answer.
func (s *hostedShow) ask(command string, q int) {
	s.w.callAll(command, nil, s.host)
	s.w.run(time.Second, nil)
	s.w.callAll("answer", answer{Q: q}, s.phones...)
}

func (s *hostedShow) awaitResult() { s.w.run(questionTime+gracePeriod, nil) }

func TestSimQuestion_PassesOverPlayers(t *testing.T) {
	const players = 500
	forHostedShows(t, players, func(s *hostedShow) {
		clear(s.hooks)
		s.ask("next", 2)
		s.awaitResult()
		t.Log(s.hooks)

		limits := map[string]int{"standing": 1, "pushes": 1, "scores": 1, "progress": 1, "names": 5} // names: every 1.5 s
		for hook, runs := range s.hooks {
			if runs > limits[hook]*players {
				s.w.fail("%q ran %d times for %d players, want at most %d passes", hook, runs, players, limits[hook])
			}
		}
		if s.hooks["pushes"] < players {
			s.w.fail("%d players have derived a verdict, want %d", s.hooks["pushes"], players)
		}
	})
}

// takeWrites returns the mean number of writes to a phone since the last call.
func (s *hostedShow) takeWrites() float64 {
	writes := 0
	for _, p := range s.phones {
		writes += p.conn.writes
		p.conn.writes = 0
	}
	return float64(writes) / float64(len(s.phones))
}

// The first verdicts may overtake the result, and then need a write of their own.
func TestSimQuestion_WritesToPhone(t *testing.T) {
	forHostedShows(t, 300, func(s *hostedShow) {
		s.takeWrites()
		s.ask("next", 2)
		asking := s.takeWrites()
		s.w.messageCost = 500 * time.Microsecond
		s.awaitResult()
		s.w.messageCost = 0
		result := s.takeWrites()
		t.Logf("question and reply: %.2f, result: %.2f", asking, result)
		if asking > 3 || result < 1 || result > 1.25 {
			s.w.fail("a phone gets %.2f writes until its reply, and %.2f for the result, want at most 3 and 1.25", asking, result)
		}
	})
}

func TestSimQuestion_ResultWaitsOnlyForVerdict(t *testing.T) {
	forHostedShows(t, 30, func(s *hostedShow) {
		var arrivals []time.Duration
		for _, p := range s.phones {
			p.onPush = func(push wire.Push) {
				if string(push.Event) == "result" {
					arrivals = append(arrivals, s.w.now())
				}
			}
		}
		expect := func(limit time.Duration) {
			arrivals = nil
			s.awaitResult()
			if len(arrivals) != len(s.phones) || arrivals[len(arrivals)-1]-arrivals[0] > limit {
				s.w.fail("the results have arrived at %v, want %d within %v", arrivals, len(s.phones), limit)
			}
		}

		s.ask("next", 2)
		expect(100 * time.Millisecond)

		s.ask("next", 3)
		s.w.drops = func(e *envelope.Envelope) bool { return e.Flags.Has(envelope.FlagOwnPushes) } // all verdicts from other nodes
		expect(300 * time.Millisecond)
		s.w.drops = nil
	})
}
