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

		ReportTime(r, "only an aim", time.Hour, time.Second)
		CheckTime(r, "in time", 3*time.Second, time.Second)
		if r.hasFailed {
			t.Errorf("tier %q: CheckTime failed at exactly the limit, want success", name)
		}

		CheckTime(r, "late", 3*time.Second+1, time.Second)
		if r.hasFailed != wantFailure {
			t.Errorf("tier %q: CheckTime over the limit failed = %v, want %v", name, r.hasFailed, wantFailure)
		}
	}
}

func TestRequireProgram_FailsIfMissing(t *testing.T) {
	r := &recorder{TB: t}
	RequireProgram(r, "no-such-program", "none")
	if !r.hasFailed || r.isSkipped {
		t.Errorf("failed = %v, skipped = %v, want true and false", r.hasFailed, r.isSkipped)
	}
}

func TestParse_RejectsInvalidSettings(t *testing.T) {
	if _, err := Parse("long"); err == nil {
		t.Error("Parse(long) succeeded, want an error")
	}
	for _, text := range []string{"0", "-1", "x"} {
		if _, err := ParseSeed(text); err == nil {
			t.Errorf("ParseSeed(%q) succeeded, want an error", text)
		}
	}
}

func TestSeeds_StartAtRunSeed(t *testing.T) {
	t.Setenv("GAMED_SEED", "7")
	if got := slices.Collect(Seeds(t, 3, 0)); !slices.Equal(got, []uint64{7, 8, 9}) {
		t.Errorf("Seeds = %v, want [7 8 9]", got)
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
