package player

import (
	"slices"
	"time"

	"gamed/internal/entity/audit"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// Socket returns the session's socket and rooms. conn is 0 unless a socket has been sent WELCOME. The caller must not change topics.
func (p *Entity) Socket() (gateway envelope.NodeID, conn uint64, topics []string) {
	if s := p.session; s != nil && s.resume == nil {
		return s.node, s.conn, s.topics
	}
	return gateway, 0, nil
}

// AuditSocket returns the audit.SocketHash of the session's socket, or 0 if there is none. Call it once in each round.
func (p *Entity) AuditSocket() (gateway envelope.NodeID, hash uint64) {
	gateway, conn, topics := p.Socket()
	if conn == 0 {
		return gateway, 0
	}

	var sum uint64
	for _, topic := range topics {
		sum += audit.TopicHash(topic)
	}
	hash = audit.SocketHash(conn, sum)
	p.session.sample.Observe(hash)
	return gateway, hash
}

// CheckSocket asks the gateway whether the session's socket is open. The only reply is Gone.
func (p *Entity) CheckSocket(w *shard.Worker) {
	if gateway, conn, _ := p.Socket(); conn != 0 {
		ask := envelope.NewAskSeen(p.Key, conn)
		ask.Flags = envelope.FlagAudit
		p.beginMessage()
		p.Outbox.ToNode(gateway, &ask)
		p.finishMessage(w)
	}
}

// compareTopics makes the client resume if its socket does not get exactly the session's rooms. The gateway's hash is 0 if it is unsure.
// Other clients can cause this check, so it closes no socket whose rooms have just changed, or may be changing.
func (p *Entity) compareTopics(now time.Time, gatewayHash uint64) {
	s := p.session
	ownHash := s.sample.Stable()
	mayBeJoining := slices.ContainsFunc(s.openCalls, func(o openCall) bool { return o.forwarded != nil })
	areBothStable := gatewayHash != 0 && ownHash != 0
	if areBothStable && gatewayHash != ownHash && !mayBeJoining {
		p.dismissSocket(now, resumeGoaway("this connection does not get the topics of its session: resume"))
	}
}
