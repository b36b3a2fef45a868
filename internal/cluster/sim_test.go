package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"gamed/internal/shard"
)

// All nodes start at once, or one after the other in any order. Each knows the addresses of all.
func TestSimForm(t *testing.T) {
	for name, order := range map[string][]int{"at once": {0, 1, 2, 3, 4}, "backwards": {4, 3, 2, 1, 0}, "mixed": {2, 4, 0, 3, 1}} {
		for _, pause := range []time.Duration{0, 100 * time.Millisecond, 700 * time.Millisecond} {
			t.Run(name+" "+pause.String(), func(t *testing.T) {
				simulate(t, func(w *world) {
					for _, i := range order {
						w.start(i, 5, nil)
						time.Sleep(pause)
					}
					w.within(5*time.Second, "common table", w.whole)
					w.within(10*time.Second, "complete placement", w.placed)
					w.checkOrder()
					w.checkWarnings()
				})
			})
		}
	}
}

// checkWarnings checks that nothing was logged at a higher level than info.
func (w *world) checkWarnings() {
	w.t.Helper()
	for _, n := range w.all {
		n.mu.Lock()
		for _, line := range n.logs {
			if !strings.Contains(line, "level=INFO") {
				w.t.Errorf("%s logged above level info: %s", n.self, line)
			}
		}
		n.mu.Unlock()
	}
}

// All nodes stop at the same time and restart in any order, without any memory of the old cluster.
func TestSimAllRestart(t *testing.T) {
	for name, order := range map[string][]int{"same order": {0, 1, 2, 3, 4}, "other order": {3, 1, 4, 0, 2}} {
		for _, felled := range []bool{false, true} {
			t.Run(name+map[bool]string{true: ", power cut"}[felled], func(t *testing.T) {
				simulate(t, func(w *world) {
					w.form(5, nil)
					time.Sleep(5 * time.Second)
					before := w.nodes[0].Table()

					for i := range w.nodes {
						if felled {
							w.fell(i)
						} else {
							w.kill(i)
						}
					}

					for _, i := range order {
						w.start(i, 5, nil)
						time.Sleep(50 * time.Millisecond)
					}

					w.within(5*time.Second, "common table", w.whole)
					if after := w.nodes[0].Table(); after.Cluster == before.Cluster {
						t.Error("the new cluster has the id of the old one")
					}
					w.checkOrder()
				})
			})
		}
	}
}

// The leader or another node is killed or loses power. Then it restarts.
func TestSimDeath(t *testing.T) {
	for name, c := range map[string]struct {
		node  int
		fell  bool
		limit time.Duration
	}{
		"leader killed": {0, false, time.Second}, "member killed": {3, false, time.Second},
		"leader felled": {0, true, 5 * time.Second}, "member felled": {3, true, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.form(5, nil)
				time.Sleep(10 * time.Second)
				before := w.live()[1].Table()
				began := time.Now()
				gone := w.nodes[c.node].self

				if c.fell {
					w.fell(c.node)
				} else {
					w.kill(c.node)
				}

				t.Logf("survivors' table after %v", w.within(c.limit, "survivors' table", w.whole))
				after := w.live()[0].Table()
				for p := range uint16(shard.Partitions) {
					was, _ := before.OwnerOf(p)
					heir, _ := firstCopy(before, p)
					is, _ := after.OwnerOf(p)
					if was == gone && is != heir || was != gone && is != was {
						t.Fatalf("partition %d: owner %v with copy %v became %v, want only a dead owner replaced, by its copy", p, was, heir, is)
					}
				}

				time.Sleep(20 * time.Second)
				again := w.start(c.node, 5, nil)
				w.within(5*time.Second, "table with the restarted node", w.whole)
				w.within(10*time.Second, "complete placement", w.placed)
				w.checkOrder()

				for _, n := range w.live() {
					if n == again {
						continue
					}
					if dead := n.eventsOf(began, EventDead); len(dead) != 1 {
						t.Errorf("%s: %d EventDead events, want 1: %v", n.self, len(dead), dead)
					}
				}
			})
		})
	}
}

// If two live nodes have the same name, the second one exits. A node that restarts on another host joins quickly.
func TestSimDuplicateName_SecondNodeExits(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(3, nil)
		time.Sleep(time.Minute)
		began := time.Now()
		first := w.nodes[1]
		second := w.startOn(hostOf(8), 1, 3, nil)
		w.set(1, first)
		w.within(5*time.Second, "exit of the duplicate node", second.over)

		if !errors.Is(second.err, ErrDuplicate) {
			t.Errorf("duplicate node's exit error = %v, want ErrDuplicate", second.err)
		}

		time.Sleep(10 * time.Second)
		for _, n := range w.live() {
			if moved, _ := moves(n.tablesSince(began)); moved > 0 || n.over() {
				t.Errorf("%s: moves after a duplicate started = %d, want 0 and the node still running", n.self, moved)
			}
		}

		w.kill(1)
		w.startOn(hostOf(8), 1, 3, nil)
		t.Logf("joined after %v", w.within(5*time.Second, "table with the node on a new host", w.whole))
		w.kill(1)
		w.start(1, 3, nil)
		w.within(5*time.Second, "table with the node on its old host", w.whole)
		w.fell(1)
		w.startOn(hostOf(9), 1, 3, nil)
		t.Logf("joined %v after a power cut", w.within(5*time.Second, "table with the restarted node", w.whole))
		w.checkOrder()
	})
}

// Two nodes start at the same time under the same name. In the end only one of them is left.
func TestSimDuplicateName_SimultaneousStart(t *testing.T) {
	simulate(t, func(w *world) {
		w.form(3, nil)
		w.kill(1)
		a := w.startOn(hostOf(8), 1, 3, nil)
		b := w.startOn(hostOf(9), 1, 3, nil)
		w.within(10*time.Second, "exit of either node", func() bool { return a.over() || b.over() })
		time.Sleep(10 * time.Second)

		if a.over() == b.over() {
			t.Fatalf("both nodes exited (%v, %v), want one survivor", a.err, b.err)
		}
		if a.over() {
			a, b = b, a
		}

		w.set(1, a)
		if !errors.Is(b.err, ErrDuplicate) {
			t.Errorf("exit error = %v, want ErrDuplicate", b.err)
		}
		w.within(5*time.Second, "common table", w.whole)
	})
}
