package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"sync"
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
	"gamed/internal/base/wait"
	"gamed/internal/wire"
	"gamed/protocol"
)

const (
	maxRetryDelay       = time.Minute // the longest retry_ms that the client obeys
	defaultMaxOpenCalls = 64          // open calls, unless WELCOME sets another limit
	defaultHeartbeat    = 15 * time.Second
)

// reconnectDelay is the exponential backoff between connection attempts.
type reconnectDelay struct {
	backoff retry.Backoff
	last    time.Duration
}

// next returns the next delay. Its upper half is jitter, so that clients do not all reconnect at the same moment.
func (d *reconnectDelay) next() time.Duration {
	d.last = d.backoff.Next(d.last)
	return d.last/2 + sched.Jitter(d.last/2+1)
}

func (d *reconnectDelay) reset() { d.last = 0 }

// run is the client's main loop: connect, serve until the connection ends, back off, repeat. It returns why the client shut down.
func (c *Client) run() error {
	pause := &reconnectDelay{backoff: retry.Backoff{Min: c.opts.BackoffMin, Max: c.opts.BackoffMax}}
	for {
		l, err := c.connectWithRetry(pause)
		if err != nil {
			_ = c.dropSilentLink() // the client ends anyway
			return err
		}

		err = c.readLoop(l)
		c.wasInPlay = l.pulse > 0
		c.wasSilent = errors.Is(err, errSilent)
		if isKept := c.wasSilent && c.keepSilentLink(l); !isKept {
			if final := c.handleDisconnect(l, err); final != nil {
				return final
			}
		}

		// On a slow network, one busy topic can cause slow_consumer every few seconds. A growing backoff would then delay all other topics.
		if code, _ := CodeOf(err); code == protocol.CodeSlowConsumer || time.Since(l.connectedAt) > c.opts.BackoffMax {
			pause.reset()
		}
		wait.Sleep(c.attemptContext(), max(pause.next(), goawayRetryDelay(err)))
	}
}

// connectWithRetry dials and backs off until a node accepts the player, or the silentLink works again. It returns only permanent errors.
func (c *Client) connectWithRetry(pause *reconnectDelay) (*link, error) {
	c.timeouts = map[string]int{}
	for skipLast := c.wasSilent; ; skipLast = false {
		if c.renewNetworkContext() {
			if err := c.dropSilentLink(); err != nil {
				return nil, err
			}
			pause.reset()
			skipLast = false
		}
		if c.attemptContext().Err() != nil && (c.silent != nil || c.ctx.Err() != nil) {
			if l, err := c.settleSilentLink(); l != nil || err != nil {
				return l, err
			}
		}

		l, requestedDelay, err := c.tryCandidates(skipLast)
		if l != nil || err != nil {
			return l, err
		}
		wait.Sleep(c.attemptContext(), max(pause.next(), requestedDelay))
	}
}

// tryCandidates tries each address of addressBook.dialCandidates. If all fail, it returns the longest delay that a node has requested.
func (c *Client) tryCandidates(skipLast bool) (_ *link, requestedDelay time.Duration, fatal error) {
	for addr := range c.book.dialCandidates(skipLast) {
		l, err := c.dialAndLoginUnlessLinked(addr)
		switch {
		case err == nil:
			return l, 0, nil
		case errors.Is(err, ErrClosed):
			return nil, 0, ErrClosed
		case c.attemptContext().Err() != nil:
			return nil, 0, nil
		}

		c.opts.Logger.Debug("log in failed", "addr", addr, "err", err)
		if g, ok := errors.AsType[*GoawayError](err); ok && g.Final() && !c.allowTokenRenewal(g) {
			return nil, 0, g
		}

		requestedDelay = max(requestedDelay, goawayRetryDelay(err))
		c.mu.Lock()
		c.lastConnError = err
		c.mu.Unlock()
		c.callbacks.enqueueOrDrop(queuedCallback{deliver: bindCallback(c.opts.OnError, err).deliver, isError: true})
	}
	return nil, requestedDelay, nil
}

// goawayRetryDelay returns the delay that a GOAWAY requests, plus jitter.
func goawayRetryDelay(err error) time.Duration {
	g, ok := errors.AsType[*GoawayError](err)
	if !ok || g.Retry <= 0 {
		return 0
	}
	return g.Retry + sched.Jitter(g.Retry/4+1)
}

