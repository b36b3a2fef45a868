package trivia

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/games/bank"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// stand is the player part of one member who answers for a whole stand of a stadium. Each answer is one addition to a real tally.
type stand struct{}

type roar struct {
	Round string
	Seed  uint64
	Size  int
}

func (*stand) roar(c *game.PlayerContext, in roar) (out struct{ Counts [2]int64 }, _ error) {
	random := rand.New(rand.NewPCG(in.Seed, 0))
	for range in.Size {
		choice := random.IntN(2)
		if !crowd.Add(c, in.Round, choice, 1) {
			return out, game.Refuse(protocol.CodeTooLate, "closed")
		}
		out.Counts[choice]++
	}
	return out, nil
}

// Ten islands play while their bridges lose, duplicate and delay cues and sums, rooms crash, and islands are cut off. The lead, heads,
// branches and tallies are the real ones. Most answers come from stands; a few real contestants on each island play for the prize.
func TestSimIslands(t *testing.T) {
	for seed := range tier.Seeds(t, 1, tier.SoakTime()) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			if tier.IsFull() {
				simulate(t, seed, 50, 50_000)
			} else {
				simulate(t, seed, 2, 100)
			}
		})
	}
}

// withStands returns trivia with the event roar.
func withStands() game.Game {
	g := Game()
	stands := crowd.Branched(game.Game{Name: g.Name, Room: g.Room, PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(game.On("roar", (*stand).roar))})
	contestants := g.Player
	g.PlayerParts = game.OutliveRoom
	g.Player = func(id string) game.Player {
		return part.NewKind(*contestants(id).Capabilities(), func() part.Player {
			return &either{Player: contestants(id).New(), stand: stands.Player(id).New()}
		})
	}
	return g
}

// answers are those that an island has acknowledged, and how many of them came after the result.
type answers struct {
	counts [2]int64
	late   int
}

