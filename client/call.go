package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/base/sched"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

const (
	maxOpenBytes   = 192 << 10 // total of all pending calls; the server rejects calls beyond 256 KiB
	maxQueuedCalls = 1024      // with this many calls in the queue, casts fail with ErrOverflow
	maxQueuedCasts = 64        // beyond that the oldest cast is dropped, so that casts delay a call by about a second at most
)

// callOrigin says who made a call.
type callOrigin uint8

const (
	byApp    callOrigin = iota
	byCast              // it has no ref and gets no reply
	byRejoin            // the client joins a topic again by itself
	byResync            // the client requests a room's whole state after a missed delta
)

// Pending is a call that has been started. See [Client.Start].
type Pending struct {
	done   chan struct{} // closed when answer and err are set
	answer Payload
	err    error

	// The client's mutex guards the fields below.
	topic, event     string
	payload          []byte
	origin           callOrigin
	room             *room  // set for a join or leave
	ref              uint64 // 0: never sent
	unknownSends     int    // the sends that the server may have executed
	offsetAtSend     uint64 // the topic's last seen offset when the call was sent
	gap              *Gap   // of a join: the topic's last gap while the reply was outstanding, see handleGap
	isSent           bool   // sent on the current connection, and awaiting its reply
	isDone           bool   // the caller has a result. If the call is still queued, the server's reply is outstanding
	isInBatch        bool   // a cast that a newer one does not replace, see beginCastBatch
	refusal          *Error // the last retryable error
	retryAt          time.Time
	deadline         deadline
	contextDeadline  time.Time // of the caller's context; zero: it has none
	deadlineTimer    *time.Timer
	stopContextWatch func() bool
}

// Wait blocks until the call completes, and returns what [Client.Call] would return.
func (p *Pending) Wait() (Payload, error) {
	<-p.done
	if p.err != nil {
		return nil, fmt.Errorf("call %s %s: %w", p.topic, p.event, p.err)
	}
	return p.answer, nil
}

// Call sends an event to a topic and waits for the reply. payload is a Payload, nil (an empty map), or a value for [payload.Encode]: the
// fields of a struct become keys in snake case. Read the reply with [payload.Payload.Decode]. The server limits the number of pending calls
// and their rate. Further calls are queued in the client, in order.
//
// If the server rejected the call, the error is an [*Error] with its code. With any other error the outcome is unknown, unless the message
// says that the call was never sent. By default a server accepts frames of up to 64 KiB, 60 frames per second, and 64 pending calls.
func (c *Client) Call(ctx context.Context, topic, event string, payload any) (Payload, error) {
	return c.Start(ctx, topic, event, payload).Wait()
}

// Start begins a call without blocking. Use it to pipeline calls in order: concurrent uses of Call have no defined order.
func (c *Client) Start(ctx context.Context, topic, event string, payload any) *Pending {
	call := &Pending{topic: topic, event: event, done: make(chan struct{})}
	call.payload, call.err = encodePayload(topic, event, payload)
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case call.err != nil:
	case c.done == nil:
		call.err = fmt.Errorf("%w: create the Client with Dial", ErrNotConnected)
	case c.err != nil:
		call.err = c.errorAfterClose()
	case c.isClosing:
		call.err = ErrClosed
	case ctx.Err() != nil:
		call.err = fmt.Errorf("%w (never sent)", ctx.Err())
	default:
		c.recordJoinOrLeaveIntent(call, payload != nil)
		c.enqueueCall(ctx, call, len(c.calls))
		c.sendQueuedCalls()
		return call
	}

	close(call.done)
	return call
}

// Join calls the event join. The client then receives the topic's pushes, starting from the offset in the reply. To join with a payload,
// use Call with that event. If the session is lost later, the client repeats the join with its payload, and OnPush gets the new reply as
// the event "state".
//
// If the game synchronizes its state, Join also waits until [Client.State] has it.
func (c *Client) Join(ctx context.Context, topic string) (Payload, error) {
	answer, err := c.Call(ctx, topic, "join", nil)
	if fields := answer.Fields(); fields.Has(delta.Marker) {
		_, err = c.State(ctx, topic)
	}
	return answer, err
}

