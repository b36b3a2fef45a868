package ops

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/base/logging/metric"
	"gamed/internal/config"
)

var clockSkew = newMetricDesc("node_clock_skew_seconds",
	"How far the clock of this node's machine is ahead of cluster time. It is negative if the machine is behind.")

func (s *Service) registerClockMetric() {
	s.opt.Registry.MustRegister(metric.Collector(func(ch chan<- prometheus.Metric) {
		ch <- prometheus.MustNewConstMetric(clockSkew, prometheus.GaugeValue, s.opt.Clock.Skew(time.Now()).Seconds())
	}, clockSkew))
}

func (s *Service) describeClock() *admin.MemberClock {
	return &admin.MemberClock{
		SkewMS:     s.opt.Clock.Skew(time.Now()).Milliseconds(),
		IsLoopback: config.IsLoopback(s.opt.Config.Listen) && config.IsLoopback(s.opt.Config.Mesh),
	}
}
