package trivia

import (
	"testing"
	"time"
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
