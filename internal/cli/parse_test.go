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

func TestAdminAddresses(t *testing.T) {
	for addr, want := range map[string]string{"": "http://127.0.0.1:7303", "0.0.0.0:7400": "http://127.0.0.1:7400",
		":7400": "http://127.0.0.1:7400", "[::]:7400": "http://[::1]:7400",
		"node": "http://node:7303", "https://node:443/": "https://node:443", "10.0.0.1:1": "http://10.0.0.1:1"} {
		if got, err := adminURL(addr); err != nil || got != want {
			t.Errorf("adminURL(%q) = %q, %v, want %q", addr, got, err, want)
		}
	}

	for _, addr := range []string{"a:b:c", "node:", "ftp://node:1", "node:1/path"} {
		if got, err := adminURL(addr); err == nil {
			t.Errorf("adminURL(%q) = %q, want an error", addr, got)
		}
	}
}
