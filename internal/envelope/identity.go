package envelope

import (
	"net/netip"
	"strings"

	"gamed/internal/part"
)

// SetIdentity adds the client's identity to a Hello. It uses fields that a Hello does not need otherwise.
func (e *Envelope) SetIdentity(i part.Identity) {
	e.Topic = i.Topics
	e.From = i.Claims
	e.Event = string(i.Network.AsSlice())
	e.Offset = uint64(max(i.ExpiresAt, 0))
	e.Attempt = uint64(max(i.IssuedAt, 0))
	if i.IsGuest {
		e.Flags |= FlagGuests
	}
}

// Identity returns the identity in a Hello.
func (e *Envelope) Identity() part.Identity {
	network, _ := netip.AddrFromSlice([]byte(e.Event))
	return part.Identity{IsGuest: e.Flags.Has(FlagGuests), ExpiresAt: int64(e.Offset), IssuedAt: int64(e.Attempt),
		Topics: e.Topic, Claims: e.From, Network: network}
}

// Summary describes a message for logs and operators, such as "call chat:lobby say". It omits the identity in a Hello.
func (e *Envelope) Summary() string {
	if e.Kind == Hello {
		return e.Kind.String()
	}
	return strings.TrimSpace(e.Kind.String() + " " + e.Topic + " " + e.Event)
}

// SetAlias records in a Hello the account that the client logged in as, before it was redirected to the account's linked player.
func (e *Envelope) SetAlias(account string) { e.FromTopic = account }

// Alias returns the account that the client logged in as, if its login is redirected to the account's linked player. It is set in the
// redirect and in the redirected Hello, and is "" for a direct login.
func (e *Envelope) Alias() string { return e.FromTopic }
