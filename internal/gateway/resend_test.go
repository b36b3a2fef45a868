package gateway

import (
	"testing"
	"time"

	"gamed/protocol"
)

func TestCall_RetriedAfterMove(t *testing.T) {
	var c openCalls
	now := time.Now()
	c.admitCalls(now, protocol.AppendCall(nil, 1, "bank:", "deposit", nil), nil)
	c.collectForResend()
	for i, want := range []bool{false, true, false} {
		after := time.Duration(i+1) * 2 * time.Second
		if late := c.expireOldCalls(now.Add(after), callTimeout, nil); late != want {
			t.Errorf("expireOldCalls after %v = %v, want %v", after, late, want)
		}
	}
}
