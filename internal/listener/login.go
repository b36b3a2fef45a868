package listener

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"

	"gamed/internal/part"
	"gamed/protocol"
)

// Undecided is an error of Options.Authenticate for a token that may be good after all. Example: a login service has a new key, which
// this node must fetch first.
type Undecided interface {
	error
	// Await calls decided once, on any goroutine, when Authenticate should be asked again. The second answer is final.
	Await(decided func())
}

// heldLogin is a HELLO whose token is undecided, with the calls that followed it. The handler knows nothing of the connection yet.
// HelloTimeout bounds the wait.
type heldLogin struct {
	hello     protocol.Hello
	calls     []byte
	isDecided atomic.Bool
}

// maxHeldCalls bounds heldLogin.calls, in bytes.
const maxHeldCalls = 32 << 10

// hello checks HELLO and gives it to the handler.
func (c *Conn) hello(in *intake, body []byte) {
	h, ok := protocol.ParseHello(body)
	switch {
	case !ok:
		in.refuse(protocol.CodeBadFrame, "HELLO: a wrongly typed field")
	case h.V != protocol.Version:
		in.refuse(protocol.CodeBadVersion, "this server speaks version 1")
	default:
		code, err := c.identify(h)
		if undecided, waits := errors.AsType[Undecided](err); waits {
			c.hold(h, undecided)
			return
		}
		c.login(in, h, code, err)
	}
}

// The reasons to refuse a HELLO without asking Options.Authenticate. Their texts go to clients.
var (
	errName    = errors.New("a name is 1 to 64 of A-Z a-z 0-9 _ . -")
	errNoToken = errors.New("a token is needed")
	errSubject = errors.New("the token's subject is no player's name")
)

// identify sets the connection's player and role, or returns why HELLO is refused.
func (c *Conn) identify(h protocol.Hello) (protocol.Code, error) {
	o := &c.srv.opt
	hasOnlyToken := h.HasToken && !h.HasName
	if o.Authenticate == nil || o.AnyName && !hasOnlyToken {
		if !h.HasName || !protocol.ValidPlayer(h.Name) {
			return protocol.CodeBadName, errName
		}
		c.player = h.Name
		c.role = part.AnyRole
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

	c.player = id.Player
	c.role = id.Role
	return "", nil
}

// hold makes a HELLO wait until its token can be judged.
func (c *Conn) hold(h protocol.Hello, token Undecided) {
	held := &heldLogin{hello: h}
	c.attached = held
	c.handed = true
	token.Await(func() {
		held.isDecided.Store(true)
		c.nudge()
	})
}

// release continues a login that was held.
func (c *Conn) release(held *heldLogin) {
	c.attached = nil
	c.handed = false
	in := &intake{now: c.srv.clock.now()}
	code, err := c.identify(held.hello)
	c.login(in, held.hello, code, err)
	if c.handed && len(held.calls) > 0 {
		c.srv.handler.Frames(c, held.calls)
	}
	c.settle(in)
}

// isHeld reports whether the client's HELLO waits for its token to be judged.
func (c *Conn) isHeld() bool {
	_, held := c.attached.(*heldLogin)
	return held
}

// deliver gives the calls of one read to the handler.
func (c *Conn) deliver(batch []byte) {
	held, ok := c.attached.(*heldLogin)
	switch {
	case !ok:
		c.tellRefused()
		c.srv.handler.Frames(c, batch)
	case len(held.calls)+len(batch) > maxHeldCalls:
		c.refuse(protocol.CodeUnavailable, "too many calls came while the token was being checked")
	default:
		held.calls = append(held.calls, batch...)
	}
}

// login refuses a HELLO, or moves the connection to the phase in which it waits for WELCOME. code and err are the results of identify.
func (c *Conn) login(in *intake, h protocol.Hello, code protocol.Code, err error) {
	if err != nil {
		in.refuse(code, err.Error())
		return
	}

	if e, turned := c.srv.turns(h); turned {
		in.stop = true
		in.end = e
		return
	}

	c.heard.Store(in.now)
	if !c.enter(phaseLogin) {
		return
	}

	c.handed = true
	if c.srv.rate.interval > 0 {
		c.srv.tabs.open(c, in.now)
	}

	c.srv.leaveEarly(c)
	c.srv.clock.put(c, in.now+int64(c.srv.opt.WelcomeTimeout))
	c.srv.handler.Hello(c, h)
}

// enter leaves phaseHello for another phase. It returns false if the connection is ending.
func (c *Conn) enter(next phase) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.phase.CompareAndSwap(uint32(phaseHello), uint32(next))
}

// turns reports whether a correct HELLO is refused because of the node: it is draining, or short of memory. When memory is short, it
// refuses new sessions first, then all logins.
func (s *Server) turns(h protocol.Hello) (ending, bool) {
	if turn := s.turning.Load(); turn != nil {
		return (*turn)(), true
	}
	if p := s.opt.Pressure(); p == PressureNone || p == PressureHigh && h.Session != "" {
		return ending{}, false
	}
	return ending{reason: ReasonShed, code: protocol.CodeUnavailable, text: "the node is short of memory: go on at another one",
		retryMS: 2*retrySoon + rand.Int64N(4*retrySoon)}, true
}
