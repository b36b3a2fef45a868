package shard

import (
	"sync"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
)

// retryQueue holds the messages that this node sent to another one, and that came back because that node does not own their key. Each is
// retried after a delay, in the order in which they came back. During the delay the newer table usually arrives. The queue is bounded, and
// one timer serves all messages.
type retryQueue struct {
	router *Router

	mu     sync.Mutex     // guards what follows
	queue  []pendingRetry // first in, first out: a message that is due waits for those before it
	bytes  int
	timer  *time.Timer // nil: the queue is empty
	closed bool
}

type pendingRetry struct {
	message envelope.Envelope
	size    int
	due     time.Time
}

// maxRetries and maxRetryBytes bound the queue. retryDelay is the delay after the first hop; it grows with each hop.
const (
	maxRetryBytes = 16 << 20
	retryDelay    = 50 * time.Millisecond
	retryJitter   = 10 * time.Millisecond
)

var maxRetries = knob.New("router: returned messages", 4096, 1)

// add queues an encoded envelope. When the queue is full the message is rejected immediately. An envelope that is not for an entity is
// dropped.
func (q *retryQueue) add(encoded []byte) {
	var e envelope.Envelope
	if err := e.Decode(append([]byte(nil), encoded...)); err != nil || !e.Kind.ToEntity() {
		return
	}

	delay := retryDelay*time.Duration(min(max(e.Hops, 1), maxHops)) + sched.Jitter(retryJitter)
	due := time.Now().Add(delay)
	q.mu.Lock()
	if q.closed || maxRetries.IsReached(len(q.queue)) || q.bytes+len(encoded) > maxRetryBytes {
		q.mu.Unlock()
		q.router.notifySenderOfRefusal(&e, ErrBusy)
		return
	}

	q.queue = append(q.queue, pendingRetry{message: e, size: len(encoded), due: due})
	q.bytes += len(encoded)
	if q.timer == nil {
		q.timer = sched.AfterFunc(time.Until(due), q.sendDue)
	}
	q.mu.Unlock()
}

// sendDue sends the messages that are due and sets the timer for the next one. There is only one timer, so sendDue never runs twice at the
// same time.
func (q *retryQueue) sendDue() {
	for {
		q.mu.Lock()
		if len(q.queue) == 0 {
			q.queue = nil
			q.timer = nil
			q.mu.Unlock()
			return
		}

		if in := time.Until(q.queue[0].due); in > 0 {
			q.timer.Reset(in)
			q.mu.Unlock()
			return
		}

		r := q.queue[0]
		q.queue[0] = pendingRetry{}
		q.queue = q.queue[1:]
		q.bytes -= r.size
		q.mu.Unlock()
		q.router.routeOrRefuse(&r.message)
	}
}

// close rejects the queued messages. A message that sendDue is already sending is still sent.
func (q *retryQueue) close() {
	q.mu.Lock()
	q.closed = true
	rest := q.queue
	q.queue = nil
	q.bytes = 0

	if q.timer != nil {
		q.timer.Stop()
	}
	q.mu.Unlock()
	for i := range rest {
		q.router.notifySenderOfRefusal(&rest[i].message, ErrNoOwner)
	}
}
