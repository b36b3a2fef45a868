package node

import (
	"context"
	"time"

	"gamed/internal/admin/ops"
	"gamed/internal/auth"
	"gamed/internal/listener"
	"gamed/internal/listener/routes"
	"gamed/internal/part"
	"gamed/protocol"
)

// authenticator is the type of listener.Options.Authenticate.
type authenticator = func(token string) (listener.Identity, protocol.Code, error)

// revocationsWait is how long a login waits for the list of revoked tokens. A node has that list some milliseconds after it receives its
// first cluster table (the shard map).
const revocationsWait = 2 * time.Second

// pendingRevocations is the error for a valid token on a node that has just started, and does not know yet which tokens are revoked. It
// implements listener.Undecided.
type pendingRevocations struct{ node *Node }

func (pendingRevocations) Error() string {
	return "the node does not know yet which tokens are revoked"
}

// Await implements listener.Undecided.
func (p pendingRevocations) Await(decided func()) {
	go func() {
		defer decided()
		ctx, cancel := context.WithTimeout(p.node.ctx, revocationsWait)
		defer cancel()
		p.node.ops.AwaitRevocations(ctx)
	}()
}

// withRevocations also rejects the tokens that an operator has revoked.
func (n *Node) withRevocations(check authenticator) authenticator {
	return func(token string) (listener.Identity, protocol.Code, error) {
		identity, code, err := check(token)
		switch {
		case err != nil:
			return identity, code, err
		case !n.ops.HasRevocations():
			return listener.Identity{}, protocol.CodeUnavailable, pendingRevocations{n}
		case n.ops.IsRevoked(&identity):
			return listener.Identity{}, protocol.CodeBadToken, ops.ErrRevoked
		}
		return identity, code, nil
	}
}

// reviewLogin runs after each HELLO that the gateway has received. A revocation may have come since the token was checked, and missed this
// socket.
func (n *Node) reviewLogin(c *listener.Conn) {
	token := c.Token()
	if token == nil || n.audit == nil {
		return
	}

	if n.ops.IsRevoked(token) {
		c.Goaway(protocol.CodeBadToken, ops.ErrRevoked.Error(), -1)
	} else if token.Role != "" && token.Role != part.GuestRole {
		n.audit.RecordLogin(token.Player, part.RoleName(token.Role), c.RemoteAddr().String())
	}
}

// renewGuest is listener.Options.RenewGuest.
func (n *Node) renewGuest(token string) (routes.Guest, protocol.Code, error) {
	if _, code, err := n.withRevocations(n.secrets.Authenticate)(token); err != nil {
		return routes.Guest{}, code, err
	}
	return n.renewGuestAndState(token)
}

// logins is ops.Options.Logins.
func (n *Node) logins() auth.Logins {
	cfg := &n.opt.Config
	return auth.Logins{AnyName: cfg.Auth == "none" || cfg.HasTokenCheck, OwnTokens: n.secrets.AcceptsOwnTokens(),
		Service: cfg.AuthIssuer != "", Guests: cfg.Guests}
}
