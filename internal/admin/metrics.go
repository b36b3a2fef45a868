package admin

import (
	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/limit"
)

// class groups the responses' statuses for the metric.
type class uint8

const (
	classOK       class = iota // 1xx, 2xx, 3xx
	classRefused               // 401, 403, 421
	classRequest               // other 4xx
	classFailed                // 5xx
	classSentinel              // number of classes
)

var classNames = [classSentinel]string{"ok", "refused", "request", "failed"}

func classOf(status int) class {
	switch {
	case status < 400:
		return classOK
	case status == 401, status == 403, status == 421:
		return classRefused
	case status < 500:
		return classRequest
	default:
		return classFailed
	}
}

type metrics struct {
	requests [classSentinel]prometheus.Counter
	streams  prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer, places *limit.Places) *metrics {
	vec := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "gamed_admin_requests_total", Help: "Requests to the admin port, by outcome."}, []string{"outcome"})
	m := &metrics{streams: prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "gamed_admin_streams", Help: "Event streams open on the admin port."})}
	for c, name := range classNames {
		m.requests[c] = vec.WithLabelValues(name)
	}
	open := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "gamed_admin_connections", Help: "Connections open on the admin port."},
		func() float64 { return float64(places.Open()) })
	displaced := prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "gamed_admin_connections_displaced_total",
		Help: "Idle connections to the admin port closed because there were too many."}, func() float64 { return float64(places.Evicted()) })
	reg.MustRegister(vec, m.streams, open, displaced)
	return m
}
