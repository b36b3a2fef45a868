package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"gamed/game"
	"gamed/protocol"
)

// The pause before a retry when the server does not name one. It doubles with each retry, from retryMin up to retryMax.
const (
	retryMin = 50 * time.Millisecond
	retryMax = time.Second
)

// call is one call, from Call to its answer, including retries. The client's mutex guards it. While it is in the client's map open, it
// waits for an answer.
type call struct {
	ref       uint64
	topic     string
	event     string
	payload   []byte
	life      uint64 // the session that it belongs to
	before    uint64 // the topic's last seen offset when the call was sent
	sent      bool   // it was written to a connection of that session
	abandoned bool   // the caller has given up, but the call is still open on the server
	rejoin    bool   // the client itself makes this call, to join a topic again; it needs no slot
	answer    chan answer
}

type answer struct {
	status  protocol.Code
	payload []byte
	err     error
}

// Call sends an event to a topic and waits for the answer. payload is a game.Payload, nil (an empty map), or anything that
// msgpack can encode. The server limits the number of open calls (usually 64). Further calls wait here until one is answered.
//
// When the server refused the call, the error is an [*Error] with its code. With any other error the outcome is unknown, unless the text
// says that the call was never sent.
func (c *Client) Call(ctx context.Context, topic, event string, payload any) (game.Payload, error) {
	body, err := encode(topic, event, payload)
	if err != nil {
		return nil, fmt.Errorf("call %s %s: %w", topic, event, err)
	}
	ctx, stop := context.WithTimeout(ctx, c.opts.CallTimeout)
	defer stop()
	select {
	case c.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("call %s %s: %w (never sent)", topic, event, ctx.Err())
	case <-c.done:
	}
	c.notes.open(1)
	defer c.notes.open(-1)
	k := &call{topic: topic, event: event, payload: body, answer: make(chan answer, 1)}
	p, err := game.Payload(nil), c.submit(k)
	if err == nil {
		p, err = c.outcome(ctx, k)
	} else {
		c.release(k)
	}
	if err != nil {
		return nil, fmt.Errorf("call %s %s: %w", topic, event, err)
	}
	return p, nil
}

// Join calls the event join. From the answer's offset on, the client gets the topic's pushes. If the session is lost later, the client
// joins again by itself, and OnPush gets the new answer as the event "state".
func (c *Client) Join(ctx context.Context, topic string) (game.Payload, error) {
	return c.Call(ctx, topic, "join", nil)
}

