package listener

import (
	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
)

// metrics are the listener's metrics. All label values exist from the start, with the value 0, so that rates are right from the first
// event on.
type metrics struct {
	conns, preHello, blocked prometheus.Gauge
	accepted, acceptErrs     prometheus.Counter
	handshakes               prometheus.Counter
	framesIn                 prometheus.Counter
	bytesIn, bytesOut        prometheus.Counter
	rateLimited, pulses      prometheus.Counter
	refused                  [numRefusalReasons]prometheus.Counter
	closed                   map[Reason]prometheus.Counter
	dropped                  [numDropReasons]prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	group := metric.Of(reg, "listener")
	m := &metrics{
		conns:       group.Gauge("connections", "Open player connections."),
		preHello:    group.Gauge("connections_before_hello", "Open connections whose HELLO is not complete."),
		blocked:     group.Gauge("connections_blocked", "Connections whose client reads too slowly, so that data waits in the send queue."),
		accepted:    group.Counter("accepted_total", "Connections accepted."),
		acceptErrs:  group.Counter("accept_errors_total", "Failed accepts, for example because no file descriptor was free."),
		handshakes:  group.Counter("tls_handshakes_total", "TLS handshakes that the node has computed, whether or not they finished."),
		framesIn:    group.Counter("frames_received_total", "Frames received from clients."),
		bytesIn:     group.Counter("received_bytes_total", "Bytes received from clients, without the overhead of TLS."),
		bytesOut:    group.Counter("sent_bytes_total", "Bytes sent or about to be sent to clients, with the overhead of TLS."),
		rateLimited: group.Counter("calls_rate_limited_total", "Calls answered rate_limited."),
		pulses:      group.Counter("pulses_total", "PULSE frames written, to players who got nothing else while in play or logging in."),
	}

	refused := group.Counters("refused_total", "Connections, browser origins and new guests that the player port rejected.", "reason")
	closed := group.Counters("closed_total", "Player connections that closed, by reason.", "reason")
	dropped := group.Counters("dropped_total", "Frames from or to a client that were dropped without closing its connection.", "reason")
	for i := range m.refused {
		m.refused[i] = refused.WithLabelValues(refusalReason(i).String())
	}

	m.closed = map[Reason]prometheus.Counter{}
	for _, r := range reasons {
		m.closed[r] = closed.WithLabelValues(string(r))
	}
	for i := range m.dropped {
		m.dropped[i] = dropped.WithLabelValues(dropNames[i])
	}
	return m
}
