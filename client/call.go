package client

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"gamed/game"
	"gamed/protocol"
	"gamed/protocol/delta"
)

const (
	maxOpenBytes = 192 << 10 // of all open calls; the server refuses calls beyond 256 KiB
	maxWaiting   = 1024      // with so many calls in the queue, casts fail with ErrOverflow
)

// origin says who made a call.
type origin uint8

const (
	byApp    origin = iota
	byCast          // it has no ref and gets no answer
	byRejoin        // the client joins a topic again by itself
)

// Pending is a call that has been started. See [Client.Start].
type Pending struct {
	done   chan struct{} // closed when answer and err are set
	answer game.Payload
	err    error

	// The client's mutex guards the fields below.
	topic, event string
	payload      []byte
	origin       origin
	room         *room  // of a join or leave
	ref          uint64 // 0: never sent
	before       uint64 // the topic's last seen offset when the call was sent
	isSent       bool   // the present connection has carried it, and no answer has come
	isOver       bool   // the caller has a result. If the call is still in the queue, the server has it open
	refusal      *Error // the last answer that may be retried
	retryAt      time.Time
	deadline     time.Time
	release      func() // frees the timer of the deadline
}

// Wait waits for the end of the call and returns what [Client.Call] would return.
func (p *Pending) Wait() (game.Payload, error) {
	<-p.done
	if p.err != nil {
		return nil, fmt.Errorf("call %s %s: %w", p.topic, p.event, p.err)
	}
	return p.answer, nil
}

// Call sends an event to a topic and waits for the answer. payload is a game.Payload, nil (an empty map), or anything that msgpack can
// encode. The server limits the number of open calls and their rate. Further calls wait in the client, in their order.
//
// When the server refused the call, the error is an [*Error] with its code. With any other error the outcome is unknown, unless the text
// says that the call was never sent.
func (c *Client) Call(ctx context.Context, topic, event string, payload any) (game.Payload, error) {
	return c.Start(ctx, topic, event, payload).Wait()
}

// Start begins a call and returns at once. Use it for many calls that must keep their order: goroutines that use Call have none.
func (c *Client) Start(ctx context.Context, topic, event string, payload any) *Pending {
	k := &Pending{topic: topic, event: event, done: make(chan struct{})}
	k.payload, k.err = encode(topic, event, payload)
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case k.err != nil:
	case c.err != nil:
		k.err = c.closedError()
	case c.closing:
		k.err = ErrClosed
	case ctx.Err() != nil:
		k.err = fmt.Errorf("%w (never sent)", ctx.Err())
	default:
		c.noteWish(k, payload != nil)
		c.begin(ctx, k, len(c.calls))
		c.flush()
		return k
	}

	close(k.done)
	return k
}

// Join calls the event join. From the answer's offset on, the client gets the topic's pushes. To join with a payload, use Call with that
// event. If the session is lost later, the client repeats the join with its payload, and OnPush gets the new answer as the event "state".
//
// If the game synchronizes its state, Join also waits until [Client.State] has it.
func (c *Client) Join(ctx context.Context, topic string) (game.Payload, error) {
	answer, err := c.Call(ctx, topic, "join", nil)
	if fields := answer.Fields(); fields.Has(delta.Marker) {
		_, err = c.State(ctx, topic)
	}
	return answer, err
}

// Branch asks for the topic that this player joins in a room with branches, such as "trivia:friday..8". Other topics stay as they are.
func (c *Client) Branch(ctx context.Context, topic string) (string, error) {
	if room, _, _, ok := protocol.SplitBranch(topic); !ok || room != topic {
		return topic, nil
	}
	answer, err := c.Call(ctx, topic, "branch", nil)
	fields := answer.Fields()
	return fields.Text("topic"), cmp.Or(err, fields.Err())
}

// Cast sends an event that gets no answer. It keeps its place among the calls, and is lost if the connection breaks. The server executes
// it at most once.
func (c *Client) Cast(topic, event string, payload any) error {
	body, err := encode(topic, event, payload)
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case err != nil:
	case c.err != nil:
		err = c.closedError()
	case c.link == nil || c.closing:
		err = ErrNotConnected
	case len(c.link.out) > maxOut || len(c.calls) >= maxWaiting:
		err = ErrOverflow
	default:
		c.calls = append(c.calls, &Pending{topic: topic, event: event, payload: body, origin: byCast, isOver: true})
		c.flush()
		return nil
	}
	return fmt.Errorf("cast %s %s: %w", topic, event, err)
}

