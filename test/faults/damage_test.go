//go:build integration

package faults

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit/tier"
)

// TestBitFlips_LoseNoBalance kills all three nodes repeatedly. Each time one random bit flips in one node's files. All balances must
// be right after each start, and the cluster must become healthy again. GAMED_MINUTES ends it earlier.
func TestBitFlips_LoseNoBalance(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	s.must(s.wake())

	dice := random(t, 0)
	names := s.nodes.Names()
	restarts := 0
	for restarts < size(3, 200) && (tier.SoakTime() == 0 || time.Since(s.began) < tier.SoakTime()) {
		s.must(s.cutPower(names...))
		victim := names[dice.IntN(len(names))]
		file, err := s.flipBit(dice, victim)
		s.must(err)

		at := time.Now()
		s.must(errors.Join(s.startDamaged(victim, file), s.nodes.StartAll(t.Context(), without(names, victim)...)))
		s.must(s.wake())
		s.must(s.whole(t.Context(), at))
		s.must(s.awaitCompleteDisks()) // before that, the next bit would make a second bad disk
		restarts++
	}

	repairs, err := filepath.Glob(filepath.Join(s.dir, "*", "data", "entities.damaged-*"))
	s.must(err)
	s.note("%d restarts; the present directories were repaired %d times", restarts, len(repairs))
}

// TestStaleDisk_CausesNoRollback rolls the entity files of one node back to an earlier snapshot. Those files are intact, so only
// the other disks reveal that they are stale. Afterwards that node alone must have every account.
func TestStaleDisk_CausesNoRollback(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	entities := filepath.Join(s.dataDir("a"), "entities")
	old := t.TempDir()
	s.must(errors.Join(s.wake(), s.cutPower("a", "b", "c")))
	s.must(os.CopyFS(old, os.DirFS(entities)))
	s.must(s.powerOn("a", "b", "c"))
	s.must(errors.Join(s.wake(), s.cutPower("a", "b", "c")))

	s.must(errors.Join(os.RemoveAll(entities), os.CopyFS(entities, os.DirFS(old))))
	s.must(s.powerOn("a", "b", "c"))
	s.must(s.checkBalances())

	s.must(s.cutPower("a", "b", "c"))
	s.must(s.nodes.Start(t.Context(), "a", cluster.StartOptions{}))
	s.must(s.recover("a"))
	s.must(s.checkBalances())
}

// TestGracefulRestart_WithCrash stops one of three nodes, and then kills another. When the first is back, these two serve everybody
// without an operator. That needs the vote of the stopped node, and its files.
func TestGracefulRestart_WithCrash(t *testing.T) {
	s := withStore(t, "files", 3, 0)
	s.must(s.wake())
	s.must(s.terminate("a"))
	s.must(s.wake())

	leader, _ := s.leader()
	s.must(s.cutPower(leader))
	s.must(s.nodes.StartAll(t.Context(), "a"))
	s.must(s.wake())
}
