package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/address"
	"gamed/internal/wire"
)

// byeTimeout is how long Close waits until the server has received the BYE.
const byeTimeout = time.Second

// Client is the connection of one player to the cluster. It survives broken connections. The package comment lists its guarantees.
type Client struct {
	renewalTriedAt atomic.Int64                // in Unix seconds
	openLinks      atomic.Int32                // calls of Link that have not returned
	linkedTokens   atomic.Pointer[tokenSource] // replaces Options.Tokens after Link

	opts       Options
	givenAddrs []string
	callbacks  callbackQueue
	ctx        context.Context // cancelled when the client must stop at once
	cancel     context.CancelFunc
	ready      chan struct{}  // closed by the first WELCOME
	done       chan struct{}  // closed when the client has ended
	writers    sync.WaitGroup // the goroutine that writes, if there is one

	// Only the run goroutine uses these.
	book              addressBook
	networkCtx        context.Context // ends with ctx, or by Reconnect; connections and attempts end with it
	expiredTokenError *GoawayError    // the GOAWAY expired_token, until Options.Tokens returns another token
	wasInPlay         bool            // the last connection had PULSE heartbeats
	wasSilent         bool            // the last connection's node stopped responding
	silent            *silentLink     // that connection, while it is still open
	timeouts          map[string]int  // by address: the attempts since the last connection that timed out
	silentAttempts    int             // consecutive connection attempts that hit firstFrameDeadline

	mu            sync.Mutex // guards the fields below; nothing blocks while holding it
	link          *link      // the connection; nil between connections
	lastConnError error      // why the last connection or attempt failed; nil while there is a connection
	welcome       wire.Welcome
	ref           uint64     // the highest ref that was sent
	helloCount    uint64     // number of HELLOs sent
	token         string     // the token in the last HELLO
	calls         []*Pending // calls without a final reply and casts that wait, in the app's order
	rooms         map[string]*room
	endedRooms    []*room  // the oldest first, see maxEndedRooms
	leftTopics    []string // the same for the rooms that the app has left, see handleGap
	limiter       rateLimiter
	sendTimer     *time.Timer // calls sendQueuedCalls at sendTimerAt
	sendTimerAt   time.Time   // zero: the timer is not set
	seen          topicOffsets
	isCutOff      bool // its node has said that it is cut off, so the offsets are valid nowhere else
	clock         serverClock
	leaveNetwork  context.CancelCauseFunc // cancels networkCtx
	stats         Stats
	isClosing     bool  // Close was called
	err           error // why the client ended
}

// Dial logs in at the first address that accepts the player. If none does, it retries all of them with exponential backoff, until ctx is
// done or DialTimeout expires. ctx limits only Dial: the client lives until Close or a final GOAWAY.
//
// An address is HOST:PORT, tls://HOST:PORT, or a URL such as https://play.example.com/game for a WebSocket. https means wss,
// and http means ws. An unknown scheme is an error at once.
//
// If the server rejects the login permanently, [CodeOf] finds its code in the error. After a timeout the error wraps the context's error,
// and that of the last attempt.
func Dial(ctx context.Context, addrs []string, o Options) (*Client, error) {
	checked := addrs
	if o.Dialer != nil { // it may have its own names for nodes, such as the paths of Unix sockets
		checked = slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return !address.IsURL(addr) })
	}

	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if len(addrs) == 0 {
		return nil, errors.New("client: no address to connect to")
	}
	if err := address.Check(checked, false); err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}

	c := &Client{
		opts: o, givenAddrs: slices.Clone(addrs),
		ready: make(chan struct{}), done: make(chan struct{}),
		book: addressBook{seeds: slices.Clone(addrs), useTLS: o.TLS != nil}, token: o.Token, rooms: map[string]*room{}, seen: topicOffsets{},
	}

	c.sendTimer = time.AfterFunc(time.Hour, c.onSendTimer)
	c.sendTimer.Stop()
	c.callbacks = callbackQueue{opts: &c.opts, space: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	c.networkCtx, c.leaveNetwork = context.WithCancelCause(c.ctx)
	ctx, stop := context.WithTimeout(ctx, o.DialTimeout)
	defer stop()

	go func() { c.shutDown(c.run()) }()
	select {
	case <-c.ready:
		return c, nil
	case <-c.done:
		return nil, fmt.Errorf("client: log in: %w", c.Err())
	case <-ctx.Done():
		c.mu.Lock()
		last := c.lastConnError
		c.mu.Unlock()
		c.cancel()
		<-c.done
		if last != nil {
			return nil, fmt.Errorf("client: log in: %w (last attempt: %w)", ctx.Err(), last)
		}
		return nil, fmt.Errorf("client: log in: %w", ctx.Err())
	}
}

