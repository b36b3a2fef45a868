package quizzes

import (
	"strings"
	"testing"

	"gamed/game/gametest"
	"gamed/games/trivia"
)

func TestBuiltInSets(t *testing.T) {
	if n := len(General()); n < 24 {
		t.Errorf("%d questions of general knowledge, want 24", n)
	}
	if len(Names()) < 3 {
		t.Errorf("sets: %v", Names())
	}

	for _, name := range Names() {
		s, err := Named(name)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		seen := map[string]bool{}
		for _, q := range s.Questions {
			choices := map[string]bool{}
			for _, c := range q.Choices {
				choices[strings.ToLower(c)] = true
			}
			if seen[q.Text] || q.Text == "" || len(choices) != 4 || len(q.Choices) != 4 {
				t.Errorf("%s: %q asked twice, or its choices are not four: %q", name, q.Text, q.Choices)
			}
			seen[q.Text] = true
		}

		w := gametest.New(t, trivia.Game())
		if got := w.Player("host").OK("trivia:friday", "open", s.Payload()).Int("questions"); got != int64(len(s.Questions)) {
			t.Errorf("%s: opened %d questions of %d", name, got, len(s.Questions))
		}
	}

	if _, err := Named("nothing"); err == nil || !strings.Contains(err.Error(), "general") {
		t.Errorf("a set that is not there: %v", err)
	}
}
