package cluster

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/internal/cluster/consensus"
	"gamed/internal/store"
)

// memoryDir is a data directory that outlives its processes.
type memoryDir struct {
	mu  sync.Mutex
	log []byte
}

func (d *memoryDir) Read() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.log
}

func (d *memoryDir) Write(log []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.log = slices.Clone(log)
	return nil
}

// twins are two clusters with the same configuration. The nodes 0 to 2 are the first, and 3 to 5 the second.
type twins struct {
	*world
	dirs [6]memoryDir
}

func formTwins(w *world) *twins {
	t := &twins{world: w}
	for i := range t.dirs {
		t.startAt(i, i, i/3)
	}
	w.within(10*time.Second, "formation of both clusters", t.areWhole)
	return t
}

// startAt starts node i on a host, with the --join of the first or second cluster.
func (t *twins) startAt(i, host, joins int) *simNode {
	return t.startOn(hostOf(host), i, 0, func(o *Options) {
		o.Name = fmt.Sprint("gamed-", i%3+1)
		o.Join = []string{gossipOf(3 * joins)}
		o.Expect = 3
		o.Store = store.InFiles
		o.Dir = &t.dirs[i]
	})
}

func (t *twins) areWhole() bool {
	live := t.live()
	return len(live) == 6 && oneTable(live[:3]...) && oneTable(live[3:]...)
}

// A node of the second cluster gets an address that the first one remembers, as pods do.
func TestReusedAddress_StopsNoNode(t *testing.T) {
	simulate(t, func(w *world) {
		both := formTwins(w)
		w.kill(2)
		w.kill(4)
		both.startAt(4, 2, 1)
		time.Sleep(10 * time.Second)
		both.startAt(2, 6, 0)
		w.within(20*time.Second, "recovery of both clusters after the move", both.areWhole)

		for i := range 3 {
			w.kill(i)
		}
		both.startAt(0, 0, 0)
		time.Sleep(15 * time.Second) // it has no majority, while the second cluster has one
		both.startAt(1, 1, 0)
		both.startAt(2, 6, 0)
		w.within(20*time.Second, "recovery of both clusters after the first restarted", both.areWhole)

		time.Sleep(10 * time.Second)
		for _, n := range w.live() {
			if problems := n.Status().Problems; len(problems) > 0 || len(n.gossip.list.Members()) != 3 {
				t.Errorf("%s: gossip members = %d, problems = %q; want 3 and none", n.self, len(n.gossip.list.Members()), problems)
			}
		}
	})
}

func TestJoin_ExitsOnForeignCluster(t *testing.T) {
	simulate(t, func(w *world) {
		both := formTwins(w)
		for i := 3; i < 6; i++ {
			w.kill(i)
		}

		stray := both.startAt(4, 4, 0)
		w.within(10*time.Second, "exit of the misconfigured node", stray.over)
		if !errors.Is(stray.err, consensus.ErrOtherCluster) || !oneTable(w.nodes[:3]...) {
			t.Errorf("exit error = %v, want ErrOtherCluster and the first cluster intact", stray.err)
		}
	})
}
