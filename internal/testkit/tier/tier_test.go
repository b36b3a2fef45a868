package tier

import (
	"slices"
	"testing"
	"time"
)

// recorder is a test that only records whether it failed or was skipped.
type recorder struct {
	testing.TB
	hasFailed, isSkipped bool
}

func (r *recorder) Attr(string, string)   {}
func (r *recorder) Errorf(string, ...any) { r.hasFailed = true }
func (r *recorder) Fatalf(string, ...any) { r.hasFailed = true }
func (r *recorder) Skipf(string, ...any)  { r.isSkipped = true }

func TestTiming_CheckedOnlyInFullTier(t *testing.T) {
	for name, wantFailure := range map[string]bool{"": false, "quick": false, "ci": false, "full": true} {
		t.Setenv("GAMED_TIER", name)
		r := &recorder{TB: t}

		CheckTime(r, "in time", time.Second, time.Second)
		if r.hasFailed {
			t.Errorf("tier %q: the promised time itself fails", name)
		}

		CheckTime(r, "late", time.Second+1, time.Second)
		if r.hasFailed != wantFailure {
			t.Errorf("tier %q: a late answer fails: %v", name, r.hasFailed)
		}
	}
}

func TestRequireProgram_FailsIfMissing(t *testing.T) {
	r := &recorder{TB: t}
	RequireProgram(r, "no-such-program", "none")
	if !r.hasFailed || r.isSkipped {
		t.Errorf("failed: %v, skipped: %v", r.hasFailed, r.isSkipped)
	}
}

func TestWrongSettingsAreRefused(t *testing.T) {
	if _, err := Parse("long"); err == nil {
		t.Error("the tier long is accepted")
	}
	for _, text := range []string{"0", "-1", "x"} {
		if _, err := ParseSeed(text); err == nil {
			t.Errorf("the seed %s is accepted", text)
		}
	}
}

func TestSeedsBeginWithThatOfTheRun(t *testing.T) {
	t.Setenv("GAMED_SEED", "7")
	if got := slices.Collect(Seeds(t, 3, 0)); !slices.Equal(got, []uint64{7, 8, 9}) {
		t.Errorf("the seeds are %v", got)
	}
}

func TestInFakeTime_PropagatesSkip(t *testing.T) {
	wentOn := false
	t.Run("skips", func(t *testing.T) {
		InFakeTime(t, func(t *testing.T) { t.SkipNow() })
		wentOn = true
	})
	if wentOn {
		t.Error("the test passed although its bubble was skipped")
	}
}
