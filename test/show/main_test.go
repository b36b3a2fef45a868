package show

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"gamed/test/testkit"
)

var (
	isWanted    = flag.Bool("show.all", false, "run the tests of this package")
	screenshots = flag.String("screenshots", "", "write pictures of every phase to this `FOLDER`")
)

func TestMain(m *testing.M) { testkit.Main(m, 1) }

func long(t *testing.T) {
	t.Helper()
	if !*isWanted {
		t.Skip("NOT TESTED: needs an idle machine and -show.all")
	}
}

// gamed runs a command in a folder and returns its output.
func gamed(t *testing.T, dir string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), testkit.Gamed(t), args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("gamed %v: %v: %s", args, err, &stderr)
	}
	return string(out)
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}
