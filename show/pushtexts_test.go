package show

import (
	"testing"

	"gamed/client"
	"gamed/internal/cli"
	"gamed/internal/part"
	"gamed/internal/wire"
)

func TestDescribePush_TriviaEvents(t *testing.T) {
	list := func(texts ...string) part.Payload {
		b := wire.AppendArray(nil, len(texts))
		for _, s := range texts {
			b = wire.AppendStr(b, s)
		}
		return b
	}

	for _, tc := range []struct {
		topic, event string
		p            *part.Map
		want         string
	}{
		{"trivia:x", "question", part.NewMap().Int("q", 1).Int("of", 5).Text("text", "Why?\x1b[2J").Raw("choices",
			list("so", "not")).Int("closes_in_ms", 2500),
			"Question 1 of 5 (2.5 s): Why? [2J\n   1) so\n   2) not"},
		{"trivia:x", "result", part.NewMap().Int("q", 1).Int("answer", 1).Raw("counts", part.PayloadOf([]int64{3, 4})).Int("alive", 4),
			"Question 1: 2) was right. Answers: 1) 3  2) 4. Still in: 4"},
		{"trivia:x", "winners", part.NewMap().Int("count", 2).Int("share", 50).Raw("names", list("ann", "bob")),
			"The show is over: 2 winners, 50 each: ann, bob"},
		{"trivia:x", "winners", part.NewMap().Int("count", 1).Int("share", 50).Raw("names", list("ann")),
			"The show is over: 1 winner, 50 each: ann"},
		{"trivia:x", "winners", part.NewMap().Int("count", 21).Int("share", 5).Raw("names", list("ann")),
			"The show is over: 21 winners, 5 each: ann, …"},
		{"trivia:x", "winners", part.NewMap().Int("count", 0).Int("share", 0).Raw("names", list()), "The show is over: nobody won"},
		{"", "verdict", part.NewMap().Text("topic", "trivia:x").Int("q", 1).Bool("correct", true).Bool("alive", true),
			"Right! You are still in trivia:x"},
		{"", "verdict", part.NewMap().Text("topic", "trivia:x").Int("q", 1).Bool("correct", false).Bool("alive", false),
			"You are out of trivia:x"},
	} {
		if got := (cli.Program{PushTexts: pushTexts}).DescribePush(tc.topic, tc.event, client.Payload(tc.p.Payload())); got != tc.want {
			t.Errorf("DescribePush(%q, %q) = %q\nwant %q", tc.topic, tc.event, got, tc.want)
		}
	}
}
