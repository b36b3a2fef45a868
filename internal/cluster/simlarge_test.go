//go:build unix

package cluster

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"gamed/internal/testkit/simnet"
	"gamed/internal/testkit/tier"
)

func cpuTime(t *testing.T) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// A large cluster forms, idles cheaply, survives a dead link, loses its leader and heals.
func TestSimLarge(t *testing.T) {
	simulate(t, func(w *world) {
		count := tier.Pick(12, 12, 100)
		expect := func(o *Options) { o.Expect = count }
		for i := range count {
			w.start(i, 3, expect)
		}

		t.Logf("%d nodes formed after %v", count, w.within(30*time.Second, "table with all nodes", w.whole))
		time.Sleep(10 * time.Second)

		const seconds = 5
		before := cpuTime(t)
		time.Sleep(seconds * time.Second)
		idle := (cpuTime(t) - before) / time.Duration(seconds*count) // includes the simulated network
		tier.ReportTime(t, "CPU time per second of an idle node", idle, 30*time.Millisecond)

		last := 1 // the node that is last in each report's list of links
		for i := 1; i < count; i++ {
			if w.nodes[i].self.Boot > w.nodes[last].self.Boot {
				last = i
			}
		}

		table := w.nodes[0].Table()
		w.part([]int{0}, []int{last}, simnet.All)
		time.Sleep(5 * time.Second)
		if !w.whole() || w.nodes[0].Table() != table {
			t.Fatalf("one failed link changed the table or broke the mesh: %s", w.state())
		}
		w.part([]int{0}, []int{last}, 0)

		leader := slices.IndexFunc(w.nodes, func(n *simNode) bool { return n.self.Name == n.Status().Leader })
		w.fell(leader)
		t.Logf("survivors' table after %v", w.within(5*time.Second, "survivors' table", w.whole))
		w.start(leader, 3, expect)
		t.Logf("recovered after %v", w.within(15*time.Second, "table with all nodes", w.whole))
		w.checkOrder()
	})
}
