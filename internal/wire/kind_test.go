package wire

import "testing"

func TestKinds(t *testing.T) {
	for k := Kind(0); k < 12; k++ {
		if known := k >= KindHello && k <= KindPulse; known == (k.String() == "unknown") {
			t.Errorf("Kind(%d).String = %q, want unknown exactly for undefined kinds", k, k)
		}
	}
}
