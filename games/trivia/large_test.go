package trivia

import (
	"slices"
	"testing"
	"time"

	"gamed/game"
)

// largeRoster has only a length.
type largeRoster struct{ game.Roster }

func (largeRoster) Len() int { return largeShow }

// In a large show the count waits for as long as the question took to reach everybody, but not for ever.
func TestALateQuestionIsOpenForItsWholeTime(t *testing.T) {
	asked := time.Unix(1000, 0)
	for _, delay := range []time.Duration{0, 3 * time.Second, 8 * time.Second} {
		var r room
		r.open(three, asked)
		r.start(asked)
		handle := func(after time.Duration, f func(*game.Context)) (closes time.Duration, collects []string) {
			c := &game.Context{Frame: game.Frame{At: asked.Add(after)}, Roster: largeRoster{}}
			f(c)
			for _, e := range c.Outcome().Effects {
				switch e.Kind {
				case game.EffectTimer:
					closes = after + e.After
				case game.EffectCollect:
					collects = append(collects, e.Name)
				}
			}
			return closes, collects
		}
		closes, collects := handle(0, r.asked)
		if closes != 10*time.Second+grace+maxDelay || !slices.Equal(collects, []string{heardRound(r.run, 1)}) {
			t.Fatalf("without news the question closes after %v; collected: %q", closes, collects)
		}
		closes, _ = handle(delay, func(c *game.Context) { r.Collected(c, collects[0], game.Tally{}) })
		if want := 10*time.Second + grace + min(delay, maxDelay); closes != want {
			t.Errorf("a question that took %v closes after %v, want %v", delay, closes, want)
		}
	}
}