// dialAndLogin connects to one address and logs in there.
func (c *Client) dialAndLogin(addr string) (*link, error) {
	token, err := c.fetchToken(addr)
	if err != nil {
		return nil, fmt.Errorf("get a token: %w", err)
	}
	if c.expiredTokenError != nil && token == c.Token() {
		return nil, c.expiredTokenError
	}

	c.expiredTokenError = nil
	socket := new(progressConn)
	conn, err := c.dialTransport(addr, socket)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}

	conn = &closeOnceConn{Conn: conn, close: sync.OnceValue(conn.Close)}
	l := &link{conn: conn, addr: addr, connectedAt: time.Now(), heartbeat: defaultHeartbeat}
	socket.onBytes = func() { c.noteBytes(l) }
	if err := c.login(l, token); err != nil {
		conn.Close()
		return nil, fmt.Errorf("log in at %s: %w", addr, err)
	}
	return l, nil
}

// login sends HELLO and waits for WELCOME.
func (c *Client) login(l *link, token string) error {
	if err := c.attemptContext().Err(); err != nil {
		return err
	}
	if err := c.dropSilentLink(); err != nil {
		return err
	}
	defer closeOnCancel(c.networkCtx, l.conn)()

	welcomeBy := time.Now().Add(c.helloTimeout(l.addr))
	_ = l.conn.SetDeadline(welcomeBy)
	if _, err := l.conn.Write(c.buildHelloFrame(token)); err != nil {
		return fmt.Errorf("write hello: %w", err)
	}

	for deadline := earlierDeadline(welcomeBy, c.firstFrameDeadline(l.addr)); ; deadline = welcomeBy {
		_ = l.conn.SetReadDeadline(deadline)
		body, err := l.readFrame()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			l.allowLastRead(deadline)
			body, err = l.readFrame()
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.timeouts[l.addr]++
			if deadline.Before(welcomeBy) {
				c.silentAttempts++
			}
		}
		if err != nil {
			return fmt.Errorf("wait for welcome: %w", err)
		}

		c.silentAttempts = 0
		if kind, _ := wire.FrameKind(body); kind != wire.KindWelcome {
			if err := c.handleFrame(l, body); err != nil {
				return err
			}
			if kind == wire.KindPulse { // the login is queued, and another one would queue behind it
				welcomeBy = time.Now().Add(c.opts.HelloTimeout)
				_ = l.conn.SetWriteDeadline(welcomeBy)
			}
			continue
		}

		if err := wire.CheckFrame(body); err != nil {
			return fmt.Errorf("welcome: %w", err)
		}

		w, ok := wire.ParseWelcome(body)
		if !ok {
			return errors.New("welcome: malformed")
		}

		_ = l.conn.SetDeadline(time.Time{})
		return c.handleWelcome(l, w)
	}
}

// fetchToken returns the token for a login at addr; "" if the player logs in by name.
func (c *Client) fetchToken(addr string) (string, error) {
	ctx, stop := context.WithTimeout(c.attemptContext(), c.opts.HelloTimeout)
	defer stop()

	token, err := c.ownToken(ctx)
	if err != nil {
		return "", err
	}

	isExpiredGuest := c.expiredTokenError != nil && token == c.Token() && c.hasGuestToken()
	if c.opts.Guest && c.Stats().Connects == 0 && (token == "" || isExpiredGuest) {
		return c.fetchGuestToken(ctx, addr, "")
	}
	return c.renewIfOldGuestToken(ctx, addr, token), nil
}

