package listener

import (
	"slices"
	"time"

	"gamed/internal/limit"
	"gamed/internal/logging/metric"
)

// Limits returns the limits in force. A limit of 0 means none.
func (s *Server) Limits() []limit.Limit {
	s.mu.Lock()
	open := int64(s.all.count)
	early := int64(s.early.count)
	s.mu.Unlock()

	slow, waits := slowest(slices.DeleteFunc(s.conns(), func(c *Conn) bool { return !c.IsBlocked() }))
	busiest, conns := s.gate.busiest()
	const each = -1
	perAddress := func(limit int) int64 {
		if limit == NoLimit {
			return 0
		}
		return int64(limit)
	}

	limits := []limit.Limit{
		{Name: "connections", Limit: int64(s.opt.MaxConns), Used: open, Refusing: s.refusing(refuseFull)},
		{Name: "connections_before_hello", Limit: int64(s.opt.MaxEarly), Used: early},
		{Name: "connections_per_address", Limit: perAddress(s.opt.PerAddrConns), Used: conns, By: busiest, Refusing: s.refusing(refuseAddr)},
		{Name: "new_connections_per_address_per_second", Limit: perAddress(s.opt.PerAddrRate), Used: each, Refusing: s.refusing(refuseAddrRate)},
		{Name: "new_connections_per_second", Limit: int64(s.opt.AcceptRate), Used: each},
		{Name: "frames_per_player_per_second", Limit: int64(s.opt.Rate), Used: each},
		{Name: "frames_per_player_at_once", Limit: int64(s.opt.Burst), Used: each},
		{Name: "outbox_bytes", Limit: int64(s.opt.OutboxBytes), Used: waits, By: slow},
		{Name: "outbox_droppable_bytes", Limit: int64(s.opt.droppableBytes()), Used: each},
		{Name: "hello_milliseconds", Limit: s.opt.HelloTimeout.Milliseconds(), Used: each},
		{Name: "frame_milliseconds", Limit: s.opt.FrameTimeout.Milliseconds(), Used: each},
		{Name: "write_milliseconds", Limit: s.opt.WriteTimeout.Milliseconds(), Used: each},
		{Name: "tls_handshakes", Limit: maxHandshakes, Used: int64(s.shakes.count())},
		{Name: "http_requests", Limit: maxExchanges, Used: each},
		{Name: "guests_per_address_per_second", Limit: perAddress(s.opt.GuestRate), Used: each, Refusing: s.refusing(refuseGuest)},
	}

	if advice := s.refusing(refuseOrigin); advice != "" {
		limits = append(limits, limit.Limit{Name: "web_origins", Limit: int64(len(s.opt.WebOrigins)), Used: each, Refusing: advice})
	}
	return limits
}

// refusing returns the advice for a limit that has refused a connection in the last minute, or "".
func (s *Server) refusing(why refusal) string {
	if last := s.lastRefusals[why].Load(); last != nil && s.clock.now() < last.until {
		return last.advice
	}
	return ""
}

const refusalShown = int64(time.Minute)

// slowest returns the player with the fullest outbox, and its size in bytes; -1 if all outboxes are empty.
func slowest(blocked []*Conn) (player string, most int64) {
	most = -1
	for _, c := range blocked {
		c.mu.Lock()
		if n := int64(c.waiting()); n > most && phase(c.phase.Load()) == phaseLive {
			player = c.player
			most = n
		}
		c.mu.Unlock()
	}
	return player, most
}

// showLimits registers the limits as metrics, next to the metrics that they bound.
func (s *Server) showLimits() {
	vec := metric.Of(s.opt.Registerer, "listener").Gauges("limit",
		"Bounds of the player port, each in the unit its name says; 0: none.", "limit")
	for _, l := range s.Limits() {
		vec.WithLabelValues(l.Name).Set(float64(l.Limit))
	}
}
