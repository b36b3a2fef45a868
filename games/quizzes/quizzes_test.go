package quizzes

import (
	"strings"
	"testing"

	"gamed/game/gametest"
	"gamed/games/trivia"
)

func TestBuiltInSets(t *testing.T) {
	if n := len(General()); n < 24 {
		t.Errorf("len(General()) = %d, want at least 24", n)
	}
	if len(Names()) < 3 {
		t.Errorf("Names = %v, want at least 3 sets", Names())
	}

	for _, name := range Names() {
		s, err := Named(name)
		if err != nil {
			t.Fatalf("Named(%q): %v", name, err)
		}

		seen := map[string]bool{}
		for _, q := range s.Questions {
			choices := map[string]bool{}
			for _, c := range q.Choices {
				choices[strings.ToLower(c)] = true
			}
			if seen[q.Text] || q.Text == "" || len(choices) != 4 || len(q.Choices) != 4 {
				t.Errorf("%s: question %q has choices %q, want a unique text and four distinct choices", name, q.Text, q.Choices)
			}
			seen[q.Text] = true
		}

		w := gametest.New(t, trivia.Game())
		if got := w.Player("host").OK("trivia:friday", "open", s.Payload()).Int("questions"); got != int64(len(s.Questions)) {
			t.Errorf("%s: opened %d questions, want %d", name, got, len(s.Questions))
		}
	}

	if _, err := Named("nothing"); err == nil || !strings.Contains(err.Error(), "general") {
		t.Errorf("Named of an unknown set = %v, want an error that lists the sets", err)
	}
}
