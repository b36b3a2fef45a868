package trivia

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/internal/testkit/tier"
)

// Trivia derives the names of its rounds from its state. Using one twice would panic, and a timer that does so would block the show.
func TestRounds_NoOrderOfEventsReusesAName(t *testing.T) {
	events := []string{"start", "next", "next", "close", "close", "skip", "pause", "resume", "finish", "approve", "abort"}
	for seed := range tier.Seeds(t, tier.Pick(4, 20, 200), 0) {
		dice := rand.New(rand.NewPCG(seed, 1))
		a := newArchipelago(t, 2, 0)
		if seed%2 == 0 {
			a.topic = friday
		}
		a.openOneQuestion()
		ann := a.join(a.hub, "ann")

		for range 500 {
			q := a.stage().Int("q")
			switch dice.IntN(10) {
			case 0:
				show := with(Rules{Kind: Points, HasPages: true, NeedsApproval: true, IsManual: dice.IntN(2) == 0})
				show.Reading = float64(5 * dice.IntN(2))
				a.host.Call(a.topic, "open", show.Payload())
			case 1:
				a.hub.Crash(game.Address{Topic: a.topic})
			case 2:
				a.hub.LoseSockets("ann")
			case 3:
				ann.Call(ann.topic, "answer", reply(q, 1))
			case 4, 5:
				a.hub.Advance(time.Second << dice.IntN(6) / 2)
			default:
				event := events[dice.IntN(len(events))]
				payload := "{}"
				if event == "skip" {
					payload = fmt.Sprintf(`{"q":%d}`, q+dice.Int64N(2))
				}
				a.host.Call(a.topic, event, gametest.JSON(payload))
			}
		}
		if panics := a.hub.Panics(); panics > 0 {
			t.Errorf("seed %d: %d handlers have panicked, want none", seed, panics)
		}
	}
}
