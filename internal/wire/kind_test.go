package wire

import "testing"

func TestKinds(t *testing.T) {
	for k := range Kind(12) {
		if known := k >= KindHello && k <= KindPulse; known == (k.String() == "unknown") {
			t.Errorf("Kind(%d).String = %q, want unknown exactly for undefined kinds", k, k)
		}
	}
}
