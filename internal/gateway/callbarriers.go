package gateway

import (
	"iter"
	"slices"
	"time"

	"gamed/internal/entity/stoppage"
	"gamed/internal/envelope"
	"gamed/internal/shard/resend"
)

// barrierDelay is the age at which a barrier (see stoppage.CallBarrier) is sent behind an open call, to learn whether the call has reached
// its handler. Most calls have their reply sooner.
const barrierDelay = 200 * time.Millisecond

type barrierPhase uint8

const (
	noBarrier barrierPhase = iota
	barrierSent
	barrierPassed // the call has reached its handler
)

// OldestOpenCalls returns, for each chosen topic, when the oldest call was received that may not have reached its handler. It sends a
// stoppage.CallBarrier through the same queues behind such calls, and a call no longer counts once its barrier has returned. So a client
// cannot hold the returned time back by keeping a call open. It skips players whose partition has no owner.
func (g *Gateway) OldestOpenCalls(isChosen func(topic string) bool) map[string]time.Time {
	oldest := map[string]time.Time{}
	include := func(topic string, received time.Time) {
		if at, exists := oldest[topic]; isChosen(topic) && (!exists || received.Before(at)) {
			oldest[topic] = received
		}
	}

	table := g.router.Table()
	now := time.Now()
	for _, sock := range g.busy.list() {
		sock.mu.Lock()
		if _, hasOwner := table.OwnerOf(sock.partition); !hasOwner {
			sock.mu.Unlock()
			continue
		}

		for topic, call := range sock.calls.unhandled() {
			include(topic, sock.calls.firstReceivedAt(call))
		}
		for _, call := range sock.calls.closed {
			if now.Before(call.retryExpectedUntil) {
				include(call.topic, call.received)
			}
		}
		g.sendDueBarriers(sock, now, isChosen)
		sock.mu.Unlock()
	}
	return oldest
}

// sendDueBarriers sends at most one barrier for each topic. The caller holds the socket's mutex.
func (g *Gateway) sendDueBarriers(sock *socket, now time.Time, isChosen func(topic string) bool) {
	if sock.hasBacklog || len(sock.calls.open) == 0 {
		return
	}

	timer := &sock.calls.buf.barrierTimer
	path := g.pathOf(envelope.CallBarrier, sock)
	isLost := timer.IsDue(now, path)
	var topics []string
	for topic, call := range sock.calls.unhandled() {
		if isLost {
			call.barrier = noBarrier
		}
		age := now.Sub(sock.calls.firstReceivedAt(call))
		if call.barrier == noBarrier && age >= barrierDelay && isChosen(topic) {
			call.barrier = barrierSent
			topics = append(topics, topic)
		}
	}

	if isLost {
		timer.Stop() // no backoff: a whole room may be waiting
	}
	if len(topics) > 0 && !timer.IsSet() {
		timer.Sent(now, resend.Normal, path)
	}
	slices.Sort(topics)
	for _, topic := range slices.Compact(topics) {
		e := envelope.Pack(sock.key, &stoppage.CallBarrier{Gateway: g.router.Self(), Conn: sock.id, Topic: topic, Before: g.clusterMillis(now)})
		e.Term = sock.route.term
		e.Link = uint32(sock.route.link) + 1
		_ = g.router.RouteToPartition(e, sock.partition) // the timer covers a loss
	}
}

// HandleCallBarrierPassed excludes the calls that a barrier covers from OldestOpenCalls.
func (g *Gateway) HandleCallBarrierPassed(m *stoppage.CallBarrierPassed) {
	sock := g.findSocket(m.Conn)
	if sock == nil {
		return
	}

	sock.mu.Lock()
	defer sock.mu.Unlock()
	for topic, call := range sock.calls.unhandled() {
		if topic == m.Topic {
			call.barrier = noBarrier
			if g.clusterMillis(sock.calls.firstReceivedAt(call)) < m.Before {
				call.barrier = barrierPassed
			}
		}
	}
}

// unhandled yields the open calls that may not have reached their handlers, with their topics. A room's deadline may have to wait for them.
func (c *openCalls) unhandled() iter.Seq2[string, *openCall] {
	return func(yield func(string, *openCall) bool) {
		for i := range c.open {
			call := &c.open[i]
			if call.phase == abandoned || call.barrier == barrierPassed {
				continue
			}
			if parsed, ok := c.parse(call); ok && !yield(string(parsed.Topic), call) {
				return
			}
		}
	}
}
