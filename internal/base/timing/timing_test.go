package timing

import (
	"testing"
	"time"
)

func TestDurations_AreInOrder(t *testing.T) {
	const (
		failover      = Lease + Heartbeat
		clientNotices = ClientHeartbeat + 1600*time.Millisecond // the clients of all versions ping, and wait for the pong
	)
	for _, rule := range []struct {
		shorter, longer time.Duration
		otherwise       string
	}{
		{5 * Heartbeat, Lease, "the slowest round trip that keeps a link open cannot renew the lease"},
		{HandlerSuspected, Heartbeat, "the next owner does not learn which handler has frozen a node"},
		{LongStall, failover, "a stall causes a failover, but is no outage"},
		{LongStall, clientNotices, "clients leave a stalled node, and their rooms do not wait for them"},
		{failover, CallWithoutOwner, "calls fail during an ordinary failover"},
		{failover, HelloWithoutOwner, "logins fail during an ordinary failover"},
		{failover, DisconnectWithoutLease, "an election disconnects all clients"},
		{CallWithoutOwner, CallTimeout, "a parked request is rejected before its sender has the new owner"},
		{UrgentResend, RetryGrace, "a room stops waiting before a rejected call is retried"},
		{Resend, HelloWithoutOwner, "a lost HELLO is not resent"},
		{CallResend + 2*CallResend, CallTimeout, "a call that is lost twice fails"},
		{clientNotices + HelloWithoutOwner, ReturnTimeout, "a room continues before the players of a silent node can be back"},
		{DisconnectWithoutLease + HelloWithoutOwner, ReturnTimeout, "a room continues before the players of a cut-off node can be back"},
		{CallTimeout + RetryGrace, InputTimeout, "a round closes before a timed-out answer is retried"},
		{HandlerLoops + failover, InputTimeout, "a round closes without the answers that wait behind an endless loop"},
		{ReturnTimeout, MaxReturnTime, "a crowd gets less time than one player"},
		{MaxReturnTime, DisplacedGrace, "a room waits for players whose sessions have expired"},
	} {
		if rule.shorter >= rule.longer {
			t.Errorf("%v is not below %v, so %s", rule.shorter, rule.longer, rule.otherwise)
		}
	}
}
