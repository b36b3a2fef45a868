package resend

import (
	"maps"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/testkit/tier"
)

var (
	self  = envelope.NodeID{Name: "self", Boot: 1}
	owner = envelope.NodeID{Name: "owner", Boot: 2}
)

const key = "chat/a"

// network is a Router and an Outbox. Its probes return only when the test says so.
type network struct {
	t      *testing.T
	table  *shard.Table
	link   uint64
	isHeld bool
	probes []*LossProbe
	prober *Prober
	path   Path
}

func (*network) Self() envelope.NodeID                      { return self }
func (n *network) Table() *shard.Table                      { return n.table }
func (*network) Mark() uint64                               { return 0 }
func (n *network) Holds(uint64, envelope.Kind, string) bool { return n.isHeld }

func (n *network) ToNode(_ envelope.NodeID, e *envelope.Envelope) error {
	envelope.Open(e, func(p *LossProbe) { n.probes = append(n.probes, p) })
	return nil
}

func (n *network) returnLastProbe(skipped ...string) {
	reply := *n.probes[len(n.probes)-1]
	reply.Skipped.Keys = skipped
	n.prober.Returned(owner, &reply)
}

// expect checks whether a timer becomes due within a minute.
func (n *network) expect(timer *Timer, when string, want bool) {
	n.t.Helper()
	for end := time.Now().Add(time.Minute); !timer.IsDue(time.Now(), n.path) && time.Now().Before(end); {
		time.Sleep(time.Until(timer.Deadline()))
	}
	if got := timer.IsDue(time.Now(), n.path); got != want {
		n.t.Fatalf("%s: IsDue = %v, want %v", when, got, want)
	}
}

func withSentMessage(t *testing.T, f func(n *network, timer *Timer)) {
	tier.InFakeTime(t, func(t *testing.T) {
		n := &network{t: t, table: shard.TableOf(1, owner, self), link: 1}
		n.prober = NewProber(n, func(envelope.NodeID) uint64 { return n.link })
		n.path = Sender{Prober: n.prober, Outbox: n}.ToEntity(envelope.Call, key)
		var timer Timer
		timer.Sent(time.Now(), Normal, n.path)
		f(n, &timer)
	})
}

func TestTimer_WaitsForLaterProbe(t *testing.T) {
	withSentMessage(t, func(n *network, timer *Timer) {
		n.isHeld = true
		n.expect(timer, "in the outbox", false)
		if len(n.probes) > 0 {
			n.t.Error("a probe has left before the message")
		}

		n.isHeld = false
		n.expect(timer, "while the probe is queued", false)
		n.returnLastProbe(key)
		n.expect(timer, "while the receiver is being loaded", false)
		n.returnLastProbe("chat/b")
		n.expect(timer, "after the probe", true)
		timer.Sent(time.Now(), Normal, n.path)
		n.expect(timer, "with a probe that is older than the attempt", false)

		if got := maps.Collect(n.prober.Resends.All); len(got) != 1 || got["call"] != 1 {
			n.t.Errorf("Resends = %v, want one call", got)
		}
	})
}

func TestTimer_IsDueOnNewRoute(t *testing.T) {
	for name, c := range map[string]struct {
		term, link uint64
		want       bool
	}{"same route": {term: 1, link: 1}, "no link": {term: 1}, "new link": {term: 1, link: 2, want: true},
		"new term": {term: 2, link: 1, want: true}} {
		withSentMessage(t, func(n *network, timer *Timer) {
			n.table = shard.TableOf(c.term, owner, self)
			n.link = c.link
			if got := timer.IsDue(time.Now(), n.path); got != c.want {
				n.t.Errorf("%s: IsDue = %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestTimer_BacksOffAfterRejections(t *testing.T) {
	withSentMessage(t, func(n *network, timer *Timer) {
		for _, want := range []int64{250, 500, 1000, 1000} {
			began := time.Now()
			timer.Rejected(began)
			n.expect(timer, "after a rejection", true)
			if got := time.Since(began).Milliseconds(); got != want || len(n.probes) > 0 {
				n.t.Errorf("due after %d ms and %d probes, want %d ms and none", got, len(n.probes), want)
			}
			timer.Sent(time.Now(), Normal, n.path)
		}
	})
}

func TestProber_IsShared(t *testing.T) {
	withSentMessage(t, func(n *network, timer *Timer) {
		time.Sleep(timing.Resend)
		for range 1000 {
			new(*timer).IsDue(time.Now(), n.path)
		}
		if len(n.probes) != 1 {
			n.t.Errorf("1,000 timers have sent %d probes, want 1", len(n.probes))
		}
	})
}
