package scenario

import (
	"reflect"
	"testing"
	"time"
)

func TestBotPlan_CoversBehaviorsDeterministically(t *testing.T) {
	total := 0
	for _, w := range behaviorWeights {
		total += w
	}
	if total != 100 {
		t.Errorf("sum of behaviorWeights = %d, want 100", total)
	}

	const open = 2 * time.Second
	right := 0
	wrong := 0
	late := 0
	none := 0
	pairs := 0
	bad := 0
	watched := 0
	for bot := range uint64(2000) {
		p := botPlan{seed: 7, bot: bot}
		a := p.attemptsForQuestion(3, 1, 4, open, false)
		if !reflect.DeepEqual(a, p.attemptsForQuestion(3, 1, 4, open, false)) {
			t.Fatal("two plans with the same seed differ")
		}
		if len(p.attemptsForQuestion(3, 1, 4, open, true)) > 0 {
			watched++
		}

		switch {
		case len(a) == 0:
			none++
			continue
		case len(a) == 2:
			pairs++
		case a[0].after > open+200*time.Millisecond:
			late++
		}

		switch c := a[0].choice; {
		case c == 1:
			right++
		case c == 4:
			bad++
		case c < 0 || c > 4:
			t.Fatalf("choice = %d, want 0 to 4", c)
		default:
			wrong++
		}
	}

	for name, n := range map[string]int{"right": right, "wrong": wrong, "late": late, "none": none,
		"pairs": pairs, "bad": bad, "watched": watched} {
		if n == 0 {
			t.Errorf("no plan has the behavior %q", name)
		}
	}

	if right < 1700 {
		t.Errorf("correct answers = %d of 2000, want at least 1700 so that a show has winners", right)
	}
}
