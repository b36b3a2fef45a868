package trivia

import (
	"slices"
	"time"
)

// This file handles a room that has returned to an earlier run. A power cut or a restore can make a hub lose its last "open", while the
// contestants on the islands have begun that run.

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
