package knob

import "testing"

func TestBound_ReportsOnlyWhenItHasAnEffect(t *testing.T) {
	b := New("test: items", 100, 1)
	if !b.IsReached(100) || b.Clamp(200) != 100 {
		t.Error("the default does not apply")
	}

	reports := 0
	b.Override(3, func() { reports++ })
	if b.IsReached(2) || b.IsExceeded(3) || b.Clamp(3) != 3 || reports != 0 {
		t.Errorf("a bound of 3 applies too early, with %d reports", reports)
	}
	if !b.IsReached(3) || !b.IsExceeded(4) || b.Clamp(4) != 3 || reports != 3 {
		t.Errorf("a bound of 3 applies too late, or has %d reports, want 3", reports)
	}
}
