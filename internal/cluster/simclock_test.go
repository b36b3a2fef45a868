package cluster

import (
	"testing"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/shard"
)

// Each node in turn is replaced by one with a wrong clock. A node may run entities as soon as it installs a table that contains it, so it
// must have the cluster's time by then. That time must also outlive the nodes that it came from.
func TestSimClock_JoiningNodeAdoptsClusterTime(t *testing.T) {
	for _, skew := range []time.Duration{-time.Hour, -5 * time.Second, 5 * time.Second, time.Hour} {
		t.Run(skew.String(), func(t *testing.T) {
			simulate(t, func(w *world) {
				w.form(3, nil)
				for i := range 3 {
					w.kill(i)
					w.within(10*time.Second, "table without the node", w.whole)
					w.start(i, 3, w.withWrongClock(skew))
					w.within(10*time.Second, "table with the new node", w.whole)
					w.within(time.Minute, "complete placement", w.placed)
				}
			})
		})
	}
}

// withWrongClock sets a node's clock ahead by skew, and checks it at each table that contains the node. The founders have the true time.
func (w *world) withWrongClock(skew time.Duration) func(*Options) {
	const tolerance = 10 * time.Millisecond // a few round trips

	return func(o *Options) {
		o.Clock = clock.New()
		o.Clock.Follow(time.Now().Add(skew), 0, time.Now(), true)

		self := shard.NodeID{Name: o.Name, Boot: o.Boot}
		install := o.OnTable
		o.OnTable = func(t *shard.Table) {
			if offset := time.Until(o.Clock.Of(time.Now())); t.Has(self) && offset.Abs() > tolerance {
				w.t.Errorf("%s installs table %d with a clock that is off by %v, want at most %v", self, t.Term, offset, tolerance)
			}
			install(t)
		}
	}
}
