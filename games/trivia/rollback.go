package trivia

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"time"

	"gamed/game"
	"gamed/game/crowd"
)

// This file handles a room that has returned to an earlier run. A power cut or a restore can make a hub lose its last "open", while the
// contestants on the islands have begun that run. After a restore it may also have forgotten a prize that the islands have paid.

// mustBeginRun reports whether the room's run replaces the contestant's. A contestant with answers follows the room to an earlier run only
// when that run has continued since. Otherwise a branch that is briefly out of date would delete them.
func (p *contestant) mustBeginRun(s *standing) bool {
	if s.Run == 0 || s.Run >= p.Run {
		return s.Run > p.Run
	}
	return len(p.Answers) == 0 || time.UnixMilli(int64(s.Seq)).After(time.Unix(0, p.Run))
}

// finishedRuns lists the latest runs that a contestant has played to the end, in ascending order. The contestant only watches if one of
// them is played again, because its prize may have been paid.
type finishedRuns []int64

const maxFinishedRuns = 4

func (f finishedRuns) with(run int64) finishedRuns {
	f = append(f, run)
	slices.Sort(f)
	return f[max(0, len(f)-maxFinishedRuns):]
}

func (f finishedRuns) mayContain(run int64) bool {
	return slices.Contains(f, run) || len(f) == maxFinishedRuns && run < f[0]
}

// lastPayout returns what the islands must remember. A payout of version 0.2 has no total, and counts as the whole prize.
func (r room) lastPayout() crowd.Payout {
	for _, p := range slices.Backward(r.Payouts) {
		if p.IsApproved && p.Share > 0 {
			return crowd.Payout{Number: p.Run, Total: cmp.Or(p.Total, math.MaxInt64), Key: p.Division}
		}
	}
	return crowd.Payout{}
}

// divisionKey returns a hash of all that decides who wins how much.
func (r room) divisionKey(b board) string {
	facts := fmt.Appendln(nil, b.Seq, b.Uncounted, r.Winners.Count, r.winningScore(b), r.Banned, r.Prize)
	return fmt.Sprintf("%.8x", sha256.Sum256(facts))
}

// paidBeforeRestore returns how much of this run's prize was awarded in a state that the hub has lost.
func (r room) paidBeforeRestore(c *game.RoomContext, division string) int64 {
	switch last := crowd.ReportedPayout(c); {
	case last.Number < r.Run:
		return 0
	case last.Number > r.Run: // the islands know only the latest payout, so this prize may have been paid too
		return r.Prize
	case last.Key == division: // the same winners get the same shares, and each contestant pays only once
		return 0
	default:
		return min(last.Total, r.Prize)
	}
}