func simulate(t *testing.T, seed uint64, branches, size int) {
	a := newArchipelago(t, branches, 10, withStands(), bank.Game())
	a.random = rand.New(rand.NewPCG(seed, 1))
	a.trouble = 5
	a.addBridge(a.islands[0])
	question := Question{Text: "?", Choices: []string{"a", "b", "right"}, Answer: 2, Seconds: 2}
	const prize = 1_000_003
	a.pass(3 * time.Second)
	a.host.OK(a.topic, "open", Show{Questions: slices.Repeat([]Question{question}, 3), Prize: prize, IsManual: true}.Payload())
	a.pass(3 * time.Second)

	fans := map[*shore][]fan{}
	stands := map[*shore]map[string]fan{}
	for _, s := range a.islands {
		fans[s] = []fan{a.join(s.World, "ann"), a.join(s.World, "bob")}
		stands[s] = map[string]fan{}
		for i := 0; len(stands[s]) < branches; i++ {
			p := s.Player(fmt.Sprint("stand", i))
			topic := p.OK(a.topic, "branch", nil).Text("topic")
			stands[s][topic] = fan{p, topic}
		}
	}

	var lead struct{ Game []byte }
	var state room
	if game.Payload(a.hub.State(game.Address{Topic: a.topic})).Decode(&lead) != nil || game.Payload(lead.Game).Decode(&state) != nil {
		t.Fatal("the lead's state cannot be read")
	}

	given := map[int64]map[string]*answers{1: {}, 2: {}, 3: {}}
	results := map[int64]result{}
	total := int64(0)

	play := func() {
		a.pass(tick)
		if a.stage().Has("result") {
			var r result
			_ = a.stage().Value("result").Payload.Decode(&r) // a result without islands fails below
			results[int64(r.Q)] = r
		}

		for i, s := range a.islands {
			if isQuiet := seed%2 == 1 && len(results) == 0; !isQuiet && a.random.IntN(map[bool]int{false: 1500, true: 300}[s.isCut]) == 0 {
				s.isCut = !s.isCut
			}
			if a.random.IntN(100) == 0 {
				s.Crash(game.Address{Topic: []string{a.topic, a.topic + ".0"}[i%2]})
				a.hub.Crash(game.Address{Topic: a.topic})
			}

			for _, p := range fans[s][0].Pushes() {
				if p.Event != "question" {
					continue
				}

				q := p.Int("q")
				mine := &answers{}
				given[q][s.name] = mine
				for _, f := range fans[s] {
					f.Call(f.topic, "answer", reply(q, 2))
				}

				for topic, f := range stands[s] {
					var out struct{ Counts [2]int64 }
					code, p := f.Call(topic, "roar", roar{roundName(state.Run, strconv.FormatInt(q, 10)), seed + uint64(i), size})
					if code == protocol.CodeOK && p.Decode(&out) == nil {
						mine.counts[0], mine.counts[1] = mine.counts[0]+out.Counts[0], mine.counts[1]+out.Counts[1]
						if _, isSolved := results[q]; isSolved {
							mine.late++
						}
					}
				}
			}
		}
	}

	// During a stoppage the room defers the host's command, and still shows the previous result.
	isAtResultOrOver := func(q int) bool {
		stage := a.stage()
		return stage.Text("phase") == "over" || stage.Text("phase") == "result" && stage.Int("q") == int64(q)
	}

	for step, event := range []string{"start", "next", "next", "next"} {
		a.does(event, "{}")
		for i := 0; !isAtResultOrOver(step + 1); i++ {
			play()
			if a.stage().Text("phase") == "approval" { // an island with finalists is cut off
				a.does("approve", "{}")
			}
			if i > 3000 {
				t.Fatalf("the show makes no progress; status: %s", a.does("status", "{}"))
			}
		}
	}

	for _, s := range a.islands {
		s.isCut = false
	}

	for range 200 {
		a.trouble = 0
		play()
		for _, s := range a.islands {
			s.isCut = false
		}
	}

	for q, r := range results {
		var want [2]int64
		for _, name := range r.Islands[min(1, len(r.Islands)):] {
			mine := given[q][name]
			want[0], want[1] = want[0]+mine.counts[0], want[1]+mine.counts[1]
			if mine.late > 0 || mine.counts[0]+mine.counts[1] != int64(branches*size) {
				t.Errorf("question %d: counted island %s has %+v, want all answers and none late", q, name, *mine)
			}
		}
		total = max(total, want[0]+want[1])
		if [2]int64(r.Counts[:2]) != want || r.Counts[2] != int64(2*len(r.Islands)-2) {
			t.Errorf("question %d: counts = %v, want %v and two correct answers per island of %v", q, r.Counts, want, r.Islands)
		}
	}

	if all := int64(len(a.islands) * branches * size); seed%2 == 1 && total != all { // no island was cut off in the first question
		t.Errorf("the largest result has %d answers, want %d", total, all)
	}

	var won winners
	_ = a.stage().Value("winners").Payload.Decode(&won) // a decoding error fails the checks below
	var counted []string                                // a player who was excused from all three questions cannot win
	for _, r := range results {
		counted = append(counted, r.Islands...)
	}

	paid := int64(0)
	for s, here := range fans {
		wantsShare := slices.Contains(won.Islands, s.name) && slices.Contains(counted, s.name)
		for _, f := range here {
			paid += f.balance()
			if (f.balance() == won.Share) != wantsShare {
				t.Errorf("balance of %s on island %s = %d, want a share: %v; winners: %+v", f.Name(), s.name, f.balance(), wantsShare, won)
			}
		}
	}

	if len(results) != 3 || paid > prize || paid != won.Count*won.Share {
		t.Errorf("results = %d, paid = %d, winners = %+v; want 3 results and count*share paid, within the prize", len(results), paid, won)
	}
	t.Logf("the largest result has %d answers of stands; the winners are on %v", total, won.Islands)
}

// either is a contestant, but lets a stand handle the event roar.
type either struct {
	part.Player
	stand part.Player
}

func (e *either) OnCall(c *part.Context, m *part.Message) {
	if m.Event == "roar" {
		e.stand.OnCall(c, m)
	} else {
		e.Player.OnCall(c, m)
	}
}