// Close ends the session: it sends BYE and waits until the server has received it. This takes at most about a second longer than one write.
// Pending calls fail with ErrClosed. No callback starts after Close has returned. Close does not wait for a callback that is running, so a
// callback may call Close.
func (c *Client) Close() error {
	c.callbacks.close()
	c.mu.Lock()
	if !c.isClosing {
		c.isClosing = true
		if c.link != nil {
			c.queueFrame(c.link, wire.AppendBye)
			_ = c.link.conn.SetReadDeadline(time.Now().Add(byeTimeout))
		} else {
			c.cancel()
		}
	}
	c.mu.Unlock()

	<-c.done
	return nil
}

var errReconnect = errors.New("the app has asked for a new connection")

// Reconnect replaces the connection at once, and resumes the session. Call it when the device's network has changed. It does not block.
func (c *Client) Reconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isClosing {
		c.leaveNetwork(errReconnect)
	}
}

// renewNetworkContext reports whether Reconnect was called, and prepares for the next call.
func (c *Client) renewNetworkContext() (wasAsked bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.networkCtx.Err() == nil || c.ctx.Err() != nil {
		return false
	}
	c.networkCtx, c.leaveNetwork = context.WithCancelCause(c.ctx)
	return true
}

// Abort drops the connection without BYE and closes the client. To the server this looks like a crash of the client's process.
func (c *Client) Abort() {
	c.callbacks.close()
	c.cancel()
	<-c.done
}

// Done returns a channel that is closed when the client shuts down: after Close, or because the server told it not to reconnect.
func (c *Client) Done() <-chan struct{} { return c.done }

// Err returns why the client shut down. It is nil while the client is running, and a *GoawayError if the server terminated it.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Player returns the player's name, as the server sent it in WELCOME.
func (c *Client) Player() string { return c.lastWelcome().Player }

// Node returns the name of the node that accepted the last connection.
func (c *Client) Node() string { return c.lastWelcome().Node }

// Session returns the id of the session. Keep it secret: it lets others resume the session.
func (c *Client) Session() string { return c.lastWelcome().Session }

// Token returns the token of the last login. A guest's app stores it, and passes it as Options.Token to be the same guest again. A login
// renews a guest's token that is older than a day, so save it after each one.
func (c *Client) Token() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.token
}

func (c *Client) lastWelcome() wire.Welcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.welcome
}

// Connected reports whether the client has a connection now.
func (c *Client) Connected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link != nil
}

// Stats are counters since Dial.
type Stats struct {
	Connects   uint64 // WELCOMEs received
	Sessions   uint64 // sessions begun; more than 1 means that a session was lost
	Retries    uint64 // calls retried after a retryable code
	Resent     uint64 // calls resent after a reconnect
	Duplicates uint64 // pushes dropped because the client had seen them already
	StaleCasts uint64 // queued casts that were dropped for newer ones
	Gaps       uint64 // gaps reported to OnGap
	Dropped    uint64 // connects, disconnects, errors and gaps that were not reported, because a callback was too slow
}

// Stats returns the counters. It may be called at any time.
func (c *Client) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.callbacks.mu.Lock()
	defer c.callbacks.mu.Unlock()
	c.stats.Dropped = c.callbacks.dropped
	return c.stats
}

// shutDown ends the client because of cause, and fails all waiting calls.
func (c *Client) shutDown(cause error) {
	c.cancel()
	c.mu.Lock()
	c.err = cause
	c.sendTimer.Stop()

	for _, call := range c.calls {
		c.completeCall(call, nil, c.errorAfterClose())
	}

	c.calls = nil
	c.mu.Unlock()

	c.writers.Wait()
	close(c.done)
}

// errorAfterClose is the error of calls after the client has ended. The caller holds the mutex.
func (c *Client) errorAfterClose() error {
	if errors.Is(c.err, ErrClosed) {
		return ErrClosed
	}
	return fmt.Errorf("%w: %w", ErrClosed, c.err)
}
