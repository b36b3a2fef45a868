package cluster

import (
	"strings"
	"testing"
	"time"
)

// With --expect 1, a blank node that finds no cluster bootstraps one. Beside nodes of another release, it would serve empty accounts.
func TestSimVersionConflict_IsReportedAndStartsNoCluster(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(3, nil)
		old := w.live()
		newcomer := w.start(3, 3, func(o *Options) {
			o.Version = "v2"
			o.Expect = 1
			o.wireOffset = WireMax
		})
		time.Sleep(20 * time.Second)

		want := `node gamed-1 runs the incompatible version "v1"`
		if status := newcomer.Status(); status.HasServed || !strings.Contains(status.WhyNotServing, want) {
			w.t.Errorf("status of the new node = %+v, want it to wait because %s", status, want)
		}
		if !oneTable(old...) {
			w.t.Errorf("the old nodes no longer serve as a cluster of three: %s", w.state())
		}

		want = `node gamed-4 runs the incompatible version "v2"`
		if problems := old[0].Status().Problems; len(problems) != 1 || !strings.Contains(problems[0], want) {
			w.t.Errorf("problems of an old node = %q, want %s", problems, want)
		}

		w.kill(3)
		w.within(2*time.Minute, "end of the conflict", func() bool { return len(old[0].Status().Problems) == 0 })
	})
}

// Halfway through an upgrade, a node of the release after the next could link with the upgraded majority.
func TestSimVersionConflict_NoNodeSkipsARelease(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(3, func(o *Options) {
			if o.Name != "gamed-3" { // the leader, gamed-1, must be able to link with the newcomer
				o.wireOffset = 1
			}
		})
		members := w.live()
		newcomer := w.start(3, 3, func(o *Options) { o.wireOffset = 2 })
		time.Sleep(20 * time.Second)

		want := "release " + releaseOfWire(WireMax+1) + " lies between them"
		if status := newcomer.Status(); status.HasServed || !strings.Contains(status.WhyNotServing, want) {
			w.t.Errorf("status of the new node = %+v, want it to wait because %s", status, want)
		}
		if !oneTable(members...) {
			w.t.Errorf("the members no longer serve as a cluster of three: %s", w.state())
		}

		w.kill(2)
		w.start(2, 3, func(o *Options) { o.wireOffset = 1 })
		w.within(2*time.Minute, "table with all nodes, after the last upgrade", w.whole)
	})
}
