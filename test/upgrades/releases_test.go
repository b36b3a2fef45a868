//go:build integration

package upgrades

import (
	"os/exec"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

func TestMain(m *testing.M) {
	testkit.TakeTurn()
	testkit.Main(m, 4)
}

// root is the source of this build.
const root = "../.."

// run runs a command in a directory, and returns its standard output.
func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// release is testdata/server, compiled with one version of gamed.
type release struct{ name, binary string }

func buildReleases(t *testing.T) (old, next release) {
	t.Helper()
	old = release{name: "old", binary: testkit.BuildAlarmServer(t, root, testkit.PredecessorSource(t, root))}
	next = release{name: "new", binary: testkit.BuildAlarmServer(t, root, root)}
	return old, next
}
