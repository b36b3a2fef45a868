package resend

import (
	"time"

	"gamed/internal/base/timing"
)

// Timeout ends the wait for a reply that passes many queues in a row, such as WELCOME. After its deadline, a number of probes must pass
// all queues of the cluster, one after another. So it expires soon after the deadline while the queues are short, and not while the reply
// advances through them. Unlike a [Timer], it does not wait for a stuck worker, a lease or the store. It is not safe for concurrent use.
type Timeout struct {
	checkAt    time.Time
	firstProbe uint64 // the lowest number of a probe that counts next; 0 until the deadline
	probesLeft int
}

// NewTimeout returns a Timeout for a reply that waits in at most this many queues.
func NewTimeout(deadline time.Time, queues int) Timeout {
	return Timeout{checkAt: deadline, probesLeft: queues}
}

// HasExpired sends the probes, so call it several times a second. If prober is nil, they return at once.
func (t *Timeout) HasExpired(now time.Time, prober *Prober) bool {
	if now.Before(t.checkAt) {
		return false
	}

	t.checkAt = now.Add(timing.UrgentResend)
	if t.firstProbe == 0 {
		t.firstProbe = prober.nextNumber()
	}
	for t.probesLeft > 0 && prober.probeAll() >= t.firstProbe {
		t.probesLeft--
		t.firstProbe = prober.nextNumber()
	}
	return t.probesLeft == 0
}
