package listener

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"

	"gamed/internal/base/budget"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Undecided is an error of Options.Authenticate for a token that may still turn out to be valid. Example: a login service has a new key,
// which this node must fetch first.
type Undecided interface {
	error
	// Await calls decided once, on any goroutine, when Authenticate should be retried. The second result is final.
	Await(decided func())
}

// pendingLogin is a HELLO whose token cannot be checked yet (see [Undecided]), with the calls that followed it. The handler knows nothing
// of the connection yet. HelloTimeout bounds the wait.
type pendingLogin struct {
	hello     wire.Hello
	calls     []byte
	isDecided atomic.Bool
}

// maxPendingCallBytes bounds pendingLogin.calls, in bytes.
const maxPendingCallBytes = 32 << 10

// handleHello checks HELLO and gives it to the handler.
func (c *Conn) handleHello(in *readState, body []byte) {
	h, ok := wire.ParseHello(body)
	switch {
	case !ok:
		in.stopWithGoaway(protocol.CodeBadFrame, "HELLO: a wrongly typed field")
	case h.V != protocol.Version:
		in.stopWithGoaway(protocol.CodeBadVersion, "this server speaks version 1")
	default:
		code, err := c.authenticate(h)
		if undecided, isUndecided := errors.AsType[Undecided](err); isUndecided {
			c.deferLoginUntilTokenChecked(h, undecided)
			return
		}
		c.acceptOrRefuseLogin(in, h, code, err)
	}
}

// The reasons to reject a HELLO besides those of Options.Authenticate. Their texts go to clients.
var (
	errName    = errors.New("a name is 1 to 64 of A-Z a-z 0-9 _ . -")
	errNoToken = errors.New("a token is needed")
	errExpired = errors.New("the token has expired")
	errSubject = errors.New("the token's subject is not a valid player name")
)

// authenticate sets the connection's player and token, or returns why HELLO is rejected.
func (c *Conn) authenticate(h wire.Hello) (protocol.Code, error) {
	o := &c.srv.opt
	hasOnlyToken := h.HasToken && !h.HasName
	if o.Authenticate == nil || o.AnyName && !hasOnlyToken {
		if !h.HasName || !protocol.ValidPlayer(h.Name) {
			return protocol.CodeBadName, errName
		}
		c.player = h.Name
		return "", nil
	}

	if !h.HasToken {
		return protocol.CodeBadToken, errNoToken
	}

	id, code, err := o.Authenticate(h.Token)
	if err != nil {
		return code, err
	}
	if !protocol.ValidPlayer(id.Player) {
		return protocol.CodeBadToken, errSubject
	}
	if id.hasExpired() { // the client would reconnect at every call
		return protocol.CodeExpiredToken, errExpired
	}

	c.player = id.Player
	c.token = &id
	return "", nil
}

// maxTokenChecksPerAddr keeps one address from taking all of a node's concurrent token checks. A check outlives its socket, so the limit
// of connections does not do that. It grows with that limit, which operators raise for a crowd behind one address.
const maxTokenChecksPerAddr = 128

// deferLoginUntilTokenChecked makes a HELLO wait until its token can be verified.
func (c *Conn) deferLoginUntilTokenChecked(h wire.Hello, token Undecided) {
	login := &pendingLogin{hello: h}
	c.attachment = login
	c.hasHello = true

	addr := c.RemoteAddr().Addr()
	if _, ok := c.srv.tokenChecks.tryAddConn(addr, c.srv.clock.now()); !ok {
		c.closeWithGoaway(protocol.CodeUnavailable, "too many tokens from your address are being checked: try again")
		return
	}
	token.Await(func() {
		c.srv.tokenChecks.removeConn(addr)
		login.isDecided.Store(true)
		c.wakeReader()
	})
}

// resumeLogin continues a login that was deferred.
func (c *Conn) resumeLogin(login *pendingLogin) {
	c.attachment = nil
	c.hasHello = false
	in := &readState{now: c.srv.clock.now()}
	code, err := c.authenticate(login.hello)
	c.acceptOrRefuseLogin(in, login.hello, code, err)
	if c.hasHello && len(login.calls) > 0 {
		c.srv.handler.Frames(c, login.calls)
	}
	c.flushRepliesAfterRead(in)
}

