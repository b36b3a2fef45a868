//go:build integration

package hostile

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// limitCPU gives a process a CPU quota until the test ends. It needs root.
func limitCPU(t *testing.T, pid int, cores float64) {
	t.Helper()
	parent, quotaFile := "/sys/fs/cgroup", "cpu.max"
	if _, err := os.Stat("/sys/fs/cgroup/cpu/cpu.cfs_quota_us"); err == nil {
		parent, quotaFile = "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"
	}
	write := func(dir, file string, n int) error {
		return os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(n)), 0o600)
	}

	group, err := os.MkdirTemp(parent, "gamed-test-")
	if err != nil {
		t.Fatalf("a control group needs root: %v", err)
	}
	t.Cleanup(func() {
		_ = write(parent, "cgroup.procs", pid) // fails if the process has exited
		testkit.Await(t, "the control group is empty", func() bool { return os.Remove(group) == nil })
	})

	const defaultPeriodMicros = 100_000
	testkit.Must(t, errors.Join(write(group, quotaFile, int(cores*defaultPeriodMicros)), write(group, "cgroup.procs", pid)))
}

// An audience arrives at once, with TLS and round trips, at nodes with little CPU. One of them dies during the question.
func TestCrowd_GetsInAndBackIn(t *testing.T) {
	cert, key := certificate(t)
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Args: []string{"--tls-cert", cert, "--tls-key", key}})
	for _, name := range nodes.Names() {
		limitCPU(t, nodes.Process(name).Pid(), 0.3)
	}

	faults, err := cluster.ParseFaults("1s:kill c")
	testkit.Must(t, err)
	faults.Nodes = nodes
	site := crowd.Site{Nodes: nodes, Players: tier.Pick(0, 2100, 7500), Faults: faults, Seed: tier.Seed(t),
		Load: crowd.Load{TLS: &tls.Config{InsecureSkipVerify: true}, WebSocket: true, RoundTrip: 100 * time.Millisecond}}
	r, err := scenario.PlayShow(t.Context(), site, scenario.ShowOptions{Questions: 1, Seconds: 4, Grace: 2, ArrivesAtOnce: true})
	testkit.Must(t, err)
	if len(r.Violations) > 0 || r.Winners == 0 {
		t.Errorf("the show had %d winners and the violations %+v, want winners and no violation", r.Winners, r.Violations)
	}

	for _, name := range []string{"a", "b"} {
		for metric, labels := range map[string]string{
			"gamed_listener_closed_total": `reason="crowded"`, "gamed_room_players_given_up_total": "", "gamed_room_players_returning": "",
		} {
			if n, err := nodes.SumMetric(t.Context(), name, metric, labels); n != 0 || err != nil {
				t.Errorf("%s{%s} on %s = %v, %v; want 0", metric, labels, name, n, err)
			}
		}
	}
}
