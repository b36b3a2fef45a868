package store

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sony/gobreaker/v2"
)

// metrics are the metrics of a Queue.
type metrics struct {
	seconds    *prometheus.HistogramVec
	write      prometheus.Observer
	load       prometheus.Observer
	records    prometheus.Counter
	late, full prometheus.Counter
	failures   *prometheus.CounterVec
}

func newMetrics(q *Queue, reg prometheus.Registerer) *metrics {
	name := func(n, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Namespace: "gamed", Subsystem: "store", Name: n, Help: help}
	}
	gauge := func(n, help string, f func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts(name(n, help)), f)
	}
	m := &metrics{
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "gamed", Subsystem: "store", Name: "seconds",
			Help: "Time that one write of a batch, or one load, took.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 15)}, []string{"op"}),
		records:  prometheus.NewCounter(name("written_total", "Records written.")),
		late:     prometheus.NewCounter(name("late_total", "Records that the store refused, because it knows a newer owner.")),
		full:     prometheus.NewCounter(name("full_total", "Changes that found the queue full. They stay in the entity's memory and come again.")),
		failures: prometheus.NewCounterVec(name("failures_total", "Writes and loads that failed."), []string{"op"}),
	}
	m.write, m.load = m.seconds.WithLabelValues("write"), m.seconds.WithLabelValues("load")
	for _, op := range []string{"write", "load"} {
		m.failures.WithLabelValues(op)
	}
	if reg != nil {
		reg.MustRegister(m.seconds, m.records, m.late, m.full, m.failures,
			gauge("unsaved", "Entities whose last change is not in the store yet.", func() float64 { return float64(q.Len()) }),
			gauge("unsaved_bytes", "Bytes of their states.", func() float64 { return float64(q.size()) }),
			gauge("oldest_unsaved_seconds", "Age of the oldest change that is not in the store yet.", func() float64 { return q.Oldest().Seconds() }),
			gauge("breaker", "0: the store is used; 1: it is tried again; 2: it is down, loads and durable commands are refused.", func() float64 {
				switch max(q.breakers[writing].State(), q.breakers[loading].State()) {
				case gobreaker.StateClosed:
					return 0
				case gobreaker.StateHalfOpen:
					return 1
				}
				return 2
			}))
	}
	return m
}

func (m *metrics) took(began time.Time, records int, err error) {
	m.write.Observe(time.Since(began).Seconds())
	if err != nil {
		m.failures.WithLabelValues("write").Inc()
		return
	}
	m.records.Add(float64(records))
}

func (m *metrics) loaded(began time.Time, err error) {
	m.load.Observe(time.Since(began).Seconds())
	if err != nil {
		m.failures.WithLabelValues("load").Inc()
	}
}

func (q *Queue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// Oldest returns the age of the oldest change that waits. It looks at all of them, so call it for metrics, not for every message.
func (q *Queue) Oldest() (age time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, part := range &q.entries {
		for _, e := range part {
			age = max(age, time.Since(e.since))
		}
	}
	return age
}