// isAwaitingTokenCheck reports whether the client's HELLO waits for its token to be verified.
func (c *Conn) isAwaitingTokenCheck() bool {
	_, isDeferred := c.attachment.(*pendingLogin)
	return isDeferred
}

// deliverCallsToHandler gives the calls of one read to the handler.
func (c *Conn) deliverCallsToHandler(batch []byte) {
	login, ok := c.attachment.(*pendingLogin)
	switch {
	case !ok:
		c.notifyHandlerOfRateLimitedCalls()
		c.srv.handler.Frames(c, batch)
	case len(login.calls)+len(batch) > maxPendingCallBytes:
		c.closeWithGoaway(protocol.CodeUnavailable, "too many calls arrived while the token was being checked")
	default:
		login.calls = append(login.calls, batch...)
	}
}

// acceptOrRefuseLogin rejects a HELLO, or moves the connection to the phase in which it waits for WELCOME. code and authErr are the results
// of authenticate.
func (c *Conn) acceptOrRefuseLogin(in *readState, h wire.Hello, code protocol.Code, authErr error) {
	if authErr != nil {
		in.stopWithGoaway(code, authErr.Error())
		return
	}

	if e, isRefused := c.srv.shouldRefuseLogin(h); isRefused {
		in.mustStop = true
		in.closeInfo = e
		return
	}

	// In a reconnect storm, a HELLO can wait in the kernel until its client has moved on. Resuming it would only delay the next attempt.
	if isReconnect := h.Session != "" && h.Attempt > 0; isReconnect && c.HungUp() {
		in.mustStop = true
		in.closeInfo = closeInfo{reason: ReasonPeer}
		return
	}

	c.lastFrameAt.Store(in.now)
	if !c.changePhase(phaseHello, phaseLogin) {
		return
	}

	c.hasHello = true
	c.srv.loggedIn.Add(1)
	if c.srv.rate.IsLimited() {
		c.srv.playerRateUsage.restoreUsageOnLogin(c, in.now)
	}

	if h.WantsPulse {
		c.enablePulse(in.now)
	}

	c.srv.arrivals.remove(c)
	c.srv.handler.Hello(c, h)
}

// changePhase moves the connection to the next phase. It fails if the connection is in another one, for example because it is closing.
func (c *Conn) changePhase(current, next phase) (ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.phase.CompareAndSwap(uint32(current), uint32(next))
}

// shouldRefuseLogin reports whether a valid HELLO is rejected because of the node: it is draining, or under memory pressure. Under memory
// pressure, it rejects new sessions first, then all logins.
func (s *Server) shouldRefuseLogin(h wire.Hello) (refusal closeInfo, mustRefuse bool) {
	if newClose := s.shutdownClose.Load(); newClose != nil {
		return (*newClose)(), true
	}
	if level := s.opt.Memory.OwnLevel(); level < budget.Shedding || level == budget.Shedding && h.Session != "" {
		return closeInfo{}, false
	}
	return closeInfo{reason: ReasonShed, code: protocol.CodeUnavailable, text: "the node is short of memory: reconnect to another one",
		retryMS: 2*retrySoon + rand.Int64N(4*retrySoon)}, true
}

// VerifyToken checks a token as a login does. Unlike Options.Authenticate it blocks, until ctx is done, if the token cannot be checked yet;
// see [Undecided].
func (s *Server) VerifyToken(ctx context.Context, token string) (Identity, protocol.Code, error) {
	switch {
	case token == "":
		return Identity{}, protocol.CodeBadToken, errNoToken
	case s.opt.Authenticate == nil:
		return Identity{}, protocol.CodeBadName, errName
	}

	identity, code, err := s.opt.Authenticate(token)
	if undecided, ok := errors.AsType[Undecided](err); ok {
		waiting, decided := context.WithCancel(ctx)
		undecided.Await(decided)
		<-waiting.Done()
		identity, code, err = s.opt.Authenticate(token)
	}
	if err == nil && !protocol.ValidPlayer(identity.Player) {
		return Identity{}, protocol.CodeBadToken, errSubject
	}
	if err == nil && identity.hasExpired() {
		return Identity{}, protocol.CodeExpiredToken, errExpired
	}
	return identity, code, err
}