// ownToken returns the token that the client or the app has. It is "" for a guest who has none yet.
func (c *Client) ownToken(ctx context.Context) (string, error) {
	if c.tokens() == nil || c.hasGuestToken() {
		return c.Token(), nil
	}

	var token string
	done := make(chan error, 1)
	go func() { // the app's function may ignore ctx, or call Close
		var err error
		panicked := catchPanic(func() { token, err = c.tokens()(ctx) })
		done <- errors.Join(err, panicked)
	}()

	select {
	case err := <-done:
		return token, err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func (c *Client) buildHelloFrame(token string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.helloCount++
	c.token = token
	h := wire.Hello{V: protocol.Version, Name: c.opts.Name, HasName: c.opts.Name != "", Token: token, HasToken: token != "",
		Ref: c.ref, Attempt: c.helloCount, WantsPulse: true}
	if c.stats.Connects > 0 {
		h.Session = c.welcome.Session
		h.Seen = c.seen.offsetsForHello(len(h.Name)+len(h.Token)+len(h.Session), c.isCutOff)
	} else if c.opts.Resume {
		h.Session = "last"
	}
	return wire.AppendHello(nil, h)
}

// allowTokenRenewal reports whether another login is worth trying after a final GOAWAY. It is when the token has expired, and
// Options.Tokens has not been asked since. In that case it remembers the GOAWAY, so that only one more login is tried. A guest whose
// stored token has expired starts as a new one, but a client that has played never changes its player.
func (c *Client) allowTokenRenewal(g *GoawayError) bool {
	hasNextToken := c.tokens() != nil
	if c.hasGuestToken() {
		hasNextToken = c.Stats().Connects == 0
	}
	if g.Code != protocol.CodeExpiredToken || !hasNextToken || c.expiredTokenError == g {
		return false
	}
	c.expiredTokenError = g
	return true
}

// handleWelcome makes l the client's connection after a successful login. It finds out whether the session was resumed or is new, and sends
// the open calls.
func (c *Client) handleWelcome(l *link, w wire.Welcome) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.isClosing {
		return ErrClosed
	}
	if w.HeartbeatMS > 0 {
		l.heartbeat = time.Duration(min(w.HeartbeatMS, 1<<32)) * time.Millisecond
	}

	missed := make(map[string]bool, len(w.Missed))
	for _, m := range w.Missed {
		missed[m.Topic] = m.Missed
	}

	l.maxOpenCalls = defaultMaxOpenCalls
	if w.Limits.Outstanding > 0 {
		l.maxOpenCalls = int(min(w.Limits.Outstanding, 1<<16))
	}

	c.isCutOff = false
	c.stats.Connects++
	first := c.stats.Connects == 1
	resumed := w.Resumed && !first
	if resumed {
		c.seen.pruneAfterResume(missed)
	} else {
		c.stats.Sessions++
		clear(c.seen)
	}

	c.ref = max(c.ref, w.Ref) // an app that was restarted may get a session in which higher refs were used
	c.welcome = w
	c.link = l
	c.lastConnError = nil
	c.limiter.setLimits(w.Limits)
	c.sendPing(l) // for the clock
	c.book.recordConnected(l.addr)
	c.book.learnAddrs(w.Addrs, w.Owner, l.addr) // now, because a node that crashes cannot send them in a GOAWAY

	if first {
		close(c.ready)
	}

	c.opts.Logger.Debug("logged in", "addr", l.addr, "node", w.Node, "player", w.Player, "resumed", resumed)
	c.callbacks.enqueueOrDrop(bindCallback(c.opts.OnConnect,
		Connected{Node: w.Node, Addr: l.addr, Resumed: w.Resumed, Degraded: w.Degraded, Missed: maps.Clone(missed)}))
	c.rejoinRooms(resumed, missed, w.Ended)
	c.sendQueuedCalls()
	return nil
}

// handleDisconnect removes the connection after it broke. It returns why the client must end, or nil when it should reconnect.
func (c *Client) handleDisconnect(l *link, cause error) (fatal error) {
	l.conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()

	if l.writeErr != nil && errors.Is(cause, net.ErrClosed) {
		cause = fmt.Errorf("write frame: %w", l.writeErr)
	}

	if errors.Is(context.Cause(c.networkCtx), errReconnect) && errors.Is(cause, net.ErrClosed) {
		cause = errReconnect
	}

	c.link = nil
	c.lastConnError = cause
	c.dropConnectionBoundCalls()
	if c.isClosing || c.ctx.Err() != nil {
		return ErrClosed
	}

	c.opts.Logger.Debug("connection ended", "addr", l.addr, "err", cause)
	c.callbacks.enqueueOrDrop(bindCallback(c.opts.OnDisconnect, cause))
	if g, ok := errors.AsType[*GoawayError](cause); ok && g.Final() {
		return g
	}
	return nil
}

// handleGoaway turns a GOAWAY into an error and remembers the other nodes that it names.
func (c *Client) handleGoaway(l *link, f wire.Goaway) error {
	c.book.learnAddrs(f.Addrs, "", l.addr)
	retry := time.Duration(min(max(f.RetryMS, -1), maxRetryDelay.Milliseconds())) * time.Millisecond
	return &GoawayError{Code: f.Code, Reason: f.Reason, Retry: retry, Addrs: f.Addrs}
}

// closeOnceConn is a connection whose Close blocks until it is really closed, even if another goroutine called it first. The client opens
// the next connection after that. If both were open for a moment, the server could mistake the old one for the newer.
type closeOnceConn struct {
	net.Conn
	close func() error
}

func (c *closeOnceConn) Close() error { return c.close() }

// closeOnCancel closes the connection when ctx ends. The returned function cancels that.
func closeOnCancel(ctx context.Context, conn net.Conn) func() bool {
	return context.AfterFunc(ctx, func() { conn.Close() })
}
