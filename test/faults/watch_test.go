//go:build integration

package faults

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"gamed/internal/base/wait"
)

// change records that a partition got another owner, as one node saw it.
type change struct {
	part     int
	from, to string
	at       time.Time
}

// watch follows the table of a node. The returned function stops that and returns the changes.
func (w *world) watch(ctx context.Context, node string) (stop func() []change) {
	ctx, cancel := context.WithCancel(ctx)
	var all []change
	var done sync.WaitGroup
	done.Go(func() {
		var owner []string
		for wait.Sleep(ctx, 100*time.Millisecond) {
			s := w.nodes.FetchViews(ctx, node)[0]
			if s.Err != nil {
				continue
			}
			for p := range owner {
				if p < len(s.Owner) && owner[p] != s.Owner[p] {
					all = append(all, change{p, owner[p], s.Owner[p], time.Now()})
				}
			}
			owner = s.Owner
		}
	})

	return func() []change {
		cancel()
		done.Wait()
		return all
	}
}

// movesBetweenNodes leaves out the periods without an owner. A partition whose holders have all dropped out waits for one of them, and has
// not moved if that is its last owner.
func movesBetweenNodes(all []change) (moves []change) {
	lastOwner := map[int]string{}
	for _, c := range all {
		c.from = cmp.Or(c.from, lastOwner[c.part])
		lastOwner[c.part] = c.from
		if c.to != "" && c.to != c.from {
			moves = append(moves, c)
		}
	}
	return moves
}

// history is the list of changes of one partition, in order.
type history []change

func (c history) String() string {
	if len(c) == 0 {
		return "none"
	}
	s := fmt.Sprintf("partition %d: %s", c[0].part, c[0].from)
	for _, one := range c {
		s += fmt.Sprintf(" → %s at %s", one.to, one.at.Format("04:05.0"))
	}
	return s
}

// most returns the partition with the most changes within a period.
func most(all []change, within time.Duration) (most history) {
	by := map[int]history{}
	for _, c := range all {
		last := append(by[c.part], c)
		for c.at.Sub(last[0].at) >= within {
			last = last[1:]
		}
		by[c.part] = last
		if len(last) > len(most) {
			most = slices.Clone(last)
		}
	}
	return most
}
