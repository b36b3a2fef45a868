package client

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"
)

const (
	maxRenewalInterval = 24 * time.Hour
	renewTimeout       = 2 * time.Second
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

// renewIfOldGuestToken returns the token to log in with. It tries to renew an old guest token at most once per renewal interval, so that a
// dead node does not slow down every login.
func (c *Client) renewIfOldGuestToken(ctx context.Context, addr, token string) string {
	claims := readClaims(token)
	interval := claims.renewalInterval()
	isOld := claims.Role == "guest" && claims.Iss == "" && time.Since(time.Unix(claims.Iat, 0)) > interval
	if !isOld || time.Since(time.Unix(c.renewalTriedAt.Load(), 0)) < interval {
		return token
	}
	c.renewalTriedAt.Store(time.Now().Unix())

	ctx, stop := context.WithTimeout(ctx, renewTimeout)
	defer stop()

	fresh, _ := c.fetchGuestToken(ctx, addr, token) // after an error, the login tells whether the old token is still valid
	if readClaims(fresh).Sub != claims.Sub {        // the renewal failed, or an older server has issued a token for another guest
		return token
	}
	return fresh
}
