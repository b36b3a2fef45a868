package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/listener"
	"gamed/protocol"
)

// TokenCheck is a custom validator for a player's token. It may block until ctx is done. With an error it returns the code for the client.
type TokenCheck func(ctx context.Context, token string) (listener.Identity, protocol.Code, error)

const (
	maxChecks      = 256             // concurrent checks; further logins are told to retry
	checkTimeout   = 3 * time.Second // below the listener's HELLO timeout
	checkResultTTL = 2 * time.Second // how long a result is cached for the listener, and for other logins with the same token
)

// tokenChecker runs a TokenCheck on separate goroutines, because the listener's poll loops must not block.
type tokenChecker struct {
	node    *Node
	builtIn func(token string) (listener.Identity, protocol.Code, error) // nil: the cluster has no tokens of its own
	running chan struct{}
	results sync.Map // token → *checkResult
}

type checkResult struct {
	identity listener.Identity
	code     protocol.Code
	err      error
}

var errCheckLater = errors.New("the token cannot be checked now: try again")

func newTokenChecker(n *Node, builtIn func(string) (listener.Identity, protocol.Code, error)) *tokenChecker {
	return &tokenChecker{node: n, builtIn: builtIn, running: make(chan struct{}, maxChecks)}
}

// authenticate is listener.Options.Authenticate. The cluster's own tokens come first, so that `gamed token` can still issue tokens, for
// example for the host of a show.
func (c *tokenChecker) authenticate(token string) (listener.Identity, protocol.Code, error) {
	if c.builtIn != nil {
		identity, code, err := c.builtIn(token)
		if _, waits := errors.AsType[listener.Undecided](err); waits || code != protocol.CodeBadToken {
			return identity, code, err
		}
	}

	if found, ok := c.results.Load(token); ok {
		v := found.(*checkResult)
		return v.identity, v.code, v.err
	}
	if len(c.running) == maxChecks {
		return listener.Identity{}, protocol.CodeUnavailable, errCheckLater
	}
	return listener.Identity{}, protocol.CodeUnavailable, pendingToken{c, token}
}

// pendingToken is a token that has no result yet. It implements listener.Undecided.
type pendingToken struct {
	checker *tokenChecker
	token   string
}

func (pendingToken) Error() string { return errCheckLater.Error() }

// Await implements listener.Undecided.
func (u pendingToken) Await(decided func()) {
	c := u.checker
	if !wait.TrySignal(c.running) {
		decided()
		return
	}

	go func() {
		defer func() { <-c.running }()
		defer decided()
		v := c.runCustomCheck(u.token)
		c.results.Store(u.token, v)
		time.AfterFunc(checkResultTTL, func() { c.results.CompareAndDelete(u.token, v) })
	}()
}

func (c *tokenChecker) runCustomCheck(token string) (v *checkResult) {
	ctx, cancel := context.WithTimeout(c.node.ctx, checkTimeout)
	defer cancel()
	defer func() {
		if cause := recover(); cause != nil {
			c.node.log.Error("the program's token check panicked", "cause", fmt.Sprint(cause))
			v = &checkResult{code: protocol.CodeUnavailable, err: errCheckLater}
		}
	}()

	identity, code, err := c.node.opt.CheckToken(ctx, token)
	if err != nil && ctx.Err() != nil {
		return &checkResult{code: protocol.CodeUnavailable, err: errCheckLater}
	}
	return &checkResult{identity: identity, code: code, err: err}
}