// begin puts a call at a place in the queue and starts its deadline. The caller holds the mutex.
func (c *Client) begin(ctx context.Context, k *Pending, place int) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.CallTimeout)
	stop := context.AfterFunc(ctx, func() { c.giveUp(k, ctx.Err()) })
	k.deadline, _ = ctx.Deadline()
	k.release = func() {
		stop()
		cancel()
	}
	c.calls = slices.Insert(c.calls, place, k)
	c.notes.open(1)
}

// giveUp ends the caller's wait. A call that the server has open keeps its place until the late answer comes, because it still counts
// towards the server's limit.
func (c *Client) giveUp(k *Pending, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case k.isOver:
		return
	case k.refusal != nil:
		cause = fmt.Errorf("%w (last answer: %w)", cause, k.refusal)
	case k.ref == 0:
		cause = fmt.Errorf("%w (never sent)", cause)
	default:
		cause = fmt.Errorf("%w (sent, outcome unknown)", cause)
	}

	if c.failure != nil {
		cause = fmt.Errorf("%w; the last connection failed: %s", cause, c.failure.Error())
	}
	if k.isSent {
		c.finish(k, nil, cause)
		return
	}

	c.settle(k, nil, cause)
	c.flush()
}

// flush sends what waits, in the app's order and as fast as the server's limits allow. Nothing passes a refused call until that is
// answered. The caller holds the mutex.
func (c *Client) flush() {
	l := c.link
	if l == nil || c.closing {
		return
	}

	now := time.Now()
	var heldTopics []string
	for i := 0; i < len(c.calls); i++ {
		k := c.calls[i]
		switch {
		case k.isSent || slices.Contains(heldTopics, k.topic):
		case k.retryAt.After(now):
			c.flushAt(k.retryAt)
		case c.pace.freeAt().After(now):
			c.flushAt(c.pace.freeAt())
			return
		case k.origin == byCast:
			c.calls = slices.Delete(c.calls, i, i+1)
			i--
			c.transmit(k, now)
		case l.open >= l.outstanding || l.openBytes+len(k.payload) > maxOpenBytes:
			return
		default:
			c.transmit(k, now)
		}

		if k.refusal != nil && holdsAll(k.refusal.Code) {
			return
		}
		if k.refusal != nil {
			heldTopics = append(heldTopics, k.topic)
		}
	}
}

// holdsAll reports whether all later calls wait after this refusal. Any other one holds back only the calls of its topic: the bank may be
// down while the chat goes on.
func holdsAll(code protocol.Code) bool {
	return code == protocol.CodeRateLimited || code == protocol.CodeBusy || code == protocol.CodeMoved
}

// flushAt makes flush run at a time, unless it will run earlier. The caller holds the mutex.
func (c *Client) flushAt(at time.Time) {
	if c.wakeAt.IsZero() || at.Before(c.wakeAt) {
		c.wakeAt = at
		c.wake.Reset(time.Until(at))
	}
}

func (c *Client) woken() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeAt = time.Time{}
	c.flush()
}

// transmit writes a call or cast to the connection. The caller holds the mutex.
func (c *Client) transmit(k *Pending, now time.Time) {
	l := c.link
	switch {
	case k.origin == byCast:
	case k.ref == 0:
		c.ref++
		k.ref, k.before = c.ref, c.seen.position(k.topic)
	case k.refusal != nil:
		c.stats.Retries++
	default:
		c.stats.Resent++
	}

	c.pace.charge(now)
	c.send(l, func(dst []byte) []byte { return protocol.AppendCall(dst, k.ref, k.topic, k.event, k.payload) })
	if k.origin == byCast {
		return
	}

	k.isSent = true
	l.open = l.open + 1
	l.openBytes = l.openBytes + len(k.payload)
	if l.open == 1 { // let the reader expect an answer soon, not only the next heartbeat
		_ = l.conn.SetReadDeadline(now.Add(l.patience()))
	}
}

