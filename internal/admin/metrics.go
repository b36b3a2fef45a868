package admin

import (
	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/limit"
	"gamed/internal/logging/metric"
)

// outcomeOf groups the responses' statuses for the metric.
func outcomeOf(status int) string {
	switch {
	case status < 400:
		return "ok"
	case status == 401, status == 403, status == 421:
		return "refused"
	case status < 500:
		return "request"
	}
	return "failed"
}

type metrics struct {
	requests *prometheus.CounterVec
	streams  prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer, places *limit.Places) *metrics {
	group := metric.Of(reg, "admin")
	requests := group.Counters("requests_total", "Requests to the admin port, by outcome.", "outcome")
	for _, outcome := range []string{"ok", "refused", "request", "failed"} {
		requests.WithLabelValues(outcome)
	}
	group.GaugeFunc("connections", "Connections open on the admin port.", func() float64 { return float64(places.Open()) })
	group.CounterFunc("connections_displaced_total", "Idle connections to the admin port closed because there were too many.", places.Evicted)
	return &metrics{requests, group.Gauge("streams", "Event streams open on the admin port.")}
}
