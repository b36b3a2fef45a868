package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/protocol"
)

// byeTimeout is how long Close waits until the server has received the BYE.
const byeTimeout = time.Second

// Client is the connection of one player to the cluster. It survives broken connections. The package comment lists its promises.
type Client struct {
	renewalTriedAt atomic.Int64                // in Unix seconds
	openLinks      atomic.Int32                // calls of Link that have not returned
	linkedTokens   atomic.Pointer[tokenSource] // replaces Options.Tokens after Link

	opts       Options
	givenAddrs []string
	callbacks  callbackQueue
	ctx        context.Context // ends when the client must stop at once
	cancel     context.CancelFunc
	ready      chan struct{}  // closed by the first WELCOME
	done       chan struct{}  // closed when the client has ended
	writers    sync.WaitGroup // the goroutine that writes, if there is one

	// Only the run goroutine uses these.
	book              addressBook
	expiredTokenError *GoawayError // set from an expired_token until Options.Tokens returns another token
	wasInPlay         bool         // the last connection had the promise of a PULSE
	silentAttempts    int          // attempts to connect in a row that ran into firstFrameDeadline

	mu            sync.Mutex // guards the fields below; nothing blocks while holding it
	link          *link      // the connection; nil between connections
	lastConnError error      // why the last connection or attempt failed; nil while there is a connection
	welcome       protocol.Welcome
	ref           uint64     // the highest ref that was sent
	helloCount    uint64     // number of HELLOs sent
	token         string     // the token in the last HELLO
	calls         []*Pending // calls without a final answer and casts that wait, in the app's order
	rooms         map[string]*room
	endedRooms    []*room // the oldest first, see maxEndedRooms
	limiter       rateLimiter
	sendTimer     *time.Timer // calls sendQueuedCalls at sendTimerAt
	sendTimerAt   time.Time   // zero: the timer is not set
	seen          topicOffsets
	clock         serverClock
	stats         Stats
	isClosing     bool  // Close was called
	err           error // why the client ended
}

// Dial logs in at the first address that accepts the player. If none does, it tries all of them again after a growing pause, until ctx or
// DialTimeout ends. ctx limits only Dial: the client lives until Close or a final GOAWAY.
//
// An address is HOST:PORT, tls://HOST:PORT, or a URL such as wss://play.example.com/game for a WebSocket.
//
// If the server refuses the login for good, [CodeOf] finds its code in the error. After a timeout the error wraps the context's error, and
// that of the last attempt.
func Dial(ctx context.Context, addrs []string, o Options) (*Client, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if len(addrs) == 0 {
		return nil, errors.New("client: no address to connect to")
	}

	c := &Client{
		opts: o, givenAddrs: slices.Clone(addrs),
		ready: make(chan struct{}), done: make(chan struct{}),
		book: addressBook{seeds: slices.Clone(addrs)}, token: o.Token, rooms: map[string]*room{}, seen: topicOffsets{},
	}

	c.sendTimer = time.AfterFunc(time.Hour, c.onSendTimer)
	c.sendTimer.Stop()
	c.callbacks = callbackQueue{opts: &c.opts, space: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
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

// Close ends the session: it sends BYE and waits until the server has received it. This takes at most about a second longer than one
// write. Open calls fail with ErrClosed. No callback starts after Close has returned. Close does not wait for a callback that is running,
// so a callback may call Close.
func (c *Client) Close() error {
	c.callbacks.close()
	c.mu.Lock()
	if !c.isClosing {
		c.isClosing = true
		if c.link != nil {
			c.queueFrame(c.link, protocol.AppendBye)
			_ = c.link.conn.SetReadDeadline(time.Now().Add(byeTimeout))
		} else {
			c.cancel()
		}
	}
	c.mu.Unlock()

	<-c.done
	return nil
}

// Abort drops the connection without BYE and ends the client. To the server this looks like a crash of the client's process.
func (c *Client) Abort() {
	c.callbacks.close()
	c.cancel()
	<-c.done
}

// Done is closed when the client has ended: by Close, or because the server told it not to come back.
func (c *Client) Done() <-chan struct{} { return c.done }

// Err says why the client ended. It is nil while the client lives, and a *GoawayError when the server ended it.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Player is the player's name, as the server sent it in WELCOME.
func (c *Client) Player() string { return c.lastWelcome().Player }

// Node is the name of the node that accepted the last connection.
func (c *Client) Node() string { return c.lastWelcome().Node }

// Session is the id of the session. Keep it secret: it lets others resume the session.
func (c *Client) Session() string { return c.lastWelcome().Session }

// Token is the token of the last login. A guest's app keeps it, and passes it as Options.Token to be the same guest again.
// A login renews a guest's token that is older than a day, so save it after each one.
func (c *Client) Token() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.token
}

func (c *Client) lastWelcome() protocol.Welcome {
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

// Seen is the offset of the last push that the client got in a topic, 0 when there was none.
func (c *Client) Seen(topic string) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seen.lastOffset(topic)
}

// Stats are counters since Dial.
type Stats struct {
	Connects   uint64 // WELCOMEs received
	Sessions   uint64 // sessions begun; more than 1 means that a session was lost
	Retries    uint64 // calls sent again after a code of class retry
	Resent     uint64 // calls sent again after a reconnect
	Duplicates uint64 // pushes dropped because the client had seen them already
	StaleCasts uint64 // casts that had to wait, and were dropped for newer ones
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
