package ops

import (
	"fmt"
	"strings"

	"gamed/internal/admin"
	"gamed/internal/base/pending"
)

// diagnosePendingWork returns a warning for the oldest work that is stuck, and a note for the oldest that waits for a known reason. One
// cause usually stops work of several kinds, so more findings would say nothing new.
func diagnosePendingWork(tracker *pending.Tracker) (findings []admin.Finding) {
	if work := oldestWork(tracker, false); work.Age >= pending.StuckAfter {
		findings = append(findings, admin.Finding{Level: admin.Warning, Kind: admin.KindStuck, Text: "work is stuck: " + describeWork(work),
			Todo: "Fix the other findings first. If there are none, run gamed cluster debug bundle, and restart this node."})
	}
	if work := oldestWork(tracker, true); work.Age >= pending.StuckAfter {
		findings = append(findings, admin.Finding{Level: admin.Note, Text: describeWork(work) + " for " + string(work.Reason)})
	}
	return findings
}

func oldestWork(tracker *pending.Tracker, hasReason bool) (oldest pending.Aged) {
	for _, kind := range pending.Kinds {
		if work := tracker.Oldest(kind, hasReason); work.Age > oldest.Age {
			oldest = work
		}
	}
	return oldest
}

func describeWork(work pending.Aged) string {
	subject := "the " + strings.ReplaceAll(string(work.Kind), "_", " ") + " of " + work.Key
	if work.To != "" {
		subject += " to " + work.To
	}
	return fmt.Sprintf("%s has waited %.0f s", subject, work.Age.Seconds())
}
