package player

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
	"gamed/protocol"
)

// Metrics counts what all players of a node do.
type Metrics struct {
	Reads, Retries     prometheus.Counter
	Overloads          prometheus.Counter
	UnsolicitedRefused prometheus.Counter
	calls, failed      atomic.Uint64
	failures           map[protocol.Code]prometheus.Counter
	sessions           atomic.Int64
}

// Count returns how many calls and casts were begun.
func (m *Metrics) Count() uint64 { return m.calls.Load() }

// Failures returns how many replies had a code other than ok.
func (m *Metrics) Failures() uint64 { return m.failed.Load() }

// Live returns the number of sessions, with or without a socket.
func (m *Metrics) Live() int64 { return m.sessions.Load() }

// countFailure counts a reply with a code other than ok.
func (m *Metrics) countFailure(code protocol.Code) {
	m.failed.Add(1)
	c := m.failures[code]
	if c == nil {
		c = m.failures[""]
	}
	c.Inc()
}

// NewMetrics creates the metrics and registers them.
func NewMetrics(r prometheus.Registerer) *Metrics {
	group := metric.Of(r, "player")
	m := &Metrics{
		Reads:   group.Counter("reads_total", "Batches of client frames handled. A batch is one read from a socket."),
		Retries: group.Counter("calls_again_total", "Repeated calls that were answered from the reply cache."),
		Overloads: group.Counter("overloads_total", "Calls, casts and logins rejected because a worker could not "+
			"handle them in time."),
		UnsolicitedRefused: group.Counter("unasked_pushes_refused_total", "Pushes that others caused, and that were over the receiver's limit."),
	}
	byCode := group.Counters("calls_failed_total", "Calls answered with a code other than ok.", "code")
	m.failures = map[protocol.Code]prometheus.Counter{}

	for _, c := range protocol.Codes() {
		m.failures[c] = byCode.WithLabelValues(string(c))
	}

	m.failures[""] = byCode.WithLabelValues("other") // a game's own code
	group.CounterFunc("calls_total", "Calls and casts of clients that this node began to handle.", m.Count)
	group.GaugeFunc("sessions", "Sessions of players owned by this node, with or without a socket.",
		func() float64 { return float64(m.Live()) })
	return m
}
