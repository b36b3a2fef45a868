package trivia

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game/gametest"
	"gamed/internal/testkit/tier"
)

func TestIsland_ScreenShowsCountdown(t *testing.T) {
	a := newArchipelago(t, 2, 1)
	a.begin(Rules{HasPages: true})
	a.pass(3 * time.Second)
	stage := a.islands[0].Player("screen").OK(a.topic, "stage", nil)
	if left := stage.Value("question").Int("closes_in_ms"); stage.Text("phase") != "question" || left < 6500 || left > 7000 {
		t.Errorf("stage on the island = %s, want a question with 7 s left", stage)
	}
}

// randomShow plays a show that a seed determines, and records what its players, screen, host and export get.
type randomShow struct {
	*archipelago
	dice        *rand.Rand
	worlds      []*gametest.World
	fans        []fan
	gone        map[string]bool // banned by an operator, or erased
	unavailable []string        // from the host's last status
	transcript  []observation

	// An erasure removes a member and may push the stage at the same moment. With branches, MemberCount is about a second old then.
	hasJustErased bool
}

type observation struct {
	text        string
	unavailable []string
}

func (o observation) without(unavailable []string) string {
	for _, name := range unavailable {
		o.text = unavailableKeys[name].ReplaceAllString(o.text, "")
	}
	return o.text
}

// layoutKeys matches what may depend on the layout: absolute times, positions in a stream, topics, lists of clusters and random codes.
var layoutKeys = regexp.MustCompile(`"(at|opened_at|closes_at|lag_ms|offset|topic|islands|claim|unavailable)":(\[[^]]*]|"[^"]*"|-?\d+),?`)

// unavailableKeys matches what may differ while the host's status lists it as unavailable.
var unavailableKeys = map[string]*regexp.Regexp{
	"names":    regexp.MustCompile(`,"names":\[\{[^]]*]`),
	"removals": playersKey,
}

var playersKey = regexp.MustCompile(`"players":\d+,`)

// timeLeft matches a countdown, of which the whole seconds are compared.
var timeLeft = regexp.MustCompile(`("closes_in_ms":\d*)\d{3}`)

func (s *randomShow) record(who string, what ...any) {
	text := timeLeft.ReplaceAllString(layoutKeys.ReplaceAllString(fmt.Sprintln(what...), ""), "$1")
	s.transcript = append(s.transcript, observation{text: who + ": " + strings.ReplaceAll(text, ",}", "}"), unavailable: s.unavailable})
}

func (s *randomShow) call(p *gametest.Player, topic, event string, payload any) {
	code, reply := p.Call(topic, event, payload)
	s.record(p.Name(), event, code, gametest.Value{Payload: reply})
}

func (s *randomShow) order(event, format string, args ...any) {
	s.call(s.host, s.topic, event, gametest.JSON(fmt.Sprintf(format, args...)))
	s.observe()
}

// observe waits until the numbers of members have spread, and records what everybody sees.
func (s *randomShow) observe() {
	s.pass(3500 * time.Millisecond)
	var status struct{ Unavailable []string }
	if err := s.does("status", "{}").Payload.Decode(&status); err != nil {
		s.t.Fatal(err)
	}
	s.unavailable = status.Unavailable
	s.call(s.host, s.topic, "status", nil)
	s.call(s.worlds[len(s.worlds)-1].Player("screen"), s.topic, "stage", nil)
	for _, f := range s.fans {
		if s.gone[f.Name()] {
			continue
		}
		s.call(f.Player, f.topic, "me", nil)
		s.call(f.Player, f.topic, "best", nil)
		s.record(f.Name(), "balance", f.balance())
		pushes := f.Pushes()
		slices.SortStableFunc(pushes, func(a, b gametest.Push) int { return strings.Compare(a.Topic, b.Topic) }) // streams are independent
		for _, push := range pushes {
			payload := fmt.Sprint(push.Value)
			if s.hasJustErased {
				payload = playersKey.ReplaceAllString(payload, "")
			}
			s.record(f.Name(), "push", push.Event, payload)
		}
	}
	s.hasJustErased = false
}

