package gateway

import (
	"testing"
	"time"

	"gamed/internal/resend"
	"gamed/protocol"
)

func TestCall_RetriedAfterMove(t *testing.T) {
	var c openCalls
	now := time.Now()
	c.admitCalls(now, protocol.AppendCall(nil, 1, "bank:", "deposit", nil), nil)
	c.markSent(c.collectAll()[0].frames)
	c.detectLoss(now, resend.Path{})
	for i, want := range []bool{false, true, false} {
		after := time.Duration(i+1) * 2 * time.Second
		if late := c.detectLoss(now.Add(after), resend.Path{}); late != want {
			t.Errorf("detectLoss after %v = %v, want %v", after, late, want)
		}
	}
}
