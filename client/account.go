package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"gamed/internal/base/retry"
	"gamed/internal/base/wait"
	"gamed/protocol"
)

// tokenSource is the type of Options.Tokens.
type tokenSource = func(ctx context.Context) (string, error)

// Link links this guest to an account, which must be unused so far. The player keeps its name, state and session. The client then
// reconnects, and uses accountTokens as Options.Tokens. On a server without authentication, accountTokens returns the account's name.
//
// If the account has logged in or has state, [CodeOf] returns conflict, and nothing has changed. Link retries until ctx is done or
// CallTimeout expires. The outcome is unknown then, and it is safe to call Link again.
func (c *Client) Link(ctx context.Context, accountTokens func(ctx context.Context) (string, error)) error {
	c.openLinks.Add(1)
	defer c.openLinks.Add(-1)

	account, err := accountTokens(ctx)
	if err != nil {
		return fmt.Errorf("client: link: get the account's token: %w", err)
	}
	response, err := c.postAccount(ctx, "link", "guest", map[string]string{"account": account})
	if err != nil || response.KeepLogin {
		return err
	}

	c.linkedTokens.Store(&accountTokens)
	c.mu.Lock()
	c.token = account
	guestLink := c.link
	c.mu.Unlock()
	if guestLink != nil {
		guestLink.conn.Close()
	}
	return nil
}

// Erase deletes the player in all games, and closes the client. It also works after the client was closed, for example by a ban. Unless the
// server runs with --self-erase, [CodeOf] returns forbidden. Erase retries like [Client.Link].
func (c *Client) Erase(ctx context.Context) error {
	if _, err := c.postAccount(ctx, "erase", "token", map[string]string{}); err != nil {
		return err
	}
	return c.Close()
}

// tokens returns the function that makes the player's tokens, or nil.
func (c *Client) tokens() tokenSource {
	if linked := c.linkedTokens.Load(); linked != nil {
		return *linked
	}
	return c.opts.Tokens
}

var errLinked = errors.New("the guest was linked to an account during the login, so the guest's token is no longer valid")

// dialAndLoginUnlessLinked is dialAndLogin, but a guest token that Link has invalidated meanwhile does not close the client.
func (c *Client) dialAndLoginUnlessLinked(addr string) (*link, error) {
	before := c.linkedTokens.Load()
	l, err := c.dialAndLogin(addr)
	isLinking := c.openLinks.Load() > 0
	wasLinked := c.linkedTokens.Load() != before
	if code, _ := CodeOf(err); code == protocol.CodeBadToken && (isLinking || wasLinked) {
		return nil, errLinked
	}
	if err == nil && wasLinked { // this login still has the role guest
		l.conn.Close()
	}
	return l, err
}

type accountResponse struct {
	Player, Message string
	Code            protocol.Code
	KeepLogin       bool `json:"keep_login"`
}

// postAccount adds the player's own token to the fields, and retries a request until its response is final.
func (c *Client) postAccount(ctx context.Context, action, ownField string, fields map[string]string) (r accountResponse, err error) {
	ctx, stop := context.WithTimeout(ctx, c.opts.CallTimeout)
	defer stop()

	fields[ownField] = cmp.Or(c.opts.Name, c.Token())
	if tokens := c.tokens(); tokens != nil && !c.hasGuestToken() {
		if fields[ownField], err = tokens(ctx); err != nil {
			return r, fmt.Errorf("client: %s: get a token: %w", action, err)
		}
	}

	request, _ := json.Marshal(fields) // it has only strings
	pause := reconnectDelay{backoff: retry.Backoff{Min: time.Second / 4, Max: c.opts.BackoffMax}}
	for attempt := 0; ; attempt++ {
		r, err = c.postAccountOnce(ctx, c.addrForRequest(attempt), action, request)
		if code, isReply := CodeOf(err); err == nil || isReply && code.Class() != protocol.ClassRetry {
			return r, err
		}
		if !wait.Sleep(ctx, pause.next()) {
			return r, fmt.Errorf("client: %s: %w (last attempt: %w)", action, ctx.Err(), err)
		}
	}
}

func (c *Client) postAccountOnce(ctx context.Context, addr, action string, request []byte) (r accountResponse, err error) {
	ctx, stop := context.WithTimeout(ctx, c.opts.HelloTimeout)
	defer stop()

	switch status, body, err := c.post(ctx, addr, "/account/"+action, "", request); {
	case err != nil:
		return r, err
	case json.Unmarshal(body, &r) == nil && r.Code != "":
		return r, &Error{Code: r.Code, Message: r.Message}
	case r.Player == "":
		return r, fmt.Errorf("POST /account/%s: %d %s: %.200s", action, status, http.StatusText(status), body)
	}
	return r, nil
}

// addrForRequest returns the address of the connection. Without one, the attempts rotate through the seed addresses.
func (c *Client) addrForRequest(attempt int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link != nil {
		return c.link.addr
	}
	return c.givenAddrs[attempt%len(c.givenAddrs)]
}
