package cli

import (
	"strings"
	"testing"

	"gamed/internal/admin"
)

func TestCheck_ShowsLimits(t *testing.T) {
	for name, tc := range map[string]struct {
		limits []admin.Limit
		found  bool
	}{
		"room": {[]admin.Limit{{Name: "connections", Limit: 1000, Used: 849}, {Name: "memory_bytes", Limit: 0, Used: 5 << 30},
			{Name: "outbox_bytes", Limit: 7, Used: -1}}, false},
		"no room":   {[]admin.Limit{{Name: "connections", Limit: 1000, Used: 850}}, true},
		"a client":  {[]admin.Limit{{Name: "outbox_bytes", Limit: 100, Used: 99, By: "slow-1"}}, false},
		"of memory": {[]admin.Limit{{Name: "memory_bytes", Limit: 16 << 30, Used: 15 << 30}}, true},
	} {
		tm := newTerminal("GAMED_SERVER=" + adminPort(t, &source{ready: true, limits: tc.limits}))
		tm.run("check")
		if strings.Contains(tm.out.String(), "LIMIT") {
			t.Errorf("%s: the limits are printed without --limits:\n%s", name, tm.out.String())
		}

		tm.run("check", "--limits")
		text := tm.out.String()
		if found := strings.Contains(text, "! node a: "+tc.limits[0].Name+":"); found != tc.found {
			t.Errorf("%s: warning printed = %v, want %v:\n%s", name, found, tc.found, text)
		}
		for _, l := range tc.limits {
			if i := strings.Index(text, "\n"+l.Name+" "); i < 0 || !strings.Contains(text[i:], l.By) {
				t.Errorf("%s: %s is not shown:\n%s", name, l.Name, text)
			}
		}
	}
}
