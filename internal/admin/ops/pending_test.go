package ops

import (
	"testing"

	"gamed/internal/admin"
	"gamed/internal/base/pending"
)

func TestPendingWork_WarnsOnlyWithoutAReason(t *testing.T) {
	var tracker pending.Tracker
	for range pending.StuckAfter/pending.SweepInterval + 1 {
		if got := diagnosePendingWork(&tracker); len(got) > 0 {
			t.Fatalf("findings within a minute = %+v, want none", got)
		}
		tracker.Add(pending.Work{Kind: pending.Delivery, Key: "player/ann", To: "player/bob"})
		tracker.Add(pending.Work{Kind: pending.Call, Key: "player/eve", Reason: pending.ForGame})
		tracker.EndSweep()
	}

	const want = "work is stuck: the delivery of player/ann to player/bob has waited 60 s"
	got := diagnosePendingWork(&tracker)
	if len(got) != 2 || got[0].Level != admin.Warning || got[0].Text != want || got[1].Level != admin.Note {
		t.Errorf("findings = %+v, want the warning %q and a note", got, want)
	}
}
