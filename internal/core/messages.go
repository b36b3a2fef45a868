package core

import (
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/envelope"
)

// healthPing is a health.Ping. It waits in the same send queue as replication traffic.
type healthPing struct {
	SentAt  time.Duration `msgpack:"sent_at"`
	Padding []byte        `msgpack:"padding"`
}

// Kind implements envelope.Message.
func (*healthPing) Kind() envelope.Kind { return envelope.HealthPing }

// healthReply is the reply to a healthPing.
type healthReply struct {
	SentAt       time.Duration `msgpack:"sent_at"` // of the ping
	StoreLatency time.Duration `msgpack:"store_latency"`
}

// Kind implements envelope.Message.
func (*healthReply) Kind() envelope.Kind { return envelope.HealthReply }

// memoryUsage is a budget.Usage. Each node sends it to all others, with priority over the players' messages.
type memoryUsage struct {
	Limit uint64 `msgpack:"limit"`
	Used  uint64 `msgpack:"used"`
}

// Kind implements envelope.Message.
func (*memoryUsage) Kind() envelope.Kind { return envelope.Memory }

// memoryReport is a budget.Report. A node sends it to all others, while any node is under memory pressure.
type memoryReport struct {
	Players   int64             `msgpack:"players"`
	Total     int64             `msgpack:"total"`
	Addresses []budget.Consumer `msgpack:"addresses"`
	InRooms   []budget.Consumer `msgpack:"in_rooms"`
	Sites     []budget.Consumer `msgpack:"sites,omitempty"`
	Orphaned  []budget.Consumer `msgpack:"orphaned,omitempty"`
}

// Kind implements envelope.Message.
func (*memoryReport) Kind() envelope.Kind { return envelope.Census }

func newMemoryReport(r budget.Report) *memoryReport {
	return &memoryReport{Players: r.Players, Total: r.Total, Addresses: r.Addresses, InRooms: r.InRooms, Sites: r.Sites, Orphaned: r.Orphaned}
}

func (m *memoryReport) toReport() budget.Report {
	return budget.Report{Players: m.Players, Total: m.Total, Addresses: m.Addresses, InRooms: m.InRooms, Sites: m.Sites, Orphaned: m.Orphaned}
}
