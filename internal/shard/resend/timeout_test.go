package resend

import (
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/envelope"
)

// returnProbeOf returns the last probe that went to a node.
func (n *network) returnProbeOf(node envelope.NodeID) {
	n.prober.Returned(node, new(n.prober.peers[node].sent))
}

// expiresWithin calls HasExpired as a gateway does.
func (n *network) expiresWithin(timeout *Timeout, d time.Duration) bool {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if timeout.HasExpired(time.Now(), n.prober) {
			return true
		}
	}
	return false
}

func TestTimeout_WaitsForOneProbeForEachQueue(t *testing.T) {
	withSentMessage(t, func(n *network, _ *Timer) {
		const queues = 3
		timeout := NewTimeout(time.Now().Add(time.Minute), queues)
		if n.expiresWithin(&timeout, time.Minute) || len(n.probes) > 0 {
			n.t.Fatalf("before the deadline it has expired, or sent probes: %v", n.probes)
		}

		for passed := range queues {
			for _, node := range []envelope.NodeID{self, owner} {
				if n.expiresWithin(&timeout, time.Hour) {
					n.t.Fatalf("it has expired after %d probes, while the next is queued on %v", passed, node)
				}
				n.returnProbeOf(node)
			}
		}
		if !n.expiresWithin(&timeout, 2*timing.UrgentResend) {
			n.t.Error("it has not expired after its last probe")
		}
	})
}

// A node that the cluster has left out does not learn that another one is gone.
func TestTimeout_IgnoresNodeWithoutLink(t *testing.T) {
	withSentMessage(t, func(n *network, _ *Timer) {
		n.link = 0
		timeout := NewTimeout(time.Now(), 1)
		if n.expiresWithin(&timeout, time.Minute) {
			n.t.Fatal("it has expired while the probe is queued on this node")
		}
		n.returnProbeOf(self)
		if !n.expiresWithin(&timeout, 2*timing.UrgentResend) {
			n.t.Error("it still waits for a node without a link")
		}
	})
}
