// Package metric creates and registers Prometheus metrics in one step.
package metric

import (
	"iter"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Group creates the metrics of one subsystem. Its methods panic if a name is registered already.
type Group struct {
	reg    prometheus.Registerer
	prefix string
}

// Of returns the group whose names begin with gamed_SUBSYSTEM_. If reg is nil, nothing is registered.
func Of(reg prometheus.Registerer, subsystem string) Group {
	return Group{reg, "gamed_" + subsystem + "_"}
}

func register[C prometheus.Collector](g Group, c C) C {
	if g.reg != nil {
		g.reg.MustRegister(c)
	}
	return c
}

// Counter creates a counter.
func (g Group) Counter(name, help string) prometheus.Counter {
	return g.Counters(name, help).WithLabelValues()
}

// Gauge creates a gauge.
func (g Group) Gauge(name, help string) prometheus.Gauge {
	return g.Gauges(name, help).WithLabelValues()
}

// Counters creates a counter with labels.
func (g Group) Counters(name, help string, labels ...string) *prometheus.CounterVec {
	return register(g, prometheus.NewCounterVec(prometheus.CounterOpts{Name: g.prefix + name, Help: help}, labels))
}

// Gauges creates a gauge with labels.
func (g Group) Gauges(name, help string, labels ...string) *prometheus.GaugeVec {
	return register(g, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: g.prefix + name, Help: help}, labels))
}

// CounterFunc creates a counter that is read on each scrape.
func (g Group) CounterFunc(name, help string, value func() uint64) {
	read := func() float64 { return float64(value()) }
	register(g, prometheus.NewCounterFunc(prometheus.CounterOpts{Name: g.prefix + name, Help: help}, read))
}

// SecondsFunc creates a counter of seconds that is read on each scrape.
func (g Group) SecondsFunc(name, help string, value func() time.Duration) {
	read := func() float64 { return value().Seconds() }
	register(g, prometheus.NewCounterFunc(prometheus.CounterOpts{Name: g.prefix + name, Help: help}, read))
}

// CountersFunc creates a counter with one label that is read on each scrape.
func (g Group) CountersFunc(name, help, label string, values iter.Seq2[string, uint64]) {
	description := prometheus.NewDesc(g.prefix+name, help, []string{label}, nil)
	register(g, Collector(func(to chan<- prometheus.Metric) {
		for labelValue, count := range values {
			to <- prometheus.MustNewConstMetric(description, prometheus.CounterValue, float64(count), labelValue)
		}
	}, description))
}

// GaugeFunc creates a gauge that is read on each scrape.
func (g Group) GaugeFunc(name, help string, value func() float64) {
	register(g, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: g.prefix + name, Help: help}, value))
}

// Collector creates a collector of metrics that are computed on each scrape. Unlike prometheus.CollectorFunc, it also describes those that
// have no value at the start.
func Collector(collect func(chan<- prometheus.Metric), descriptions ...*prometheus.Desc) prometheus.Collector {
	return &collector{CollectorFunc: collect, descriptions: descriptions}
}

type collector struct {
	prometheus.CollectorFunc
	descriptions []*prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, description := range c.descriptions {
		to <- description
	}
}
