package player

import (
	"net/netip"
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
)

// isWithinScope reports whether a login may resume the session. A login whose token is for other topics may not, because it would get the
// session's pushes and replies.
func (s *session) isWithinScope(hello *envelope.Envelope) bool {
	topics := hello.Identity().Topics
	return topics == "" || topics == s.identity.Topics
}

// sessionIdentity returns the identity of the session's newest login, or nil without a session.
func (p *Entity) sessionIdentity() *part.Identity {
	if p.session == nil {
		return nil
	}
	return &p.session.identity
}

func isOpenToGuests(g *part.Game, event string) bool {
	if slices.Contains(g.Guests, event) || slices.Contains(g.Guests, "*") {
		return true
	}
	isPartOfMembership := event == "leave" || event == "branch" || event == delta.Event
	return isPartOfMembership && slices.Contains(g.Guests, part.JoinEvent)
}

// appendIdentity encodes the identity of a stored session.
func appendIdentity(b []byte, i *part.Identity) []byte {
	b = wire.AppendBool(b, i.IsGuest)
	b = wire.AppendInt(b, i.ExpiresAt)
	b = wire.AppendStr(b, i.Topics)
	return wire.AppendBin(b, i.Network.AsSlice())
}

func readIdentity(c *wire.Cursor) (i part.Identity) {
	i.IsGuest, _ = c.Bool()
	i.ExpiresAt, _ = c.Int()
	topics, _ := c.Text()
	i.Topics = string(topics)
	network, _ := c.Text()
	i.Network, _ = netip.AddrFromSlice(network)
	return i
}