// Branch asks the server which branch this player must join. A large room such as "trivia:friday..8" spreads its players over several
// branches, each with its own topic. The topic of any other room is returned unchanged.
func (c *Client) Branch(ctx context.Context, topic string) (string, error) {
	if room, _, _, ok := protocol.SplitBranch(topic); !ok || room != topic {
		return topic, nil
	}
	answer, err := c.Call(ctx, topic, "branch", nil)
	fields := answer.Fields()
	return fields.Text("topic"), cmp.Or(err, fields.Err())
}

// Cast sends an event that gets no reply. It keeps its position among the calls, and is lost if the connection breaks. The server executes
// it at most once. While it is queued, a newer cast of the same topic and event replaces it; see [Stats.StaleCasts]. The payload is as for
// [Client.Call]. After an error nothing was sent: the payload cannot be encoded, or the error wraps [ErrClosed], [ErrNotConnected], or
// [ErrOverflow] when 1,024 calls or more than 1 MiB are queued.
func (c *Client) Cast(topic, event string, payload any) error {
	body, err := encodePayload(topic, event, payload)
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case err != nil:
	case c.err != nil:
		err = c.errorAfterClose()
	case c.link == nil || c.isClosing:
		err = ErrNotConnected
	case len(c.link.out) > maxUnwrittenBytes || len(c.calls) >= maxQueuedCalls:
		err = ErrOverflow
	default:
		c.dropStaleCast(topic, event)
		c.calls = append(c.calls, &Pending{topic: topic, event: event, payload: body, origin: byCast, isDone: true})
		c.sendQueuedCalls()
		return nil
	}
	return fmt.Errorf("cast %s %s: %w", topic, event, err)
}

// dropStaleCast evicts a queued cast, if needed, for a new one. The caller holds the mutex.
func (c *Client) dropStaleCast(topic, event string) {
	stale := -1
	casts := 0
	for i, call := range slices.Backward(c.calls) {
		if call.origin != byCast {
			continue
		}
		casts++
		isReplaced := !call.isInBatch && call.topic == topic && call.event == event
		if isReplaced || casts == maxQueuedCasts {
			stale = i
			break
		}
	}

	if stale >= 0 {
		c.calls = slices.Delete(c.calls, stale, stale+1)
		c.stats.StaleCasts++
	}
}

// beginCastBatch is called before a cast is sent. It marks all queued casts as a batch, unless an earlier batch is still queued. Newer
// casts do not replace those in a batch. A replacement goes to the end of the queue, so an app that casts "move" and "aim" in each frame
// would otherwise always have "move" in front, and never send "aim". The caller holds the mutex.
func (c *Client) beginCastBatch() {
	if slices.ContainsFunc(c.calls, func(call *Pending) bool { return call.isInBatch }) {
		return
	}
	for _, call := range c.calls {
		call.isInBatch = call.origin == byCast
	}
}

// enqueueCall inserts a call into the queue and starts its deadline. The caller holds the mutex.
func (c *Client) enqueueCall(ctx context.Context, call *Pending, index int) {
	now := time.Now()
	call.deadline = newDeadline(now, c.opts.CallTimeout)
	call.contextDeadline, _ = ctx.Deadline()
	call.deadlineTimer = time.AfterFunc(call.deadline.untilNextCheck(now), func() { c.checkDeadline(call) })
	call.stopContextWatch = context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.abandonCall(call, ctx.Err())
	})
	c.calls = slices.Insert(c.calls, index, call)
	c.callbacks.adjustOpenCalls(1)
}

// isExpired reports whether a call's time is over. The caller holds the mutex.
func (p *Pending) isExpired(now time.Time) bool {
	if p.unknownSends == 0 {
		return p.deadline.hasPassedOnAnyClock(now) || !p.contextDeadline.IsZero() && !now.Before(p.contextDeadline)
	}
	p.deadline.skipSuspension(now)
	return !now.Before(p.deadline.at)
}

func (c *Client) checkDeadline(call *Pending) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch now := time.Now(); {
	case call.isDone:
	case call.isExpired(now):
		c.abandonCall(call, context.DeadlineExceeded)
	default:
		call.deadlineTimer.Reset(call.deadline.untilNextCheck(now))
	}
}

