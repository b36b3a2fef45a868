//go:build integration

package arch

import (
	"os/exec"
	"strings"
	"testing"
)

// A server with another number of partitions could not read any stored data, so the simulator's build tag must never produce one.
func TestFewPartitions_ServerDoesNotCompile(t *testing.T) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), "go", "build", "-tags=fewpartitions", "-o", t.TempDir(), "../../cmd/gamed").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "node/partitions.go") {
		t.Errorf("go build -tags=fewpartitions: %v: %s\nwant an error in node/partitions.go", err, out)
	}
}
