package ops

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/wait"
	"gamed/internal/cluster"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

var pingQuery = newQuery("ping", (*Service).handlePing)

// latencyProbes measures the latency of this node with test messages, twice a second. Measuring every call of a player instead would
// cost a clock reading and a histogram update on the hot path. A test message waits in the same queues as players' messages.
type latencyProbes struct {
	seconds *prometheus.HistogramVec

	mu              sync.Mutex // guards the fields below
	workerLatencies [maxProbeResults]time.Duration
	count           int
}

// How often a probe is sent, how long it may take, and how many results are kept.
const (
	probeEvery      = 500 * time.Millisecond
	probeTimeout    = 5 * time.Second
	maxProbeResults = 120 // measurements of one minute
)

func newLatencyProbes(reg prometheus.Registerer) *latencyProbes {
	p := &latencyProbes{seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "gamed", Subsystem: "node",
		Name: "probe_seconds",
		Help: "Latency of probe messages in seconds, by path. worker: until a worker of this node handled the probe. node: " +
			"the round trip to another node, on the path of forwarded calls.",
		Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5}, NativeHistogramBucketFactor: 1.1},
		[]string{"path"})}

	for _, path := range []string{"worker", "node"} {
		p.seconds.WithLabelValues(path)
	}

	reg.MustRegister(p.seconds)
	return p
}

// Run does the periodic work until ctx is done. At most one probe of each kind is in flight, so that a blocked worker does not collect a
// queue of them.
func (s *Service) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()

	background.Go(func() { s.drainWhenDecommissioned(ctx) })
	background.Go(func() { s.exchangeMarks(ctx) })
	background.Go(func() { s.recordStoreEvents(ctx) })
	if s.opt.Config.HasAuthentication() {
		background.Go(func() { s.followRevocations(ctx) })
	}
	background.Go(func() {
		s.latencyProbes.measurePeriodically(ctx, "worker", func() bool {
			key := fmt.Sprintf("%s.probe-%d", envelope.PlayerPrefix, rand.Uint32()) // a random key, so that each worker is measured in turn
			return s.workers.WithEntitySync(key, probeTimeout, func(*shard.Worker, shard.Entity) {}) == nil
		})
	})

	s.latencyProbes.measurePeriodically(ctx, "node", func() bool {
		others := slices.DeleteFunc(s.cluster.Members(), func(m cluster.MemberStatus) bool {
			return m.State != "alive" || m.Node == s.router.Self()
		})
		if len(others) == 0 {
			return false
		}

		limited, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()

		_, err := pingQuery.ask(limited, s, others[rand.IntN(len(others))].Node, none{})
		return err == nil
	})
}

func (*Service) handlePing(context.Context, none) (none, error) { return none{}, nil }

// measurePeriodically sends probes and records how long each took.
func (p *latencyProbes) measurePeriodically(ctx context.Context, path string, probe func() bool) {
	for range wait.Ticks(ctx, probeEvery) {
		begun := time.Now()
		ok := probe()
		took := time.Since(begun)
		if !ok && took < probeTimeout { // there is no other node, or this node is stopping
			continue
		}
		p.seconds.WithLabelValues(path).Observe(took.Seconds())
		if path == "worker" {
			p.mu.Lock()
			p.workerLatencies[p.count%maxProbeResults] = took
			p.count++
			p.mu.Unlock()
		}
	}
}

// workerLatencyP99 returns the 99th percentile of the last minute's worker latencies.
func (p *latencyProbes) workerLatencyP99() time.Duration {
	p.mu.Lock()
	kept := slices.Clone(p.workerLatencies[:min(p.count, maxProbeResults)])
	p.mu.Unlock()
	if len(kept) == 0 {
		return 0
	}
	slices.Sort(kept)
	return kept[(len(kept)-1)*99/100]
}

// The metrics that alerts need: the state of the cluster, as this node sees it.
var (
	buildInfo = newMetricDesc("build_info",
		"Always 1. The labels give the node's name, its version and the version of Go.", "node", "version", "goversion")
	nodeReady    = newMetricDesc("node_ready", "1 while this node accepts players.")
	nodeDegraded = newMetricDesc("node_degraded", "1 while this node reports that it is degraded: a node or copies are missing.")
	nodeDraining = newMetricDesc("node_draining", "1 while this node is being drained, or has been drained.")
	memberUp     = newMetricDesc("cluster_member_up",
		"1 while this node has a link to the member, 0 while it has none. All members of the table are listed.", "member")
	memberStopped = newMetricDesc("cluster_member_stopped", "1 while the member is down after a drain or a graceful shutdown.", "member")
	memberAiling  = newMetricDesc("cluster_member_ailing",
		"1 while the member is unhealthy: it hands off its partitions, because it is or was slow.", "member")
	memberSlow = newMetricDesc("cluster_member_slow",
		"1 while the member is much slower than the others, whether or not it can hand off its partitions.", "member")
	tableID = newMetricDesc("cluster_table_id",
		"Hash of this node's partition table. If nodes keep different values, the cluster is split.")
	withoutCopy = newMetricDesc("cluster_partitions_without_copy",
		"Partitions that this node owns, and whose acknowledged changes no other node has in full.")
	underReplicated = newMetricDesc("cluster_partitions_under_replicated",
		"Partitions of this node with fewer copies than --copies and the number of members allow. Members that are down count.")
	settingInfo = newMetricDesc("node_setting_info",
		"Always 1. The labels give a setting that should be equal on all nodes, and its value here.", "setting", "value")
)

func newMetricDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("gamed_"+name, help, labels, nil)
}

// collectMetrics computes the cluster metrics on each scrape.
func (s *Service) collectMetrics(ch chan<- prometheus.Metric) {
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

	for _, m := range s.listMembers(t) {
		isUp := m.State == "alive" || m.State == "draining"
		listed := t.MemberByName(m.Node.Name)
		if !isUp && listed == nil && t.Term != 0 { // the node is known only from gossip, and is not a member
			continue
		}

		gauge(memberUp, is(isUp), m.Node.Name)
		gauge(memberStopped, is(!isUp && listed != nil && listed.Draining), m.Node.Name)
		gauge(memberSlow, is(s.cluster.Status().Slow[m.Node.Name] != ""), m.Node.Name)
		gauge(memberAiling, is(listed != nil && listed.IsAiling), m.Node.Name)
	}

	gauge(tableID, float64(t.Hash()>>16)) // the upper 48 bits: a float64 holds them exactly
	without := 0
	owned := t.OwnedBy(self)
	for p := range owned.All {
		if t.Assignments[p].Count(shard.Copy) == 0 { // one of two copies may be missing on purpose, during a restart
			without++
		}
	}
	gauge(withoutCopy, float64(without))
	gauge(underReplicated, float64(countUnderReplicated(t, owned)))

	for setting, value := range s.opt.Settings() {
		gauge(settingInfo, 1, setting, strings.ToValidUTF8(value, "?"))
	}
}

// countUnderReplicated counts the partitions that have fewer copies than configured. Unlike shard.Table.UnderReplicated, which expects only
// as many copies as can be placed now, it does not expect fewer while a member is down or drained.
func countUnderReplicated(t *shard.Table, partitions shard.PartitionSet) (count int) {
	staying := t.CountStaying()
	for p := range partitions.All {
		if t.Assignments[p].Count(shard.Copy) < min(t.WantCopies, staying-1) {
			count++
		}
	}
	return count
}