// abandonCall ends the caller's wait. A call that has been sent stays in the queue until the late reply arrives, because it still counts
// towards the server's limit. The caller holds the mutex.
func (c *Client) abandonCall(call *Pending, cause error) {
	switch {
	case call.isDone:
		return
	case call.refusal != nil:
		cause = fmt.Errorf("%w (last answer: %w)", cause, call.refusal)
	case call.ref == 0:
		cause = fmt.Errorf("%w (never sent)", cause)
	default:
		cause = fmt.Errorf("%w (sent, outcome unknown)", cause)
	}

	if c.lastConnError != nil {
		cause = fmt.Errorf("%w; the last connection failed: %s", cause, c.lastConnError.Error())
	}
	if call.isSent {
		c.completeCall(call, nil, cause)
		return
	}

	c.dequeueAndCompleteCall(call, nil, cause)
	c.sendQueuedCalls()
}

// sendQueuedCalls sends the queued calls, in the app's order and as fast as the server's limits allow. No call overtakes one that is being
// retried. The caller holds the mutex.
func (c *Client) sendQueuedCalls() {
	l := c.link
	if l == nil || c.isClosing {
		return
	}

	now := time.Now()
	var heldTopics []string
	for i := 0; i < len(c.calls); i++ {
		call := c.calls[i]
		switch {
		case call.isSent || slices.Contains(heldTopics, call.topic):
		case call.unknownSends == 0 && call.origin != byCast && call.isExpired(now): // the process has just woken up; its timer will fail it
		case call.retryAt.After(now):
			c.scheduleSendAt(call.retryAt)
		case c.limiter.delay(now) > 0:
			c.scheduleSendAt(now.Add(c.limiter.delay(now)))
			return
		case call.origin == byCast:
			c.beginCastBatch()
			c.calls = slices.Delete(c.calls, i, i+1)
			i--
			c.sendCall(call, now)
		case l.openCalls >= l.maxOpenCalls || l.openBytes+len(call.payload) > maxOpenBytes:
			return
		default:
			c.sendCall(call, now)
		}

		if call.refusal != nil && blocksAllCalls(call.refusal.Code) {
			return
		}
		if call.refusal != nil {
			heldTopics = append(heldTopics, call.topic)
		}
	}
}

// blocksAllCalls reports whether all later calls wait after this rejection. Other rejections hold back only the calls of the same topic:
// one game, such as the bank, may be down while the chat still works.
func blocksAllCalls(code protocol.Code) bool {
	return code == protocol.CodeRateLimited || code == protocol.CodeBusy || code == protocol.CodeMoved
}

// scheduleSendAt makes sendQueuedCalls run at a time, unless it will run earlier. The caller holds the mutex.
func (c *Client) scheduleSendAt(at time.Time) {
	if c.sendTimerAt.IsZero() || at.Before(c.sendTimerAt) {
		c.sendTimerAt = at
		c.sendTimer.Reset(time.Until(at))
	}
}

func (c *Client) onSendTimer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sendTimerAt = time.Time{}
	c.sendQueuedCalls()
}

// sendCall writes a call or cast to the connection. The caller holds the mutex.
func (c *Client) sendCall(call *Pending, now time.Time) {
	l := c.link
	switch {
	case call.origin == byCast:
	case call.ref == 0:
		c.ref++
		call.ref = c.ref
		call.offsetAtSend = c.seen.lastOffset(call.topic)
	case call.refusal != nil:
		c.stats.Retries++
	default:
		c.stats.Resent++
	}

	c.limiter.recordSend(now)
	c.queueFrame(l, func(dst []byte) []byte {
		return wire.AppendCall(dst, call.ref, call.topic, call.event, call.payload)
	})
	if call.origin == byCast {
		return
	}

	if call.unknownSends == 0 {
		call.deadline.checkedAt = now
	}
	call.unknownSends++
	call.isSent = true
	l.openCalls++
	l.openBytes += len(call.payload)
	if l.openCalls == 1 { // let the reader expect a reply soon, not only the next heartbeat
		l.setReadTimeout(now)
	}
}

