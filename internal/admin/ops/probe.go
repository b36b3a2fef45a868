package ops

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/cluster"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wait"
)

// probes measures the latency of this node with test messages, four times a second. Measuring every call of a player instead would cost a
// clock reading and a histogram update on the hot path. A test message waits in the same queues as players' messages. See ADR 0024.
type probes struct {
	seconds *prometheus.HistogramVec

	mu     sync.Mutex // guards the fields below
	worker [probesKept]time.Duration
	count  int
}

// How often a probe is sent, how long it may take, and how many results are kept.
const (
	probeEvery = 250 * time.Millisecond
	probeLimit = 5 * time.Second
	probesKept = 240 // measurements of one minute
)

func newProbes(reg prometheus.Registerer) *probes {
	p := &probes{seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "gamed", Subsystem: "node",
		Name: "probe_seconds",
		Help: "How long test messages took. worker: until a worker of this node handled one. " +
			"node: to another node and back, as calls of players on other nodes travel.",
		Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5}, NativeHistogramBucketFactor: 1.1},
		[]string{"path"})}

	for _, path := range []string{"worker", "node"} {
		p.seconds.WithLabelValues(path)
	}

	reg.MustRegister(p.seconds)
	return p
}

// Run measures latency until ctx ends. At most one message of each kind is under way, so that a blocked worker does not collect a queue of
// them.
func (s *Service) Run(ctx context.Context) {
	var beside sync.WaitGroup
	defer beside.Wait()

	beside.Go(func() {
		s.probes.repeat(ctx, "worker", func() bool {
			key := fmt.Sprintf("%s.probe-%d", envelope.PlayerPrefix, rand.Uint32()) // a random key, so that each worker is measured in turn
			return s.workers.WithEntitySync(key, probeLimit, func(*shard.Worker, shard.Entity) {}) == nil
		})
	})

	s.probes.repeat(ctx, "node", func() bool {
		others := slices.DeleteFunc(s.cluster.Members(), func(m cluster.Member) bool { return m.State != "alive" || m.Node == s.router.Self() })
		limited, cancel := context.WithTimeout(ctx, probeLimit)
		defer cancel()
		return len(others) > 0 && s.peers.ask(limited, others[rand.IntN(len(others))].Node, "ping", "", nil) == nil
	})
}

// repeat sends a probe every 250 ms and records how long it took.
func (p *probes) repeat(ctx context.Context, path string, probe func() bool) {
	for range wait.Ticks(ctx, probeEvery) {
		begun := time.Now()
		ok := probe()
		took := time.Since(begun)
		if !ok && took < probeLimit { // there is no other node, or this node is stopping
			continue
		}
		p.seconds.WithLabelValues(path).Observe(took.Seconds())
		if path == "worker" {
			p.mu.Lock()
			p.worker[p.count%probesKept] = took
			p.count++
			p.mu.Unlock()
		}
	}
}

// slowest returns the 99th percentile of the last minute's worker latencies.
func (p *probes) slowest() time.Duration {
	p.mu.Lock()
	kept := slices.Clone(p.worker[:min(p.count, probesKept)])
	p.mu.Unlock()
	if len(kept) == 0 {
		return 0
	}
	slices.Sort(kept)
	return kept[(len(kept)-1)*99/100]
}

// The metrics that alerts need: the state of the cluster, as this node sees it.
var (
	buildInfo    = describe("build_info", "1. Joins the name of the node and its version to other series.", "node", "version", "goversion")
	nodeReady    = describe("node_ready", "1 while this node takes players.")
	nodeDegraded = describe("node_degraded", "1 while this node says that it is degraded: a node is missing, or copies are.")
	nodeDraining = describe("node_draining", "1 while this node gives everything away, or has.")
	memberUp     = describe("cluster_member_up",
		"1 while this node has a link to the member, 0 while it has none. Members that left in order are not listed.", "member")
	tableID     = describe("cluster_table_id", "Differs when the tables of two nodes differ: they are on two sides of a split.")
	withoutCopy = describe("cluster_partitions_without_copy", "Partitions of this node of which no other node has all acknowledged changes.")
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("gamed_"+name, help, labels, nil)
}

// collect computes them when Prometheus asks.
func (s *Service) collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	is := func(b bool) float64 {
		if b {
			return 1
		}
		return 0
	}

	self := s.router.Self()
	t := s.router.Table()
	ready, _ := s.opt.Ready()
	gauge(buildInfo, 1, self.Name, s.opt.Version, runtime.Version())
	gauge(nodeReady, is(ready))
	gauge(nodeDegraded, is(s.core.IsDegraded()))
	gauge(nodeDraining, is(s.opt.Draining()))

	for _, m := range s.cluster.Members() {
		gauge(memberUp, is(m.State == "alive" || m.State == "draining"), m.Node.Name)
	}

	gauge(tableID, float64(t.Hash()>>16)) // the upper 48 bits: a float64 holds them exactly
	without := 0
	short := t.UnderReplicated()
	owned := t.OwnedBy(self)
	for p := range owned.All {
		if t.Assignments[p].Count(shard.Copy) == 0 || short.Has(p) {
			without++
		}
	}
	gauge(withoutCopy, float64(without))
}
