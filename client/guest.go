package client

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	maxRenewalInterval = 24 * time.Hour
	renewTimeout       = 5 * time.Second // up to five round trips of a slow network
)

type tokenClaims struct {
	Sub, Role, Iss string
	Iat, Exp       int64
}

// renewalInterval returns the age from which a guest's token is renewed: a day, or half of its lifetime if that is less.
func (claims tokenClaims) renewalInterval() time.Duration {
	if claims.Exp < claims.Iat {
		return maxRenewalInterval
	}
	return min(maxRenewalInterval, time.Unix(claims.Exp, 0).Sub(time.Unix(claims.Iat, 0))/2)
}

// readClaims returns the zero value for a token that is not a JWT.
func readClaims(token string) (claims tokenClaims) {
	if parts := strings.Split(token, "."); len(parts) == 3 {
		body, _ := base64.RawURLEncoding.DecodeString(parts[1]) // after an error it is not valid JSON
		_ = json.Unmarshal(body, &claims)
	}
	return claims
}

// renewIfOldGuestToken returns the token to log in with. Each attempt at the first login tries to renew an old guest token, because the
// first address may be dead every day. Reconnects try once per renewal interval, so that a dead node does not slow them down.
func (c *Client) renewIfOldGuestToken(ctx context.Context, addr, token string) string {
	claims := readClaims(token)
	interval := claims.renewalInterval()
	isOld := claims.Role == "guest" && claims.Iss == "" && time.Since(time.Unix(claims.Iat, 0)) > interval
	isDue := c.Stats().Connects == 0 || time.Since(time.Unix(c.renewalTriedAt.Load(), 0)) >= interval
	if !isOld || !isDue {
		return token
	}
	c.renewalTriedAt.Store(time.Now().Unix())

	timeout := renewTimeout
	if c.wasInPlay {
		timeout = firstFrameTimeout
	}
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()

	fresh, err := c.fetchGuestToken(ctx, addr, token)
	if err == nil && readClaims(fresh).Sub != claims.Sub {
		err = errors.New("the server returned another guest's token")
	}
	if err != nil {
		c.callbacks.report(fmt.Errorf("renew the guest's token at %s: %w", addr, err))
		return token // the login tells whether it is still valid
	}
	return fresh
}

// hasGuestToken reports whether the client plays as a guest, with a token that it keeps up to date by itself.
func (c *Client) hasGuestToken() bool { return c.opts.Guest && readClaims(c.Token()).Role == "guest" }
