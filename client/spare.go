package client

import (
	"context"
	"errors"
	"os"
)

// silentLink is a connection whose node has fallen silent. The node may only be busy, and a resume elsewhere would add to the cluster's
// load. So the client keeps the connection until a spare one has completed its handshakes (make before break).
type silentLink struct {
	*link
	ctx context.Context // ends when the node sends something, or the connection fails
	err error           // why it has failed; valid when ctx has ended
}

// keepSilentLink watches l until it has been silent for two heartbeats. It returns false if the client is closing.
func (c *Client) keepSilentLink(l *link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosing {
		return false
	}

	l.isSilent = true
	_ = l.conn.SetReadDeadline(l.heardAt.Add(2 * l.heartbeat))
	ctx, cancel := context.WithCancel(context.Background())
	kept := &silentLink{link: l, ctx: ctx}
	c.silent = kept
	stop := closeOnCancel(c.networkCtx, l.conn)
	go func() {
		defer cancel()
		defer stop()
		kept.err = l.fillReadBuffer(l.in.Len() + 1)
		if errors.Is(kept.err, os.ErrDeadlineExceeded) {
			kept.err = errSilent
		}
	}()
	return true
}

// attemptContext ends when a new connection is no longer wanted.
func (c *Client) attemptContext() context.Context {
	if c.silent != nil {
		return c.silent.ctx
	}
	return c.networkCtx
}

// dropSilentLink closes the silent connection, if there is one. It returns an error if the client must end.
func (c *Client) dropSilentLink() (fatal error) {
	kept := c.silent
	if kept == nil {
		return nil
	}

	c.silent = nil
	fatal = c.handleDisconnect(kept.link, errSilent)
	<-kept.ctx.Done()
	return fatal
}

// settleSilentLink is called when attemptContext has ended. It returns the silent connection if its node has spoken again.
func (c *Client) settleSilentLink() (revived *link, fatal error) {
	kept := c.silent
	c.silent = nil
	switch {
	case kept == nil:
		return nil, ErrClosed
	case kept.err != nil:
		return nil, c.handleDisconnect(kept.link, kept.err)
	}
	return kept.link, nil
}
