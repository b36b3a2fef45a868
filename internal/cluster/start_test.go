//go:build integration

package cluster

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
)

func TestNew_ReportsPortInUse(t *testing.T) {
	a := start(t, "gamed-1", nil)
	o := Options{Name: "gamed-2", Cluster: "test", MeshAddr: a.MeshAddr().String(), GossipAddr: "127.0.0.1:0", Receive: a.opt.Receive}
	if _, err := New(o); err == nil || !strings.Contains(err.Error(), "mesh port "+a.MeshAddr().String()+" is in use") {
		t.Errorf("New = %v, want an error that the mesh port is in use", err)
	}
	o.MeshAddr, o.GossipAddr = "127.0.0.1:0", a.GossipAddr().String()
	if _, err := New(o); err == nil || !strings.Contains(err.Error(), "gossip port "+a.GossipAddr().String()+" is in use") {
		t.Errorf("New = %v, want an error that the gossip port is in use", err)
	}
}

func TestKillBeforeRun(t *testing.T) {
	c, err := New(Options{Name: "a", Cluster: "test", MeshAddr: fmt.Sprint("127.0.0.1:", port.Free(t)), GossipAddr: "127.0.0.1:0",
		Receive: func(shard.NodeID, *envelope.Envelope) {}})
	if err != nil {
		t.Fatal(err)
	}
	if ok, why := c.Ready(); ok || len(why) == 0 {
		t.Errorf("Ready before Run = %v, %q; want false with a reason", ok, why)
	}

	c.Kill()
	if err := c.Run(context.Background()); err != nil {
		t.Errorf("Run after Kill = %v, want nil", err)
	}

	l, err := net.Listen("tcp", c.MeshAddr().String())
	if err != nil {
		t.Fatalf("the mesh port is still in use after Kill: %v", err)
	}
	_ = l.Close()
}

func TestMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	a := start(t, "gamed-1", func(o *Options) { o.Registerer = reg })
	testkit.Await(t, "the tables converge", func() bool { return agreed(a) })
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if problems, err := promlint.NewWithMetricFamilies(families).Lint(); err != nil || len(problems) > 0 {
		t.Errorf("Lint = %v, %v; want no problems", problems, err)
	}

	gauge := func(name string) float64 {
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() == name {
				return f.GetMetric()[0].GetGauge().GetValue()
			}
		}
		t.Fatalf("no metric %s", name)
		return 0
	}

	testkit.Await(t, "gamed_cluster_ready is 1", func() bool { return gauge("gamed_cluster_ready") == 1 })
	if n := gauge("gamed_cluster_partitions_owned"); n != shard.Partitions {
		t.Errorf("gamed_cluster_partitions_owned = %v, want %d", n, shard.Partitions)
	}
}
