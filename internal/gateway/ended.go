package gateway

import (
	"sync"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/shard/resend"
)

// endedSockets reports each closed socket to its player's entity, until the entity confirms. Otherwise a full mailbox would leave a session
// that never expires. It is safe for concurrent use.
type endedSockets struct {
	gateway *Gateway

	mu     sync.Mutex // locked after a socket's mutex
	byConn map[uint64]*endedSocket
}

type endedSocket struct {
	key     string
	flags   envelope.Flags
	endedAt time.Time
	timer   resend.Timer
}

// endedSocketTTL bounds the memory while an owner cannot be reached. With a new link or term, the owner asks about its sockets by itself.
const endedSocketTTL = 2 * time.Minute

func (es *endedSockets) add(key string, conn uint64, flags envelope.Flags) {
	es.mu.Lock()
	defer es.mu.Unlock()
	ended := &endedSocket{key: key, flags: flags | envelope.FlagConfirm, endedAt: time.Now()}
	es.byConn[conn] = ended
	es.send(ended.endedAt, conn, ended)
}

func (es *endedSockets) send(now time.Time, conn uint64, ended *endedSocket) {
	g := es.gateway
	ended.timer.Sent(now, resend.Normal, g.Sender.ToEntity(envelope.Gone, ended.key))
	if g.router.Route(new(envelope.NewGone(ended.key, conn, ended.flags))) != nil {
		ended.timer.Rejected(now)
	}
}

func (es *endedSockets) confirm(conn uint64) {
	es.mu.Lock()
	defer es.mu.Unlock()
	delete(es.byConn, conn)
}

func (es *endedSockets) resend(now time.Time) {
	es.mu.Lock()
	defer es.mu.Unlock()
	for conn, ended := range sched.Range(es.byConn) {
		if now.Sub(ended.endedAt) > endedSocketTTL {
			delete(es.byConn, conn)
		} else if ended.timer.IsDue(now, es.gateway.Sender.ToEntity(envelope.Gone, ended.key)) {
			es.send(now, conn, ended)
		}
	}
}
