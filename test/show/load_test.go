//go:build integration && unix

package show

import (
	"os/exec"
	"testing"

	"gamed/internal/testkit/tier"
)

// TestLoadTests_MeetLatencyLimits runs make loadtest, which checks its latencies in the full tier.
func TestLoadTests_MeetLatencyLimits(t *testing.T) {
	tier.Require(t, tier.Full)
	program := tier.RequireProgram(t, "make", "make")

	out, err := exec.CommandContext(t.Context(), program, "-C", "../..", "loadtest", "RELEASE_FLAGS=").CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Errorf("make loadtest: %v", err)
	}
}
