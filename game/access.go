package game

import (
	"fmt"
	"net/netip"

	"gamed/internal/part"
	"gamed/protocol"
)

// IsGuest reports whether the caller's token has the role guest. Without authentication nobody is a guest.
func (c *Context) IsGuest() bool { return c.raw.Message != nil && c.raw.Message.Role == part.GuestRole }

// CheckPrize returns a [*Refusal] if the amount is more than the largest prize that the caller's token names, and otherwise nil. Call it
// wherever a role creates money.
func (c *Context) CheckPrize(amount int64) error {
	if m := c.raw.Message; m != nil && amount > m.MaxPrize() {
		return Refuse(protocol.CodeForbidden, "%d is more than the largest prize of your token, which is %d", amount, m.MaxPrize())
	}
	return nil
}

// Audit puts the client's call into the audit log, with a note such as "prize 1000". The calls of an event with a [Role] are there
// anyway, without their payloads. The note must contain no secret, and is cut after 200 bytes.
func (c *Context) Audit(format string, args ...any) {
	if c.raw.Audit.IsOn {
		c.raw.Audit.IsWanted = true
		c.raw.Audit.Note = fmt.Sprintf(format, args...)
	}
}

// Network returns the client's IPv4 address, or the first 64 bits of its IPv6 address. Without a session it is not valid. It is
// personal data, and many honest players may share it.
func (c *PlayerContext) Network() netip.Addr {
	if c.raw.Identity == nil {
		return netip.Addr{}
	}
	return c.raw.Identity.Network
}
