//go:build integration

package hostile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"gamed/internal/admin"
	"gamed/internal/cli/subprocess"
	"gamed/internal/testkit"
)

// node is one running gamed.
type node struct {
	*subprocess.Process
	t        testing.TB
	forgiven bool // the test expects errors in the log
	panics   bool // the test expects handlers that panic
	mayEnd   bool // the process may exit before the test ends
}

// start runs gamed serve on free ports until the test ends. It returns when the node accepts players. Every test also checks at its end
// that the process is still running and that no handler has panicked.
func start(t testing.TB, args ...string) *node {
	t.Helper()
	return startAs(t, exec.Command(testkit.Gamed(t)), args...)
}

// startAs is start with another command. The arguments are added to it.
func startAs(t testing.TB, cmd *exec.Cmd, args ...string) *node {
	t.Helper()
	n := launch(t, cmd, args...)
	testkit.Await(t, "the node is ready", func() bool {
		_, err := n.get("/readyz")
		return err == nil
	})
	return n
}

// launch is startAs, but waits only until the ports are open.
func launch(t testing.TB, cmd *exec.Cmd, args ...string) *node {
	t.Helper()
	n := &node{t: t, Process: testkit.Serve(t, cmd, append([]string{"--node", "target"}, args...)...)}
	t.Cleanup(n.checkLog)
	return n
}

// checkLog fails the test if the process has exited, or if its log has more than the test expects.
func (n *node) checkLog() {
	n.mustLive()
	text := strings.ReplaceAll(n.Log(), "runtime/panic.go", "") // in a dump of all stacks, each deferred call names this file
	hasPanic := strings.Contains(text, "panic") && !n.panics
	hasError := strings.Contains(text, "level=ERROR") && !n.forgiven
	if hasPanic || hasError || strings.Contains(text, "fatal error") {
		n.t.Error("the node logged an unexpected panic or error")
	}
}

// post sends a POST with a token to the admin port and returns the status. Any success counts as 200.
func (n *node) post(t testing.TB, path, token string) int {
	t.Helper()
	err := n.Client(token).Do(t.Context(), http.MethodPost, path, nil)
	if refusal, ok := errors.AsType[*admin.StatusError](err); ok {
		return refusal.Status
	}
	testkit.Must(t, err)
	return http.StatusOK
}

// mustLive fails the test when the process has exited.
func (n *node) mustLive() {
	n.t.Helper()
	if !n.IsAlive() && !n.mayEnd {
		n.t.Errorf("gamed exited unexpectedly with code %d", n.ExitCode())
	}
}

// get reads a page of the admin port. Any status except 200 is an error.
func (n *node) get(path string) ([]byte, error) {
	var body string
	err := n.Client("").Do(context.Background(), http.MethodGet, path, &body)
	return []byte(body), err
}

// metrics returns the samples of /metrics by name and labels, as they are written there.
func (n *node) metrics() map[string]float64 {
	n.t.Helper()
	var b []byte
	if !testkit.Within(patience, func() bool {
		var err error
		b, err = n.get("/metrics")
		return err == nil
	}) {
		n.t.Error("/metrics does not respond")
		return nil
	}

	m := map[string]float64{}
	for l := range strings.Lines(string(b)) {
		if series, value, ok := strings.CutLast(l, " "); ok && l[0] != '#' {
			m[series], _ = strconv.ParseFloat(strings.TrimSpace(value), 64) // no test reads values that are not numbers
		}
	}
	return m
}

// metric returns one sample. It must exist.
func (n *node) metric(name string) float64 {
	n.t.Helper()
	v, ok := n.metrics()[name]
	if !ok {
		n.t.Errorf("there is no metric %s", name)
	}
	return v
}

func closedBy(reason string) string { return `gamed_listener_closed_total{reason="` + reason + `"}` }

// memory is the most memory that the process has ever used, in MiB.
func (n *node) memory() int {
	n.t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	if err != nil {
		n.t.Skipf("the memory of another process cannot be read here: %v", err)
	}

	_, after, _ := bytes.Cut(b, []byte("VmHWM:"))
	f := bytes.Fields(after)
	if len(f) == 0 {
		n.t.Fatal("VmHWM is not in /proc/PID/status")
	}

	kb, err := strconv.Atoi(string(f[0]))
	if err != nil {
		n.t.Fatal(err)
	}
	return kb >> 10
}
