package game

import (
	"fmt"
	"net/netip"
	"net/url"

	"gamed/internal/part"
	"gamed/protocol"
)

// IsGuest reports whether the caller's token has the role guest. Without authentication nobody is a guest.
func (c *Context) IsGuest() bool {
	return c.raw().Message != nil && c.raw().Message.Role == part.GuestRole
}

// CheckPrize returns a [*Refusal] if the amount exceeds the prize limit of the caller's token, and nil otherwise. Call it wherever a role
// creates money.
func (c *Context) CheckPrize(amount int64) error {
	if m := c.raw().Message; m != nil && amount > m.MaxPrize() {
		return Refuse(protocol.CodeForbidden, "%d exceeds the prize limit of your token, which is %d", amount, m.MaxPrize())
	}
	return nil
}

// Audit records the client's call in the audit log, with a note such as "prize 1000". Calls to an event that requires a [Role] are logged
// automatically, without their payloads. The note must not contain secrets, and is truncated to 200 bytes.
func (c *Context) Audit(format string, args ...any) {
	if c.raw().Audit.IsOn {
		c.raw().Audit.IsWanted = true
		c.raw().Audit.Note = fmt.Sprintf(format, args...)
	}
}

// Claim returns a claim of the token of the player's latest login, such as "name". A claim that is not a string is returned as JSON.
// The result is "" if --auth-claims does not list the claim, the token does not have it, or there is no session. Users can often edit their
// profile at a login service, so check a display name like any other input.
func (c *PlayerContext) Claim(name string) string {
	if c.raw().Identity == nil {
		return ""
	}
	return claimOf(c.raw().Identity.Claims, name)
}

// Claim is [PlayerContext.Claim] for the player who joins, in [OnJoin] and [OnSpectate]. Store what the room needs later:
//
//	r.Names[c.Player()] = c.Claim("name")
//
// The result is "" outside a client's join, and while the player runs on a node of a release without this method.
func (c *RoomContext) Claim(name string) string {
	if c.raw().Message == nil {
		return ""
	}
	return claimOf(c.raw().Message.Claims, name)
}

func claimOf(encoded, name string) string {
	claims, _ := url.ParseQuery(encoded) // the server has encoded them
	return claims.Get(name)
}

// Network returns the client's IPv4 address, or the first 64 bits of its IPv6 address. The address is invalid if there is no session. It is
// personal data, and many honest players may share it.
func (c *PlayerContext) Network() netip.Addr {
	if c.raw().Identity == nil {
		return netip.Addr{}
	}
	return c.raw().Identity.Network
}
