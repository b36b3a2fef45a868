package listener

import "gamed/protocol"

// Reason says why a connection ended. String returns its label in the metrics.
type Reason uint8

// The reasons. From ReasonBadFrame on, the client gets a GOAWAY with the code of the same name.
const (
	ReasonPeer    Reason = iota // the client closed the connection
	ReasonReset                 // reading or writing failed
	ReasonBye                   // the client said BYE
	ReasonClosed                // Conn.Close was called
	ReasonStopped               // the server stopped without waiting
	ReasonGarbage               // the first byte belongs to no dialect
	ReasonUpgrade               // an HTTP request was refused, for example because of its origin
	ReasonHTTP                  // a plain HTTP request was answered, or took too long
	ReasonTLS                   // the TLS handshake or stream failed
	ReasonProxy                 // a load balancer did not send a PROXY header
	ReasonPlain                 // the client must use TLS and does not; it gets GOAWAY forbidden
	ReasonShed                  // refused because memory is short; the client gets GOAWAY unavailable
	ReasonCrowded               // too many connections had not said HELLO, and this was the oldest
	ReasonBadFrame
	ReasonFrameTooLarge
	ReasonBadVersion
	ReasonBadName
	ReasonBadToken
	ReasonExpiredToken
	ReasonHelloRequired
	ReasonHelloTimeout
	ReasonIdle
	ReasonRateLimited
	ReasonSlowConsumer
	ReasonReplaced
	ReasonKicked
	ReasonDraining
	ReasonShutdown
	ReasonUnavailable
	ReasonOther // a GOAWAY with any other code
	reasons     // number of reasons
)

var reasonNames = [reasons]string{
	ReasonPeer: "peer", ReasonReset: "reset", ReasonBye: "bye", ReasonClosed: "closed", ReasonStopped: "stopped",
	ReasonGarbage: "garbage", ReasonUpgrade: "upgrade", ReasonHTTP: "http", ReasonTLS: "tls", ReasonProxy: "proxy",
	ReasonPlain: "plain", ReasonShed: "shed", ReasonCrowded: "crowded",
	ReasonBadFrame: string(protocol.CodeBadFrame), ReasonFrameTooLarge: string(protocol.CodeFrameTooLarge),
	ReasonBadVersion: string(protocol.CodeBadVersion), ReasonBadName: string(protocol.CodeBadName),
	ReasonBadToken: string(protocol.CodeBadToken), ReasonExpiredToken: string(protocol.CodeExpiredToken),
	ReasonHelloRequired: string(protocol.CodeHelloRequired), ReasonHelloTimeout: string(protocol.CodeHelloTimeout),
	ReasonIdle: string(protocol.CodeIdle), ReasonRateLimited: string(protocol.CodeRateLimited),
	ReasonSlowConsumer: string(protocol.CodeSlowConsumer), ReasonReplaced: string(protocol.CodeReplaced),
	ReasonKicked: string(protocol.CodeKicked), ReasonDraining: string(protocol.CodeDraining),
	ReasonShutdown: string(protocol.CodeShutdown), ReasonUnavailable: string(protocol.CodeUnavailable), ReasonOther: "other",
}

func (r Reason) String() string {
	if r < reasons {
		return reasonNames[r]
	}
	return "unknown"
}

// lingers reports whether the client may still be reading, so that it gets time for that before the socket closes.
func (r Reason) lingers() bool {
	return r != ReasonPeer && r != ReasonReset && r != ReasonStopped && r != ReasonCrowded && r != ReasonProxy
}

// reasonOf returns the reason that belongs to a GOAWAY with this code.
func reasonOf(code protocol.Code) Reason {
	for r := ReasonBadFrame; r < ReasonOther; r++ {
		if reasonNames[r] == string(code) {
			return r
		}
	}
	return ReasonOther
}

// drop says why a frame was dropped although its connection stays open.
type drop uint8

const (
	dropCast      drop = iota // a cast over the rate
	dropPing                  // a PING over the rate
	dropForeign               // a frame that the client's dialect cannot express
	dropConflated             // a push (ClassLatest) that was replaced by a newer one while it waited
	dropDroppable             // a push (ClassDroppable) that was dropped because much waited
	drops
)

var dropNames = [drops]string{dropCast: "cast_over_rate", dropPing: "ping_over_rate", dropForeign: "not_in_dialect",
	dropConflated: "conflated", dropDroppable: "droppable"}

func (d drop) String() string { return dropNames[d] }

// refusal says why a socket was closed directly after accept, or its request was refused.
type refusal uint8

const (
	refuseFull     refusal = iota // MaxConns
	refuseAddr                    // PerAddrConns
	refuseAddrRate                // PerAddrRate
	refuseOrigin                  // WebOrigins
	refuseGuest                   // GuestRate
	refusals
)

var refusalNames = [refusals]string{refuseFull: "max_conns", refuseAddr: "per_addr_conns", refuseAddrRate: "per_addr_rate",
	refuseOrigin: "origin", refuseGuest: "guest_rate"}

// refusalAdvice tells the operator what to do.
var refusalAdvice = [refusals]string{
	refuseFull: "the process may not open more files; raise its limit (ulimit -n, LimitNOFILE) or add a node",
	refuseAddr: "too many come from one address. If that is a NAT, a proxy or Docker, " +
		"raise --connections-per-address or use --proxy-networks",
	refuseAddrRate: "too many a second come from one address. If that is a NAT, a proxy or Docker, " +
		"raise --new-connections-per-address or use --proxy-networks",
	refuseGuest: "too many guests a second come from one address. If that is a NAT or a proxy, " +
		"raise --guests-per-address or use --proxy-networks",
}

func (r refusal) String() string { return refusalNames[r] }