// handleReply passes a reply to its call. payload aliases the reader's buffer.
func (c *Client) handleReply(l *link, ref uint64, status protocol.Code, payload []byte) {
	payload = slices.Clone(payload)
	c.mu.Lock()
	i := slices.IndexFunc(c.calls, func(call *Pending) bool { return call.ref == ref && call.isSent })
	if i < 0 {
		c.mu.Unlock()
		return
	}

	call := c.calls[i]
	call.isSent = false
	l.openCalls--
	l.openBytes -= len(call.payload)
	l.isSlow = false

	if status == protocol.CodeOK {
		c.dequeueAndCompleteCall(call, payload, nil)
	} else {
		c.retryOrFailCall(call, parseRefusal(status, payload))
	}

	c.sendQueuedCalls()
	hasRejoined := call.origin == byRejoin && status == protocol.CodeOK && call.room.isWanted
	c.mu.Unlock()
	if hasRejoined && c.opts.OnPush != nil { // before the reader gets to the topic's pushes
		offset, _ := parseJoinOffset(payload)
		c.callbacks.enqueuePushOrWait(c.ctx,
			bindCallback(c.opts.OnPush, Push{Topic: call.topic, Offset: offset, Event: "state", Payload: payload}))
	}
}

// retryOrFailCall fails a call or schedules its retry. The server asks for a retry by sending a delay, which also works for codes that this
// client does not know yet. The code "internal" is not retried, because the same call would very likely fail again. The caller holds the
// mutex.
func (c *Client) retryOrFailCall(call *Pending, refusal *Error) {
	now := time.Now()
	if refusal.Code == protocol.CodeRateLimited {
		c.limiter.exhaustBurst(now)
	}
	call.refusal = refusal
	call.retryAt = now.Add(refusal.Retry + sched.Jitter(refusal.Retry/4+time.Millisecond))
	mayRetry := refusal.HasRetry && refusal.Code != protocol.CodeInternal && !c.opts.NoRetry
	call.deadline.skipSuspension(now)
	if refusal.Code == protocol.CodeRateLimited || refusal.Code == protocol.CodeBusy {
		call.unknownSends--
	}
	if call.unknownSends == 0 {
		call.deadline.forgetSuspensions()
	}
	if !mayRetry || call.isDone || !call.retryAt.Before(earlierDeadline(call.deadline.at, call.contextDeadline)) {
		c.dequeueAndCompleteCall(call, nil, refusal)
	}
}

func parseRefusal(status protocol.Code, payload []byte) *Error {
	e := &Error{Code: status}
	if f, ok := wire.ParseFailure(payload); ok {
		e.Message = f.Message
		e.HasRetry = f.HasRetry
		e.Retry = time.Duration(min(max(f.RetryMS, 0), maxRetryDelay.Milliseconds())) * time.Millisecond
	}
	return e
}

// dequeueAndCompleteCall removes a call from the queue and completes it. The caller holds the mutex.
func (c *Client) dequeueAndCompleteCall(call *Pending, answer []byte, err error) {
	if i := slices.Index(c.calls, call); i >= 0 {
		c.calls = slices.Delete(c.calls, i, i+1)
	}
	if call.room != nil {
		c.applyJoinOrLeaveResult(call, answer, err)
	}
	c.completeCall(call, answer, err)
}

// completeCall gives the caller the result, unless it has one. The caller holds the mutex.
func (c *Client) completeCall(call *Pending, answer []byte, err error) {
	if call.isDone {
		return
	}
	call.isDone = true
	call.answer = answer
	call.err = err
	call.deadlineTimer.Stop()
	call.stopContextWatch()
	c.callbacks.adjustOpenCalls(-1)
	close(call.done)

	if err != nil && call.origin == byResync && !c.isClosing {
		c.callbacks.report(fmt.Errorf("resynchronize %s: %w", call.topic, err))
	}
}

// rateLimiter keeps the client below the server's rate. It uses half of the burst, because the network may deliver frames closer together.
type rateLimiter struct {
	rate   limit.Rate
	bucket limit.Bucket
	epoch  time.Time // the zero of the bucket's clock: the time of its first use
}

func (r *rateLimiter) setLimits(limits wire.Limits) {
	r.rate = limit.PerSecond(int(limits.Rate), int(limits.Burst/2))
}

func (r *rateLimiter) clock(now time.Time) int64 {
	if r.epoch.IsZero() {
		r.epoch = now
	}
	return int64(now.Sub(r.epoch))
}

func (r *rateLimiter) delay(now time.Time) time.Duration { return r.bucket.Delay(r.clock(now), r.rate) }

func (r *rateLimiter) recordSend(now time.Time) { r.bucket.Charge(r.clock(now), r.rate, 1) }

func (r *rateLimiter) exhaustBurst(now time.Time) { r.bucket.Drain(r.clock(now), r.rate) }

func laterTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
