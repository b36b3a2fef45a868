package consensus

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/base/timing"
)

// A former owner that has agreed to a table still serves reads until it has installed it.
func TestMove_FormerOwnerStaysUntilInstalled(t *testing.T) {
	w := newWorld(t, Config{Copies: 1})
	nodes := w.form("", "", "")
	w.within(time.Minute, "a settled table", w.isSettled)
	slow, other := nodes[1], nodes[0]
	owned := other.table.OwnedBy(slow.cfg.Self)

	slow.isInstallerStuck = true
	w.step(slow, Drain{On: true})
	w.never(timing.Lease, "a former owner is no copy any more, although it may still have its lease", func() bool {
		roles := other.table.Roles(slow.cfg.Self)
		return slices.ContainsFunc(slices.Collect(owned.All), func(p uint16) bool { return !roles[p].IsHolder() })
	})
	if other.table.OwnedBy(slow.cfg.Self) == owned {
		t.Error("no partition has moved")
	}
}
