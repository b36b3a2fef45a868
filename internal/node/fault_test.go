package node

import (
	"testing"
)

func TestFault_FiresOnceAtItsPoint(t *testing.T) {
	for _, c := range []struct {
		setting string
		at      int // the call of hook("give") at which the fault fires, or 0 for never
	}{{"give:3:kill", 3}, {"give:1:kill", 1}, {"", 0}, {"give", 0}, {"give:x:kill", 0}, {"give:0:kill", 0}, {"give:1:sing",
		0}, {"sealed:1:kill", 0}} {
		kills := 0
		hook := parseFaultHook(c.setting, func() { kills++ })
		if (hook == nil) != (c.at == 0 && c.setting != "sealed:1:kill") {
			t.Fatalf("parseFaultHook(%q) returned a hook: %v, want %v", c.setting, hook != nil, hook == nil)
		}
		for i := 1; hook != nil && i < 10; i++ {
			hook("give")
			if want := c.at > 0 && i >= c.at; (kills == 1) != want {
				t.Fatalf("%q: %d kills after %d calls, want one kill: %t", c.setting, kills, i, want)
			}
		}
	}
}
