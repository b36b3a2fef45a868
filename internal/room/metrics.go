package room

import (
	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
)

// Metrics counts what all rooms of a node do.
type Metrics struct {
	Broadcasts, Lost, Overloads, GivenUp prometheus.Counter
	Returning                            prometheus.Gauge
}

// NewMetrics creates the metrics and registers them.
func NewMetrics(r prometheus.Registerer) *Metrics {
	group := metric.Of(r, "room")
	return &Metrics{
		Broadcasts: group.Counter("broadcasts_total", "Broadcasts of rooms that can be replayed. Each counts once, not for each member."),
		Lost:       group.Counter("messages_lost_total", "Messages of rooms that could not be sent; relays ask for missing pushes again."),
		Returning:  group.Gauge("players_returning", "Members whom an outage has disconnected, and for whom a room's play clock waits."),
		GivenUp:    group.Counter("players_given_up_total", "Members whom an outage has disconnected, and who did not return in time."),
		Overloads:  group.Counter("overloads_total", "Calls and casts to rooms rejected because a worker could not handle them in time."),
	}
}