// replied passes an answer to its call. payload aliases the reader's buffer.
func (c *Client) replied(l *link, ref uint64, status protocol.Code, payload []byte) {
	payload = slices.Clone(payload)
	c.mu.Lock()
	i := slices.IndexFunc(c.calls, func(k *Pending) bool { return k.ref == ref && k.isSent })
	if i < 0 {
		c.mu.Unlock()
		return
	}

	k := c.calls[i]
	k.isSent = false
	l.open = l.open - 1
	l.openBytes = l.openBytes - len(k.payload)
	l.isSlow = false

	if status == protocol.CodeOK {
		c.settle(k, payload, nil)
	} else {
		c.refused(k, failure(status, payload))
	}

	c.flush()
	hasRejoined := k.origin == byRejoin && status == protocol.CodeOK && k.room.isWanted
	c.mu.Unlock()
	if hasRejoined && c.opts.OnPush != nil { // before the reader gets to the topic's pushes
		offset, _ := offsetOf(payload)
		c.notes.push(c.ctx, noteOf(c.opts.OnPush, Push{Topic: k.topic, Offset: offset, Event: "state", Payload: payload}))
	}
}

// refused ends a call or plans its retry. The server asks for a retry by sending a time, which also works for codes that this client does
// not know yet. After internal the same call would very likely fail again. The caller holds the mutex.
func (c *Client) refused(k *Pending, e *Error) {
	now := time.Now()
	if e.Code == protocol.CodeRateLimited {
		c.pace.exhaust(now)
	}
	k.refusal, k.retryAt = e, now.Add(e.Retry+rand.N(e.Retry/4+time.Millisecond))
	mayRetry := e.HasRetry && e.Code != protocol.CodeInternal && !c.opts.NoRetry
	if !mayRetry || k.isOver || !k.retryAt.Before(k.deadline) {
		c.settle(k, nil, e)
	}
}

func failure(status protocol.Code, payload []byte) *Error {
	e := &Error{Code: status}
	if f, ok := protocol.ParseFailure(payload); ok {
		e.Message = f.Message
		e.HasRetry = f.HasRetry
		e.Retry = time.Duration(min(max(f.RetryMS, 0), maxRetry.Milliseconds())) * time.Millisecond
	}
	return e
}

// settle takes a call out of the queue and ends it. The caller holds the mutex.
func (c *Client) settle(k *Pending, answer []byte, err error) {
	if i := slices.Index(c.calls, k); i >= 0 {
		c.calls = slices.Delete(c.calls, i, i+1)
	}
	if k.room != nil {
		c.noteOutcome(k, answer, err)
	}
	c.finish(k, answer, err)
}

// finish gives the caller the result, unless it has one. The caller holds the mutex.
func (c *Client) finish(k *Pending, answer []byte, err error) {
	if k.isOver {
		return
	}
	k.isOver = true
	k.answer = answer
	k.err = err
	k.release()
	c.notes.open(-1)
	close(k.done)
}

// pace keeps the client below the server's rate. It uses half of the burst, because the network may deliver frames closer together.
type pace struct {
	interval, window time.Duration
	usedUntil        time.Time
}

func (p *pace) setLimits(limits protocol.Limits) {
	p.interval = 0
	if limits.Rate > 0 {
		p.interval = time.Second / time.Duration(limits.Rate)
	}
	p.window = p.interval * time.Duration(max(limits.Burst/2-1, 0))
}

func (p *pace) freeAt() time.Time { return p.usedUntil.Add(-p.window) }

func (p *pace) charge(now time.Time) { p.usedUntil = later(p.usedUntil, now).Add(p.interval) }

func (p *pace) exhaust(now time.Time) { p.usedUntil = later(p.usedUntil, now.Add(p.window+p.interval)) }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// encode makes the payload's bytes and checks the limits of the frame. The server would close the connection after a frame that it does
// not accept.
func encode(topic, event string, payload any) (body []byte, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("encode payload: %v", r)
		}
	}()

	if body, err = protocol.Normalize(game.Encode(payload)); err != nil {
		return nil, fmt.Errorf("encode payload: %w", err)
	}

	frame := protocol.AppendCall(nil, 1<<63, topic, event, body)[4:]
	if len(frame) > protocol.MaxFrameIn {
		return nil, fmt.Errorf("frame of %d bytes, the limit is %d", len(frame), protocol.MaxFrameIn)
	}
	if err := protocol.CheckFrame(frame); err != nil {
		return nil, fmt.Errorf("encode payload: %w", err)
	}
	return body, nil
}
