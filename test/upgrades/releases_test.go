//go:build integration

package upgrades

import (
	"os"
	"os/exec"
	"path/filepath"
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
	program, err := os.ReadFile("testdata/server/main.go")
	testkit.Must(t, err)

	build := func(name, source string) release {
		// The two modules have different paths after "make rename".
		text := strings.ReplaceAll(string(program), `"`+run(t, root, "go", "list", "-m"), `"`+run(t, source, "go", "list", "-m"))
		binary := filepath.Join(t.TempDir(), name)
		testkit.Must(t, os.WriteFile(binary+".go", []byte(text), 0o600))
		run(t, source, "go", "build", "-ldflags=-s", "-o", binary, binary+".go")
		return release{name: name, binary: binary}
	}
	return build("old", testkit.PredecessorSource(t, root)), build("new", root)
}
