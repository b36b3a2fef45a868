package cli

import (
	"testing"

	"gamed/game"
	"gamed/internal/part"
	"gamed/protocol"
)

func TestPushesInWords(t *testing.T) {
	list := func(texts ...string) part.Payload {
		b := protocol.AppendArray(nil, len(texts))
		for _, s := range texts {
			b = protocol.AppendStr(b, s)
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
		{"chat:x", "said", part.NewMap().Text("from", "ann").Text("text", "hi\nthere"), "[chat:x] ann: hi there"},
		{"chat:x", "joined", part.NewMap().Text("player", "bob"), "[chat:x] bob joined"},
		{"", "degraded", part.NewMap().Bool("on", false), "the cluster is whole again"},
		{"", "strange", part.NewMap().Int("a", 1), `< - strange {"a":1}`},
		{"chat:x", "said", part.NewMap().Int("from", 1), `< chat:x said {"from":1}`},
	} {
		if got := DescribePush(tc.topic, tc.event, game.Payload(tc.p.Payload())); got != tc.want {
			t.Errorf("%s %s: %q\nwant %q", tc.topic, tc.event, got, tc.want)
		}
	}
}

func TestAdminAddresses(t *testing.T) {
	for addr, want := range map[string]string{"": "http://127.0.0.1:7303", "0.0.0.0:7400": "http://127.0.0.1:7400",
		":7400": "http://127.0.0.1:7400", "[::]:7400": "http://[::1]:7400",
		"node": "http://node:7303", "https://node:443/": "https://node:443", "10.0.0.1:1": "http://10.0.0.1:1"} {
		if got, err := adminURL(addr); err != nil || got != want {
			t.Errorf("%q: %q, %v, want %q", addr, got, err, want)
		}
	}

	for _, addr := range []string{"a:b:c", "node:", "ftp://node:1", "node:1/path"} {
		if got, err := adminURL(addr); err == nil {
			t.Errorf("%q: taken as %q", addr, got)
		}
	}
}
