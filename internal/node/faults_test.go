//go:build integration

package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/testkit"
)

// leftWith waits until the remaining nodes have a table without the lost one and all copies are complete.
func leftWith(t *testing.T, left []*running) {
	t.Helper()
	testkit.Await(t, "the remaining nodes to agree on a table", func() bool { return agreed(left, len(left)) })
}

// load repeatedly deposits 1 into several accounts until it is stopped. Then it checks the balances.
type load struct {
	t       *testing.T
	players []*gambler
	acked   []atomic.Int64
	stop    chan struct{}
	wg      sync.WaitGroup
	errs    chan error
	nodes   *[]*running
}

// startLoad starts the players. Each of them may connect to all these nodes.
func startLoad(t *testing.T, players int, nodes ...*running) *load {
	t.Helper()
	l := &load{t: t, acked: make([]atomic.Int64, players), stop: make(chan struct{}), errs: make(chan error, players), nodes: &nodes}
	for i := range players {
		at := append(append([]*running{}, nodes[i%len(nodes):]...), nodes[:i%len(nodes)]...)
		l.players = append(l.players, dial(t, fmt.Sprintf("load%d", i), at...))
	}

	for i, p := range l.players {
		l.wg.Go(func() {
			for {
				select {
				case <-l.stop:
					return
				default:
				}

				f, err := p.try("bank:", "deposit", part.NewMap().Int("amount", 1))
				if err != nil {
					if len(l.errs) == 0 {
						l.t.Log(dumpKey(playerKey(p.Player()), *l.nodes))
					}
					l.errs <- fmt.Errorf("%s after %d deposits: %w", p.Player(), l.acked[i].Load(), err)
					return
				}

				if got, want := f.Int("balance"), l.acked[i].Add(1); got != want {
					l.errs <- fmt.Errorf("%s: balance %d after %d deposits", p.Player(), got, want)
					return
				}
			}
		})
	}
	return l
}

// more waits until each player has n more acknowledged deposits.
func (l *load) more(n int64) {
	l.t.Helper()
	start := make([]int64, len(l.acked))
	for i := range start {
		start[i] = l.acked[i].Load()
	}

	testkit.Await(l.t, "more deposits from every player", func() bool {
		if len(l.errs) > 0 {
			l.t.Fatal(<-l.errs)
		}
		for i := range start {
			if l.acked[i].Load() < start[i]+n {
				return false
			}
		}
		return true
	})
}

// judge stops the load and checks that each balance is the sum of the acknowledged deposits.
func (l *load) judge() {
	l.t.Helper()
	close(l.stop)
	l.wg.Wait()

	for i, p := range l.players {
		f := p.call("bank:", "balance", nil)
		if got, want := f.Int("balance"), l.acked[i].Load(); got != want {
			l.t.Errorf("%s: balance = %d, want the acknowledged %d", p.Player(), got, want)
		}
		p.wellTreated()
	}

	select {
	case err := <-l.errs:
		l.t.Error(err)
	default:
	}
}

// owns returns how many partitions a node owns by its own table.
func (r *running) owns() (n int) {
	table := r.router.Table()
	for p := range table.Owner {
		if o, ok := table.OwnerOf(uint16(p)); ok && o == r.router.Self() {
			n++
		}
	}
	return n
}

func TestGateway_LeavesUnderLoad(t *testing.T) {
	nodes := startCluster(t, 3, nil)
	l := startLoad(t, 30, nodes...)
	l.more(20)
	nodes[1].stop()
	l.more(20)
	leftWith(t, []*running{nodes[0], nodes[2]})
	l.more(20)
	l.judge()

	if err := <-nodes[1].done; err != nil {
		t.Fatalf("Run of the drained node = %v, want nil", err)
	}
}

// Nodes are killed and drained, one after another, while partitions are moving.
func TestCluster_ChurnUnderLoad(t *testing.T) {
	nodes := startCluster(t, 3, nil)
	steady := nodes[0]
	l := startLoad(t, 30, steady)
	l.nodes = &nodes
	l.more(5)

	add := func(name string) *running {
		n := start(t, name, func(c *config.Config) { c.Join = []string{steady.Addrs().Gossip} })
		nodes = append(nodes, n)
		return n
	}

	drop := func(n *running) {
		nodes = slices.DeleteFunc(nodes, func(o *running) bool { return o == n })
	}
	defer func() {
		if t.Failed() {
			for _, p := range l.players {
				if p.Connected() {
					t.Log(dumpKey(playerKey(p.Player()), nodes))
				}
			}
		}
	}()

	settled := func() {
		t.Helper()
		leftWith(t, nodes)
		l.more(5)
	}
	owning := func(n *running, min int) func() bool { return func() bool { return n.owns() >= min } }

	four := add("n4")
	testkit.Await(t, "n4 to own a partition", owning(four, 1))
	four.Kill() // it is taking over partitions at this moment
	drop(four)
	settled()

	five := add("n5")
	testkit.Await(t, "n5 to own a partition", owning(five, 1))
	two := nodes[1]
	two.Kill() // it is handing over partitions at this moment
	drop(two)
	settled()

	six := add("n6")
	testkit.Await(t, "n6 to own a partition", owning(six, 1))
	three := nodes[1]
	three.stop() // it leaves while others join
	drop(three)
	settled()

	if err := <-three.done; err != nil {
		t.Fatalf("Run of n3 = %v, want nil", err)
	}

	seven := add("n7")
	testkit.Await(t, "n7 to own a partition", owning(seven, 1))
	five.stop()
	drop(five)
	settled()
	l.judge()

	if s := l.players[0].Stats(); s.Connects != 1 || s.Sessions != 1 {
		t.Fatalf("client stats on the steady node = %+v, want 1 connect and 1 session", s)
	}
}
