package mesh

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
	"gamed/internal/envelope"
)

// The results of a dial.
const (
	dialLinked = iota
	dialRefused
	dialFailed
	dialResults
)

var dialNames = [dialResults]string{dialLinked: "linked", dialRefused: "refused", dialFailed: "failed"}

// The sides that can reject a hello.
const (
	refusedByUs = iota
	refusedByPeer
	refusers
)

var refuserNames = [refusers]string{refusedByUs: "us", refusedByPeer: "peer"}

// metrics holds the metrics of a mesh. The counters are looked up once, not for each event. Those of a peer exist while it is wanted or
// linked.
type metrics struct {
	opened  prometheus.Counter
	tunnels prometheus.Gauge
	closed  [closeReasonCount]prometheus.Counter
	dials   [dialResults]prometheus.Counter
	refused [refusers][refusalCount]prometheus.Counter
	dropped [laneCount][dropReasonCount]prometheus.Counter

	up, detour, rtt, queue       *prometheus.GaugeVec
	frames, bytes, reads, writes *prometheus.CounterVec
}

// peerMetrics are the metrics of one peer.
type peerMetrics struct {
	up, detour prometheus.Gauge
	lanes      [laneCount]laneMetrics
}

type laneMetrics struct {
	framesIn, framesOut, bytesIn, bytesOut, reads, writes prometheus.Counter
	queue, rtt                                            prometheus.Gauge
	dropped                                               *[dropReasonCount]prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	group := metric.Of(reg, "mesh")
	closed := group.Counters("links_closed_total", "Links to other nodes that closed, by reason.", "reason")
	dials := group.Counters("dials_total", "Attempts to link to a peer, by result.", "result")
	refused := group.Counters("refused_total", "Handshakes between nodes that were rejected, by rejecting side and reason.", "by", "reason")
	dropped := group.Counters("dropped_total", "Messages between nodes that were dropped, by lane and reason.", "lane", "reason")

	m := &metrics{
		opened:  group.Counter("links_opened_total", "Links to other nodes that were established."),
		up:      group.Gauges("link_up", "1 while the link to the peer is up.", "peer"),
		detour:  group.Gauges("link_detour", "1 while the link to the peer takes a detour over a third node.", "peer"),
		tunnels: group.Gauge("tunnels", "Connections forwarded for the detours of other nodes."),
		rtt:     group.Gauges("rtt_seconds", "Round-trip time of the last heartbeat to the peer, in seconds.", "peer", "lane"),
		queue:   group.Gauges("queue_bytes", "Bytes queued for the peer, at the last heartbeat.", "peer", "lane"),
		frames:  group.Counters("frames_total", "Messages received from the peer (in) and sent to it (out).", "peer", "lane", "direction"),
		bytes:   group.Counters("bytes_total", "Bytes received from the peer (in) and sent to it (out).", "peer", "lane", "direction"),
		reads:   group.Counters("reads_total", "Reads from the connection to the peer that returned data.", "peer", "lane"),
		writes:  group.Counters("writes_total", "Writes to the connection to the peer.", "peer", "lane"),
	}

	unknown := func(what string, count *atomic.Uint64) prometheus.Collector {
		opts := prometheus.CounterOpts{Name: "gamed_mesh_unknown_total", ConstLabels: prometheus.Labels{"what": what},
			Help: "Messages from a newer version that this node skipped in whole or in part: an unknown kind, field or payload."}
		return prometheus.NewCounterFunc(opts, func() float64 { return float64(count.Load()) })
	}

	reg.MustRegister(unknown("kind", &envelope.UnknownKinds), unknown("field", &envelope.UnknownFields),
		unknown("payload", &envelope.UnknownPayloads))
	for i := range m.closed {
		m.closed[i] = closed.WithLabelValues(CloseReason(i).String())
	}
	for i := range m.dials {
		m.dials[i] = dials.WithLabelValues(dialNames[i])
	}

	for by := range m.refused {
		for i := range m.refused[by] {
			m.refused[by][i] = refused.WithLabelValues(refuserNames[by], Refusal(i).String())
		}
	}

	for a := range m.dropped {
		for i := range m.dropped[a] {
			m.dropped[a][i] = dropped.WithLabelValues(Lane(a).String(), DropReason(i).String())
		}
	}
	return m
}

// newPeerMetrics creates the metrics of a peer.
func (m *metrics) newPeerMetrics(name string) *peerMetrics {
	p := &peerMetrics{up: m.up.WithLabelValues(name), detour: m.detour.WithLabelValues(name)}
	for i := range p.lanes {
		lane := Lane(i).String()
		p.lanes[i] = laneMetrics{
			framesIn: m.frames.WithLabelValues(name, lane, "in"), framesOut: m.frames.WithLabelValues(name, lane, "out"),
			bytesIn: m.bytes.WithLabelValues(name, lane, "in"), bytesOut: m.bytes.WithLabelValues(name, lane, "out"),
			reads: m.reads.WithLabelValues(name, lane), writes: m.writes.WithLabelValues(name, lane),
			queue: m.queue.WithLabelValues(name, lane), rtt: m.rtt.WithLabelValues(name, lane),
			dropped: &m.dropped[i],
		}
	}
	return p
}

// deletePeerMetrics deletes the metrics of a peer.
func (m *metrics) deletePeerMetrics(name string) {
	for _, vec := range []*prometheus.MetricVec{m.up.MetricVec, m.detour.MetricVec, m.rtt.MetricVec, m.queue.MetricVec,
		m.frames.MetricVec, m.bytes.MetricVec, m.reads.MetricVec, m.writes.MetricVec} {
		vec.DeletePartialMatch(prometheus.Labels{"peer": name})
	}
}

func (p *peerMetrics) resetGauges() {
	p.up.Set(0)
	p.detour.Set(0)
	for i := range p.lanes {
		p.lanes[i].queue.Set(0)
		p.lanes[i].rtt.Set(0)
	}
}
