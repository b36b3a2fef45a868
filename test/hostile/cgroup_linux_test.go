//go:build integration

package hostile

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"gamed/internal/testkit"
)

// inControlGroup runs a command in a cgroup with a memory limit of mib MiB. The limit is on the group above the process's own, as for
// a systemd slice or a pod. It needs root.
func inControlGroup(t *testing.T, cmd *exec.Cmd, mib int) *exec.Cmd {
	t.Helper()
	parent, limitFile, swapFile := "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	own, err := os.ReadFile("/proc/self/cgroup")
	testkit.Must(t, err)
	if m := regexp.MustCompile(`(?m):memory:(.*)$`).FindSubmatch(own); m != nil {
		parent = "/sys/fs/cgroup/memory" + string(m[1])
		limitFile = "memory.limit_in_bytes"
		swapFile = "memory.swappiness"
	}

	outer, err := os.MkdirTemp(parent, "gamed-test-")
	if err != nil {
		t.Fatalf("a control group needs root: %v", err)
	}
	inner := filepath.Join(outer, "node")
	testkit.Must(t, errors.Join(os.WriteFile(filepath.Join(outer, limitFile), []byte(strconv.Itoa(mib<<20)), 0o600), os.Mkdir(inner, 0o700)))
	_ = os.WriteFile(filepath.Join(outer, swapFile), []byte("0"), 0o600) // a kernel without swap has no such file
	t.Cleanup(func() {
		testkit.Await(t, "the control group is empty", func() bool { return os.Remove(inner) == nil })
		testkit.Must(t, os.Remove(outer))
	})

	wrapped := exec.Command("sh", append([]string{"-c", fmt.Sprintf(`echo $$ >%s/cgroup.procs && exec "$@"`, inner), "sh"}, cmd.Args...)...)
	wrapped.Env = cmd.Env
	return wrapped
}
