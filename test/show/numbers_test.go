//go:build integration && unix

package show

import (
	"path/filepath"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// BenchmarkShow reports what fairness and the third replica cost: how far each question overran its time limit, and the CPU
// time of three nodes for a whole show, logins included. To compare with another build, name it in GAMED_BINARY.
func BenchmarkShow(b *testing.B) {
	for _, c := range []struct{ name, copies, fault string }{
		{name: "one copy", copies: "1"},
		{name: "two copies", copies: "2"},
		{name: "a kill", copies: "2", fault: "9s:kill b"},
		{name: "a silent machine", copies: "2", fault: "9s:stop b"},
	} {
		b.Run(c.name, func(b *testing.B) {
			args := []string{"--data-dir", filepath.Join(b.TempDir(), "{node}"), "--copies", c.copies,
				"--connections-per-address", "off", "--new-connections-per-address", "off"}
			nodes := testkit.StartNodes(b, cluster.NodesOptions{Count: 3, Args: args})
			site := scenario.Site{Seed: tier.Seed(b), Nodes: nodes, Players: 9000}
			if c.fault != "" {
				faults, err := cluster.ParseFaults(c.fault)
				testkit.Must(b, err)
				faults.Nodes = nodes
				site.Faults = faults
			}

			report, err := scenario.PlayShow(b.Context(), site, scenario.ShowOptions{Questions: 5, Seconds: 5, Pause: 1})
			if c.fault == "" {
				b.ReportMetric(sumProcessorTime(b, nodes).Seconds(), "cpu-s")
			}
			testkit.Exact(b, report, err)
			b.Logf("questions: %+v", report.Stoppages)
		})
	}
}

func sumProcessorTime(b *testing.B, nodes *cluster.Nodes) (sum time.Duration) {
	for _, name := range nodes.Alive() {
		seconds, err := nodes.SumMetric(b.Context(), name, "process_cpu_seconds_total", "")
		testkit.Must(b, err)
		sum += time.Duration(seconds * float64(time.Second))
	}
	return sum
}