// Cast sends an event without waiting for an answer. The server executes it at most once.
func (c *Client) Cast(topic, event string, payload any) error {
	body, err := encode(topic, event, payload)
	if err != nil {
		return fmt.Errorf("cast %s %s: %w", topic, event, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil:
		err = c.closedError()
	case c.link == nil || c.closing:
		err = ErrNotConnected
	case len(c.link.out) > maxOut:
		err = ErrOverflow
	default:
		c.send(c.link, func(dst []byte) []byte { return protocol.AppendCall(dst, 0, topic, event, body) })
		return nil
	}
	return fmt.Errorf("cast %s %s: %w", topic, event, err)
}

// outcome waits for the end of an open call and retries it when needed. At the end it frees the call's slot, unless the server still has
// the call open.
func (c *Client) outcome(ctx context.Context, k *call) (game.Payload, error) {
	for pause := retryMin; ; pause = min(2*pause, retryMax) {
		a, left := c.wait(ctx, k)
		if a.err != nil {
			if !left {
				c.release(k)
			}
			return nil, a.err
		}
		if a.status == protocol.CodeOK {
			c.release(k)
			return a.payload, nil
		}
		e := failure(a)
		wait := pause/2 + rand.N(pause)
		if e.HasRetry {
			wait = e.Retry + rand.N(e.Retry/4+time.Millisecond)
		}
		deadline, _ := ctx.Deadline()
		if c.opts.NoRetry || !retryable(e) || time.Until(deadline) <= wait {
			c.release(k)
			return nil, e
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			c.release(k)
			return nil, fmt.Errorf("%w (last answer: %w)", ctx.Err(), e)
		case <-c.done:
		}
		c.stats.retries.Add(1)
		if err := c.submit(k); err != nil {
			c.release(k)
			return nil, err
		}
	}
}

// retryable reports whether the client should send the call again. The server says so by sending a retry time, which also works for codes
// that this client does not know yet. After internal the client does not retry: the handler panicked, and the same message would very
// likely make it panic again.
func retryable(e *Error) bool { return e.HasRetry && e.Code != protocol.CodeInternal }

func failure(a answer) *Error {
	e := &Error{Code: a.status}
	if f, ok := protocol.ParseFailure(a.payload); ok {
		e.Message, e.HasRetry = f.Message, f.HasRetry
		e.Retry = time.Duration(min(max(f.RetryMS, 0), maxRetry.Milliseconds())) * time.Millisecond
	}
	return e
}

// wait waits for the next answer to an open call. left reports that the server still has the call open; the slot is then freed when the
// late answer comes.
func (c *Client) wait(ctx context.Context, k *call) (a answer, left bool) {
	select {
	case a = <-k.answer:
		return a, false
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[k.ref] != k { // the answer came just now
		return <-k.answer, false
	}
	if !k.sent {
		delete(c.open, k.ref)
		c.queue = slices.DeleteFunc(c.queue, func(q *call) bool { return q == k })
		return answer{err: fmt.Errorf("%w (never sent)", ctx.Err())}, false
	}
	if c.link == nil {
		delete(c.open, k.ref)
	} else {
		k.abandoned, left = true, true
	}
	return answer{err: fmt.Errorf("%w (sent, outcome unknown)", ctx.Err())}, left
}

// submit makes the call open. It sends the call at once if there is a connection. If not, the client sends it after the next WELCOME.
func (c *Client) submit(k *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil:
		return c.closedError()
	case c.closing:
		return ErrClosed
	case k.ref == 0:
		c.number(k)
	case k.life == c.life:
		c.open[k.ref] = k
	case k.event == "join":
		c.number(k) // a join may be repeated
	default:
		return ErrSessionLost // the call was waiting for a retry; its change may have been made but not yet stored
	}
	if c.link != nil {
		c.queue = append(c.queue, k)
		c.flush()
	}
	return nil
}

// number opens a call of the present session under the next ref. The caller holds the mutex.
func (c *Client) number(k *call) {
	c.ref++
	k.ref, k.life, k.sent, k.before = c.ref, c.life, false, c.seen.position(k.topic)
	c.open[k.ref] = k
}

// flush sends the queued calls in their order, as far as the server's limit of open calls allows. The caller holds the mutex.
func (c *Client) flush() {
	n := 0
	for ; n < len(c.queue) && len(c.open)-len(c.queue[n:]) < cap(c.slots); n++ {
		if k := c.queue[n]; k.abandoned {
			c.finish(k, answer{})
		} else {
			c.sendCall(k)
		}
	}
	c.queue = slices.Delete(c.queue, 0, n)
}

func (c *Client) sendCall(k *call) {
	k.sent, c.said = true, max(c.said, k.ref)
	c.send(c.link, func(dst []byte) []byte { return protocol.AppendCall(dst, k.ref, k.topic, k.event, k.payload) })
	if len(c.open) == 1 && !c.closing { // let the reader expect an answer soon, not only the next heartbeat
		_ = c.link.conn.SetReadDeadline(time.Now().Add(c.link.patience(true)))
	}
}

// replied passes an answer to its call. payload aliases the reader's buffer.
func (c *Client) replied(ref uint64, status protocol.Code, payload []byte) {
	payload = append([]byte(nil), payload...)
	c.mu.Lock()
	k := c.open[ref]
	if k == nil {
		c.mu.Unlock()
		return
	}
	var offset uint64
	if status == protocol.CodeOK {
		switch k.event {
		case "join":
			c.rooms[k.topic] = struct{}{}
			f := game.Payload(payload).Fields()
			if n := f.Int("offset"); f.Err() == nil && n >= 0 {
				offset = uint64(n)
				c.seen.joined(k.topic, offset, k.before)
			}
		case "leave":
			delete(c.seen, k.topic)
			delete(c.rooms, k.topic)
		}
	}
	c.finish(k, answer{status: status, payload: payload})
	c.flush()
	c.mu.Unlock()
	if k.rejoin && status == protocol.CodeOK { // before the reader gets to the topic's pushes
		c.notes.push(c.ctx, &Push{Topic: k.topic, Offset: offset, Event: "state", Payload: payload})
	}
}

// finish ends the wait of an open call. The caller holds the mutex.
func (c *Client) finish(k *call, a answer) {
	delete(c.open, k.ref)
	if k.abandoned {
		c.release(k)
		return
	}
	k.answer <- a
}

func (c *Client) release(k *call) {
	if k.rejoin {
		return
	}
	select {
	case <-c.slots:
	default: // the client had ended already when the call began
	}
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
