//go:build integration

package cli

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/cli/subprocess"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// serveProcess starts `gamed serve` on free ports and returns when it has printed its addresses.
func serveProcess(t *testing.T, args ...string) *subprocess.Process {
	t.Helper()
	return testkit.Serve(t, exec.Command("gamed"), args...)
}

// listArchive returns the names in a tar.gz file, one on each line.
func listArchive(t *testing.T, file string) (names string) {
	t.Helper()
	packed, err := os.ReadFile(file)
	testkit.Must(t, err)
	unpacked, err := gzip.NewReader(bytes.NewReader(packed))
	testkit.Must(t, err)

	for archive := tar.NewReader(unpacked); ; {
		header, err := archive.Next()
		if err == io.EOF {
			return names
		}
		testkit.Must(t, err)
		names += header.Name + "\n"
	}
}

// exitCode waits for a process to exit, and returns its exit code.
func exitCode(t *testing.T, p *subprocess.Process) int {
	t.Helper()
	testkit.Await(t, p.Node+" to exit", func() bool { return !p.IsAlive() })
	return p.ExitCode()
}

// gamed runs a command and returns its exit code and output.
func gamed(t *testing.T, args ...string) (code int, out, errs string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "gamed", args...)
	var stdout, stderr buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	_ = cmd.Run() // the exit code reports a failure
	return cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()
}

func TestProcesses_FormClusterAndExit(t *testing.T) {
	t.Parallel()
	tier.SkipUnderRace(t, "it starts processes")
	a := serveProcess(t, "--node", "a")
	testkit.Await(t, "the first node to be ready", func() bool { code, _, _ := gamed(t, "health", "--admin", a.Admin); return code == 0 })
	b := serveProcess(t, "--node", "b", "--join", a.Gossip)
	testkit.Await(t, "both nodes to be healthy", func() bool {
		code, out, _ := gamed(t, "check", "--admin", b.Admin)
		return code == 0 && strings.Contains(out, "2 nodes")
	})

	if code, out, errs := gamed(t, "members", "--admin", a.Admin, "-o", "json"); code != 0 || !strings.Contains(out, `"node":"b"`) ||
		!strings.Contains(out, b.Players) {
		t.Errorf("members: exit code %d, want 0 and node b with its address: %s %s", code, out, errs)
	}
	if code, out, errs := gamed(t, "locate", "player/ann", "--admin", b.Admin); code != 0 || !strings.Contains(out, "PARTITION") {
		t.Errorf("locate: exit code %d, want 0 and a partition: %s %s", code, out, errs)
	}

	file := filepath.Join(t.TempDir(), "bundle.tar.gz")
	if code, out, errs := gamed(t, "debug", "bundle", file, "--admin", b.Admin); code != 0 || strings.Contains(out, "missing") {
		t.Errorf("debug bundle: exit code %d, want 0 and nothing missing: %s %s", code, out, errs)
	}

	list := listArchive(t, file)
	for _, name := range []string{"/a/goroutines.txt", "/b/metrics.txt", "/cluster/table.json"} {
		if !strings.Contains(list, name) {
			t.Errorf("bundle is missing %s:\n%s", name, list)
		}
	}

	if code, _, errs := gamed(t, "serve", "--listen", a.Players); code != cmdkit.ExitUsage || strings.Count(errs, "\n") != 1 ||
		!strings.Contains(errs, a.Players) {
		t.Errorf("port in use: exit code %d, want 2 and one line with the address: %s", code, errs)
	}

	twin := serveProcess(t, "--node", "b", "--join", a.Gossip)
	if code := exitCode(t, twin); code != cmdkit.ExitUsage || !strings.Contains(twin.Log(), "gamed: ") {
		t.Errorf("duplicate node name: exit code %d, want 2 and an error message:\n%s", code, twin.Log())
	}

	for _, p := range []*subprocess.Process{b, a} {
		testkit.Must(t, p.Signal(syscall.SIGTERM))
		if code := exitCode(t, p); code != cmdkit.ExitOK {
			t.Errorf("%s after SIGTERM: exit code %d, want 0", p.Node, code)
		}
	}
}
