package game

import (
	"fmt"
	"testing"
)

func TestRefusal_HidesTheTextAroundIt(t *testing.T) {
	if got := errorAnswer(fmt.Errorf("key=SECRET: %w", errJoinFirst)).Text; got != errJoinFirst.Error() {
		t.Errorf("Text = %q, want %q", got, errJoinFirst)
	}
}
