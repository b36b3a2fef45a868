package cli

import (
	"testing"

	"gamed/client"
	"gamed/internal/part"
)

func TestDescribePush(t *testing.T) {
	for _, tc := range []struct {
		topic, event string
		p            *part.Map
		want         string
	}{
		{"chat:x", "said", part.NewMap().Text("from", "ann").Text("text", "hi\nthere"), "[chat:x] ann: hi there"},
		{"chat:x", "joined", part.NewMap().Text("player", "bob"), "[chat:x] bob joined"},
		{"", "degraded", part.NewMap().Bool("on", false), "the cluster is healthy again"},
		{"", "strange", part.NewMap().Int("a", 1), `< - strange {"a":1}`},
		{"chat:x", "said", part.NewMap().Int("from", 1), `< chat:x said {"from":1}`},
	} {
		if got := (Program{}).DescribePush(tc.topic, tc.event, client.Payload(tc.p.Payload())); got != tc.want {
			t.Errorf("DescribePush(%q, %q) = %q, want %q", tc.topic, tc.event, got, tc.want)
		}
	}
}
