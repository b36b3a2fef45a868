package listener

import (
	"slices"

	"gamed/protocol"
)

// Reason says why a connection ended. It is a label in the metrics.
type Reason string

// The reasons. The usual codes of GOAWAY are reasons too.
const (
	ReasonPeer         Reason = "peer"          // the client closed the connection
	ReasonReset        Reason = "reset"         // reading or writing failed
	ReasonBye          Reason = "bye"           // the client sent BYE
	ReasonClosed       Reason = "closed"        // Conn.Close was called
	ReasonStopped      Reason = "stopped"       // the server stopped without waiting
	ReasonGarbage      Reason = "garbage"       // the first byte belongs to no supported encoding
	ReasonUpgrade      Reason = "upgrade"       // an HTTP request was rejected, for example because of its origin
	ReasonHTTP         Reason = "http"          // a plain HTTP request was answered, or took too long
	ReasonTLS          Reason = "tls"           // the TLS handshake or stream failed
	ReasonProxy        Reason = "proxy"         // a load balancer did not send a PROXY header
	ReasonPlain        Reason = "plain"         // the client must use TLS and does not; it gets GOAWAY forbidden
	ReasonShed         Reason = "shed"          // rejected under memory pressure; the client gets GOAWAY unavailable
	ReasonCrowded      Reason = "crowded"       // evicted: too many connections were awaiting HELLO, a TLS handshake or an HTTP response
	ReasonSlowConsumer Reason = "slow_consumer" // the client did not read; it gets a GOAWAY with this code
	ReasonOther        Reason = "other"         // a GOAWAY whose code is not among the reasons
)

var reasons = []Reason{
	ReasonPeer, ReasonReset, ReasonBye, ReasonClosed, ReasonStopped, ReasonGarbage, ReasonUpgrade, ReasonHTTP, ReasonTLS, ReasonProxy,
	ReasonPlain, ReasonShed, ReasonCrowded, ReasonSlowConsumer, ReasonOther,
	"bad_frame", "frame_too_large", "bad_version", "bad_name", "bad_token", "expired_token", "hello_required", "hello_timeout", "idle",
	"rate_limited", "replaced", "kicked", "banned", "draining", "shutdown", "unavailable",
}

// shouldLinger reports whether the client may still be reading, so that it gets time for that before the socket closes.
func (r Reason) shouldLinger() bool {
	return r != ReasonPeer && r != ReasonReset && r != ReasonStopped && r != ReasonCrowded && r != ReasonProxy
}

// reasonOf returns the reason that belongs to a GOAWAY with this code.
func reasonOf(code protocol.Code) Reason {
	if slices.Contains(reasons, Reason(code)) {
		return Reason(code)
	}
	return ReasonOther
}

// dropReason says why a frame was dropped although its connection stays open.
type dropReason uint8

const (
	dropCast         dropReason = iota // a cast over the rate limit
	dropPing                           // a PING over the rate limit
	dropNotInDialect                   // a frame that the client's dialect cannot express
	dropConflated                      // a push (ClassLatest) that was replaced by a newer one while it waited
	dropDroppable                      // a push (ClassDroppable) that was dropped because the queue was too long
	numDropReasons
)

var dropNames = [numDropReasons]string{dropCast: "cast_over_rate", dropPing: "ping_over_rate", dropNotInDialect: "not_in_dialect",
	dropConflated: "conflated", dropDroppable: "droppable"}

// refusalReason says why a socket was closed directly after accept, or its request was rejected.
type refusalReason uint8

const (
	refuseFull     refusalReason = iota // MaxConns
	refuseAddr                          // PerAddrConns
	refuseAddrRate                      // PerAddrRate
	refuseOrigin                        // WebOrigins
	refuseGuest                         // GuestRate
	numRefusalReasons
)

var refusalNames = [numRefusalReasons]string{refuseFull: "max_conns", refuseAddr: "per_addr_conns", refuseAddrRate: "per_addr_rate",
	refuseOrigin: "origin", refuseGuest: "guest_rate"}

// refusalAdvice tells the operator what to do.
var refusalAdvice = [numRefusalReasons]string{
	refuseFull: "the process may not open more files; raise its limit (ulimit -n, LimitNOFILE) or add a node",
	refuseAddr: "too many come from one address. If that is a NAT, a proxy or Docker, " +
		"raise --connections-per-address or use --proxy-networks",
	refuseAddrRate: "too many a second come from one address. If that is a NAT, a proxy or Docker, " +
		"raise --new-connections-per-address or use --proxy-networks",
	refuseGuest: "too many guests a second come from one address. If that is a NAT or a proxy, " +
		"raise --guests-per-address or use --proxy-networks",
}

func (r refusalReason) String() string { return refusalNames[r] }
