package persist

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// This file handles a store that knows a larger term than the owner's. Usually the owner has been replaced and learns that in a moment.
// But the larger term may also come from a node that was cut off and then killed, or from before a restart. No table will ever mention that
// term. So the cluster has to raise its own terms above it, or it could never write again.

var errFenced = fmt.Errorf("%w: it knows a newer owner of the partition", store.ErrUnavailable)

// MinTerm returns the largest term that the store knew at the start. A new cluster must begin above it.
func (k *Keeper) MinTerm() uint64 {
	if k == nil {
		return 0
	}
	return k.started
}

// Floor implements core.Store.
func (k *Keeper) Floor() uint64 { return k.floor.Load() }

func raise(v *atomic.Uint64, to uint64) {
	for old := v.Load(); old < to && !v.CompareAndSwap(old, to); {
		old = v.Load()
	}
}

func (k *Keeper) isFenced(part uint16) bool {
	return k.fenced[part].Load() >= k.n.Router.Table().PartTerm[part]
}

// fencedParts returns how many partitions of this node the store refuses, and the term that they must exceed.
func (k *Keeper) fencedParts(t *shard.Table) (parts int, floor uint64) {
	for p, role := range t.Roles(k.n.Router.Self()) {
		if term := k.fenced[p].Load(); role == shard.Owner && term >= t.PartTerm[p] {
			parts, floor = parts+1, max(floor, term+1)
		}
	}
	return parts, floor
}

// tableWait is how long a refused owner waits for a table that explains the refusal.
const tableWait = time.Second

// raiseTerms returns a function that asks for larger terms when the store has refused this node for tableWait. During a split only a
// majority asks. Otherwise the sides would take the database from each other again and again.
func (k *Keeper) raiseTerms() func(context.Context) {
	since := time.Now()
	return func(ctx context.Context) {
		t := k.n.Router.Table()
		if parts, floor := k.fencedParts(t); parts == 0 {
			k.shutOut.Store(false)
			since = time.Now()
		} else if time.Since(since) >= tableWait {
			if k.shutOut.Store(true); !isMajority(t) {
				return
			}
			k.log.Info("the store knows larger terms than the table: all partitions get new terms", "above", floor)
			k.askAll(ctx, t.Nodes, &question{Verb: askRaise, Term: floor})
			since = time.Now()
		}
	}
}

// isMajority reports whether a table has more nodes than may run elsewhere.
func isMajority(t *shard.Table) bool {
	silent := 0
	for _, m := range t.Missing {
		if !m.Dead {
			silent++
		}
	}
	return len(t.Nodes) > silent
}

// silence says when a node was first missed, and in which table.
type silence struct {
	since time.Time
	term  uint64
}

// splitWait is the time in which each side of a split learns how large it is.
const splitWait = 5 * time.Second

// outrankSilent asks for terms above all that a silent node may use. A copy that is cut off becomes an owner, and saves its old states in
// a new term. If it is then restarted, its file would undo all that the first owner has saved since. Only a majority takes larger terms.
// Nodes that have died or are forgotten do not count, so any side can become one.
func (k *Keeper) outrankSilent(t *shard.Table, now time.Time) {
	for _, m := range t.Missing {
		if _, known := k.silent[m.ID]; !known && !m.Dead {
			k.silent[m.ID] = silence{now, t.Term}
		}
	}
	for id, s := range k.silent {
		switch {
		case slices.ContainsFunc(t.Nodes, func(n shard.NodeID) bool { return n.Name == id.Name }): // a node that is back tells its terms
			delete(k.silent, id)
		case !isMajority(t):
		case !slices.Contains(t.Missing, shard.Missing{ID: id}):
			delete(k.silent, id)
			fallthrough
		case now.Sub(s.since) >= splitWait:
			raise(&k.floor, s.term+shard.HistoryMax)
		}
	}
}

// lateWrite is a refused state on its way to the conflict log. Afterwards it stays without its state, so that retries add no rows.
type lateWrite struct {
	store.Late
	at time.Time
}

const (
	maxLate  = 1 << 16 // refused states that are remembered; gamed_store_late_total counts all
	lateKept = 10 * time.Minute
)

// refused handles a record that the store did not take.
func (k *Keeper) refused(l store.Late) {
	if l.StoredTerm <= l.Term || l.Part >= shard.Partitions {
		return
	}
	raise(&k.fenced[l.Part], l.StoredTerm-1)
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := k.late[l.Key]; len(l.State) > 0 && len(k.late) < maxLate && (old == nil || old.Term != l.Term) {
		k.late[l.Key] = &lateWrite{l, time.Now()}
	}
}

// judgeLate puts refused states into the conflict log. It leaves out those of a planned move, because the next owner has them.
func (k *Keeper) judgeLate(now time.Time) {
	var list []store.Late
	k.mu.Lock()
	for key, l := range k.late {
		switch age := now.Sub(l.at); {
		case age > lateKept || l.Term <= k.movedAway[l.Part]:
			delete(k.late, key)
		case age > 3*tableWait && l.State != nil: // raiseTerms has had its turn
			list = append(list, l.Late)
			l.State = nil
		}
	}
	k.mu.Unlock()
	for _, l := range list {
		s, _ := replica.Stored(&l.Record) // this node has encoded it
		k.n.Conflict(l.Key, s, fmt.Sprintf("late write: the store refused this state of term %d, because it knows an owner of term %d", l.Term, l.StoredTerm))
	}
}
