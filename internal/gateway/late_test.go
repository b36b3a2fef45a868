package gateway

import (
	"testing"
	"time"

	"gamed/protocol"
)

func TestACallThatFollowedAMoveIsStillRetried(t *testing.T) {
	var c openCalls
	now := time.Now()
	c.keep(now, protocol.AppendCall(nil, 1, "bank:", "deposit", nil), nil)
	c.again()
	for i, want := range []bool{false, true, false} {
		after := time.Duration(i+1) * 2 * time.Second
		if late := c.expire(now.Add(after), openFor, nil); late != want {
			t.Errorf("after %v: late is %v", after, late)
		}
	}
}
