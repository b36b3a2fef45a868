package admin

import "gamed/internal/base/logging/metric"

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

func (s *Server) registerMetrics() {
	group := metric.Of(s.opt.Registerer, "admin")
	s.requests = group.Counters("requests_total",
		"Requests to the admin port. outcome is ok, refused (401, 403, 421), request (any other 4xx) or failed (5xx).", "outcome")
	for _, outcome := range []string{"ok", "refused", "request", "failed"} {
		s.requests.WithLabelValues(outcome)
	}
	group.GaugeFunc("connections", "Connections open on the admin port.", func() float64 { return float64(s.connSlots.InUse()) })
	group.CounterFunc("connections_displaced_total", "Idle connections to the admin port closed because there were too many.",
		s.connSlots.EvictedCount)
	group.GaugeFunc("streams", "Event streams open on the admin port.", func() float64 { return float64(len(s.streams)) })
}