func (s *randomShow) worldOf(index int) *gametest.World { return s.worlds[index%len(s.worlds)] }

func (s *randomShow) addFan() {
	f := fan{Player: s.worldOf(len(s.fans)).Player(fmt.Sprint("p", len(s.fans))), topic: s.topic}
	if s.topic != friday {
		f.topic = f.OK(s.topic, "branch", nil).Text("topic")
	}
	s.pass(2 * time.Second) // the names are ordered by whole seconds
	f.OK(f.topic, "join", nil)
	s.call(f.Player, f.topic, "nick", nickname{"Nick " + f.Name()})
	s.fans = append(s.fans, f)
}

// interfere does one random thing between two steps of the show.
func (s *randomShow) interfere(q int) {
	i := s.dice.IntN(len(s.fans))
	switch f := s.fans[i]; s.dice.IntN(7) {
	case 0:
		s.addFan()
	case 1:
		s.order("ban", `{"player":%q}`, f.Name())
	case 2:
		s.order("rename", `{"player":%q,"nick":"Renamed"}`, f.Name())
	case 3:
		s.order("correct", `{"q":%d,"answers":[0,1]}`, q)
	case 4:
		s.worldOf(i).Erase(f.Name())
		s.hasJustErased = true
		s.gone[f.Name()] = true
	case 5:
		s.worldOf(i).Ban(f.Name(), "cheating", 0)
		s.gone[f.Name()] = true
	default:
		s.call(f.Player, f.topic, "leave", nil)
	}
	s.observe()
}

func (s *randomShow) play() {
	flip := func() bool { return s.dice.IntN(2) == 0 }
	rules := Rules{IsManual: true, HasExport: true, NeedsApproval: flip(), HasPages: flip(), HasLobby: flip()}
	if flip() {
		rules.Kind = Points
		rules.Places = s.dice.IntN(3)
	} else {
		rules.Lives = s.dice.IntN(2)
	}
	show := with(rules)
	s.host.OK(s.topic, "open", show.Payload())
	s.pass(time.Second)
	for range 4 {
		s.addFan()
	}
	s.observe()
	s.order("start", "{}")

	for i, question := range show.Questions {
		for _, f := range s.fans {
			in := choice{Q: i + 1, Choice: question.Answer, TookMS: new(float64(4000 + s.dice.IntN(3000)))}
			if s.dice.IntN(4) == 0 {
				in.Choice = s.dice.IntN(2)
			}
			if !s.gone[f.Name()] {
				s.call(f.Player, f.topic, "answer", in)
			}
		}
		s.pass(2 * time.Second)
		s.order([]string{"close", "close", "close", "skip"}[s.dice.IntN(4)], `{"q":%d}`, i+1)
		s.interfere(i + 1)
		s.order("next", "{}")
	}
	s.interfere(len(show.Questions))
	s.order("approve", "{}")
	s.record("export", slices.Sorted(strings.Lines(s.exported())))
}

func playRandomShows(t *testing.T, seed uint64, branches, islands int) (transcript []observation) {
	s := randomShow{archipelago: newArchipelago(t, branches, islands), dice: rand.New(rand.NewPCG(seed, 1)), gone: map[string]bool{}}
	if branches == 0 {
		s.topic = friday
	}
	s.worlds = append(s.worlds, s.hub)
	for _, island := range s.islands {
		s.worlds = append(s.worlds, island.World)
	}
	s.pass(time.Second)
	s.play()
	s.play() // a rematch, with the members of the first show
	return s.transcript
}

func TestShow_SamePlainBranchedAndOverIslands(t *testing.T) {
	for seed := range tier.Seeds(t, tier.Pick(2, 12, 100), 0) {
		want := playRandomShows(t, seed, 0, 0)
		for _, islands := range []int{0, 2} {
			got := playRandomShows(t, seed, 2, islands)
			for i := range min(len(got), len(want)) { // both end with the export, so different lengths cause a mismatch too
				if excused := got[i].unavailable; got[i].without(excused) != want[i].without(excused) {
					t.Errorf("seed %d, with branches and %d islands, line %d:\n got %swant %s", seed, islands, i, got[i].text, want[i].text)
					break
				}
			}
		}
	}
}
