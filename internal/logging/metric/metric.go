// Package metric makes Prometheus metrics, and registers them at once.
package metric

import "github.com/prometheus/client_golang/prometheus"

// Group makes the metrics of one subsystem. Its methods panic if a name is registered already.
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

// Counter makes a counter.
func (g Group) Counter(name, help string) prometheus.Counter {
	return g.Counters(name, help).WithLabelValues()
}

// Gauge makes a gauge.
func (g Group) Gauge(name, help string) prometheus.Gauge {
	return g.Gauges(name, help).WithLabelValues()
}

// Counters makes a counter with labels.
func (g Group) Counters(name, help string, labels ...string) *prometheus.CounterVec {
	return register(g, prometheus.NewCounterVec(prometheus.CounterOpts{Name: g.prefix + name, Help: help}, labels))
}

// Gauges makes a gauge with labels.
func (g Group) Gauges(name, help string, labels ...string) *prometheus.GaugeVec {
	return register(g, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: g.prefix + name, Help: help}, labels))
}

// CounterFunc makes a counter that is read when Prometheus asks.
func (g Group) CounterFunc(name, help string, value func() uint64) {
	read := func() float64 { return float64(value()) }
	register(g, prometheus.NewCounterFunc(prometheus.CounterOpts{Name: g.prefix + name, Help: help}, read))
}

// GaugeFunc makes a gauge that is read when Prometheus asks.
func (g Group) GaugeFunc(name, help string, value func() float64) {
	register(g, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: g.prefix + name, Help: help}, value))
}

// Collector makes a collector of metrics that are computed when Prometheus asks. Unlike prometheus.CollectorFunc, it also describes those
// that have no value at the start.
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
