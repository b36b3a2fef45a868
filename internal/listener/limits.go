package listener

import (
	"slices"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/base/logging/metric"
)

// Limits returns the limits in force. A limit of 0 means none. Only logged-in connections count as used.
func (s *Server) Limits() []limit.Limit {
	handshakes, _ := s.handshakes.usage()
	slowest, queuedBytes := findSlowestPlayer(slices.DeleteFunc(s.listConns(), func(c *Conn) bool { return !c.IsBlocked() }))
	busiest, conns := s.connLimiter.busiestAddr()
	const each = -1
	perAddress := func(limit int) int64 {
		if limit == NoLimit {
			return 0
		}
		return int64(limit)
	}

	limits := []limit.Limit{
		{Name: "connections", Limit: int64(s.opt.MaxConns), Used: s.loggedIn.Load(), Refusing: s.recentRefusalAdvice(refuseFull)},
		{Name: "connections_before_hello", Limit: int64(s.opt.MaxPreHello), Used: int64(s.arrivals.count())},
		{Name: "connections_per_address", Limit: perAddress(s.opt.PerAddrConns), Used: conns, By: busiest,
			Refusing: s.recentRefusalAdvice(refuseAddr)},
		{Name: "new_connections_per_address_per_second", Limit: perAddress(s.opt.PerAddrRate), Used: each,
			Refusing: s.recentRefusalAdvice(refuseAddrRate)},
		{Name: "new_connections_per_second", Limit: int64(s.opt.AcceptRate), Used: each},
		{Name: "frames_per_player_per_second", Limit: int64(s.opt.Rate), Used: each},
		{Name: "frames_per_player_at_once", Limit: int64(s.opt.Burst), Used: each},
		{Name: "outbox_bytes", Limit: int64(s.opt.SendQueueBytes), Used: queuedBytes, By: slowest},
		{Name: "outbox_droppable_bytes", Limit: int64(s.opt.maxDroppableBytes()), Used: each},
		{Name: "hello_milliseconds", Limit: s.opt.HelloTimeout.Milliseconds(), Used: each},
		{Name: "frame_milliseconds", Limit: s.opt.FrameTimeout.Milliseconds(), Used: each},
		{Name: "write_milliseconds", Limit: s.opt.WriteTimeout.Milliseconds(), Used: each},
		{Name: "tls_handshakes", Limit: int64(s.handshakes.slots), Used: int64(handshakes)},
		{Name: "http_requests", Limit: int64(s.exchanges.slots), Used: each},
		{Name: "guests_per_address_per_second", Limit: perAddress(s.opt.GuestRate), Used: each, Refusing: s.recentRefusalAdvice(refuseGuest)},
	}

	if advice := s.recentRefusalAdvice(refuseOrigin); advice != "" {
		limits = append(limits, limit.Limit{Name: "web_origins", Limit: int64(len(s.opt.WebOrigins)), Used: each, Refusing: advice})
	}
	return limits
}

// recentRefusalAdvice returns the advice for a limit that has rejected a connection in the last minute, or "".
func (s *Server) recentRefusalAdvice(reason refusalReason) string {
	if last := s.lastRefusals[reason].Load(); last != nil && s.clock.now() < last.until {
		return last.advice
	}
	return ""
}

const refusalAdviceTTL = int64(time.Minute)

// findSlowestPlayer returns the player with the fullest send queue, and its size in bytes; -1 if all send queues are empty.
func findSlowestPlayer(blocked []*Conn) (player string, queuedBytes int64) {
	queuedBytes = -1
	for _, c := range blocked {
		c.mu.Lock()
		if n := int64(c.queuedBytes()); n > queuedBytes && phase(c.phase.Load()) == phaseLive {
			player = c.player
			queuedBytes = n
		}
		c.mu.Unlock()
	}
	return player, queuedBytes
}

// exportLimitMetrics registers the limits as metrics, next to the metrics that they bound.
func (s *Server) exportLimitMetrics() {
	vec := metric.Of(s.opt.Registerer, "listener").Gauges("limit",
		"Configured limits of the player port. The label names the limit and its unit; 0: no limit.", "limit")
	for _, l := range s.Limits() {
		vec.WithLabelValues(l.Name).Set(float64(l.Limit))
	}
}
