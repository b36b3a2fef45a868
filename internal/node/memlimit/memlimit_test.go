package memlimit

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestLimit_FoundInAnyCgroup(t *testing.T) {
	const (
		mounts   = "proc/self/mountinfo"
		own      = "proc/self/cgroup"
		version2 = "30 22 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n"
		top2     = "sys/fs/cgroup/"
		top1     = "sys/fs/cgroup/memory/"
		huge     = "9223372036854771712\n"
	)
	version1 := func(top string) string {
		return "35 31 0:32 " + top + " /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"
	}
	type files map[string]string

	for name, tc := range map[string]struct {
		files          files
		limit, sockets uint64
	}{
		"nothing":       {},
		"no limit":      {files: files{mounts: version2, own: "0::/a\n", top2 + "a/memory.max": "max\n"}},
		"no limit in 1": {files: files{mounts: version1("/"), top1 + "memory.limit_in_bytes": huge}},
		"garbage":       {files: files{mounts: version2, own: "0::/../../etc\n", top2 + "memory.max": "lots", "etc/memory.max": "5"}},
		"without /proc": {files{top2 + "memory.max": "100\n"}, 100, 0},
		"a container":   {files{mounts: version2, own: "0::/\n", top2 + "memory.max": "100\n", top2 + "memory.stat": "anon 9\nsock 7\n"}, 100, 7},
		"memory.high":   {files{mounts: version2, own: "0::/a\n", top2 + "a/memory.max": "200", top2 + "a/memory.high": "100"}, 100, 0},
		"a slice above": {files{mounts: version2, own: "0::/a/b/c\n", top2 + "a/b/c/memory.max": "200", top2 + "a/memory.max": "100"}, 100, 0},
		"a unit in 1":   {files{mounts: version1("/"), own: "4:memory:/a/b\n0::/\n", top1 + "a/b/memory.limit_in_bytes": "100"}, 100, 0},
		"above, in 1":   {files{mounts: version1("/"), own: "4:cpu,memory:/a/b\n", top1 + "a/memory.limit_in_bytes": "100"}, 100, 0},
		"a container in 1": {files{mounts: version1("/") + version1("/docker/x"), own: "4:memory:/docker/x/y\n",
			top1 + "y/memory.limit_in_bytes": "100"}, 100, 0},
		"a pod's limit in 1": {files{mounts: version1("/pod/x"), own: "4:memory:/pod/x\n", top1 + "memory.limit_in_bytes": huge,
			top1 + "memory.stat": "cache 1\nhierarchical_memory_limit 100\n"}, 100, 0},
		"mounted elsewhere": {files{mounts: `1 1 0:1 / /my\040groups rw - cgroup2 none rw`, own: "0::/a\n", "my groups/a/memory.max": "100"},
			100, 0},
	} {
		root := t.TempDir()
		for file, text := range tc.files {
			file = filepath.Join(root, file)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o600)); err != nil {
				t.Fatal(err)
			}
		}

		limit, group := findMemoryLimit(root)
		if sockets := group.readSocketMemory(); limit != tc.limit || sockets != tc.sockets {
			t.Errorf("%s: limit = %d, socket memory = %d, want %d and %d", name, limit, sockets, tc.limit, tc.sockets)
		}
	}
}

func TestProcess_IsMeasured(t *testing.T) {
	if used := New(prometheus.NewRegistry()).Used(); used < 1<<20 {
		t.Errorf("Used = %d bytes, want at least 1 MiB", used)
	}
}

func TestLimit_IsChosenFromThreeSources(t *testing.T) {
	const unset, gib = math.MaxInt64, 1 << 30
	for name, tc := range map[string]struct {
		ofGo, ofGroup, ofMachine uint64
		want, wantForGo          uint64
		source                   string
	}{
		"only the machine":           {unset, 0, 4 * gib, 3 * gib, 3 * gib, "machine"},
		"GOMEMLIMIT":                 {gib, 0, 4 * gib, gib, gib, "GOMEMLIMIT"},
		"GOMEMLIMIT above 3/4":       {4 * gib, 0, 4 * gib, 4 * gib, 4 * gib, "GOMEMLIMIT"},
		"a group":                    {unset, 10 * gib, 12 * gib, 10 * gib, 9 * gib, "control group"},
		"a group below GOMEMLIMIT":   {11 * gib, 10 * gib, 12 * gib, 10 * gib, 9 * gib, "control group"},
		"GOMEMLIMIT at the group's":  {10 * gib, 10 * gib, 12 * gib, 10 * gib, 9 * gib, "GOMEMLIMIT"},
		"a group above the machine":  {unset, 10 * gib, 4 * gib, 3 * gib, 3 * gib, "machine"},
		"a group on unknown machine": {unset, 10 * gib, 0, 10 * gib, 9 * gib, "control group"},
		"nothing is known":           {unset, 0, 0, 0, unset, ""},
	} {
		got := chooseLimit(tc.ofGo, tc.ofGroup, tc.ofMachine)
		if got.Bytes != tc.want || got.goBytes != tc.wantForGo || !strings.Contains(got.Source, tc.source) {
			t.Errorf("%s: limit = %+v, want %d bytes from %q, and %d for Go", name, got, tc.want, tc.source, tc.wantForGo)
		}
	}
}

func TestLimit_IsAppliedAndLogged(t *testing.T) {
	var log strings.Builder
	limit := New(prometheus.NewRegistry()).Limit()
	LogLimit(slog.New(slog.NewTextHandler(&log, nil)))
	if ofGo := uint64(debug.SetMemoryLimit(-1)); limit == 0 || ofGo > limit {
		t.Errorf("limit = %d and Go's limit = %d, want a limit that Go has too", limit, ofGo)
	}
	if !strings.Contains(log.String(), Apply().Source) {
		t.Errorf("log = %q, want the limit's source", log.String())
	}
}

func TestMachineMemory_IsKnownWithoutProc(t *testing.T) {
	t.Setenv("HOST_PROC", t.TempDir()) // the library looks for meminfo there
	if got := machineMemory(); got < 64<<20 {
		t.Errorf("machineMemory = %d bytes, want at least 64 MiB", got)
	}
}
