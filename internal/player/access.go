package player

import (
	"fmt"
	"net/netip"
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
	"gamed/protocol/delta"
)

// This file decides which calls a token allows. It does so before a part or a room exists, so a refused call leaves nothing behind.

// isRestricted reports whether the client's token is not good for every call.
func (s *session) isRestricted() bool { return s.role == part.GuestRole || s.identity.Topics != "" }

// isWithinScope reports whether a login may resume the session. With a token for other topics it would get the session's pushes and
// answers.
func (s *session) isWithinScope(hello *envelope.Envelope) bool {
	topics := hello.Identity().Topics
	return topics == "" || topics == s.identity.Topics
}

// sessionIdentity returns nil without a session.
func (p *Entity) sessionIdentity() *part.Identity {
	if p.session == nil {
		return nil
	}
	return &p.session.identity
}

// refuseIfNotAllowed refuses a call that is outside the token's topics, or that the game does not offer to guests.
func (p *Entity) refuseIfNotAllowed(c *protocol.Call) (isRefused bool) {
	s := p.session
	if s.identity.Topics != "" && !s.identity.AllowsTopic(string(c.Topic)) {
		p.AuditScopeRefusal(p.Name(), s.role, c)
		p.failClientCall(c.Ref, protocol.CodeForbidden, -1, "your token is only for "+s.identity.Topics)
		return true
	}
	if s.role != part.GuestRole {
		return false
	}

	name, _, _ := protocol.SplitTopic(c.Topic)
	g := p.deps.Games[string(name)]
	if g == nil || isOpenToGuests(g, p.internEventName(c.Event)) { // without a game the call is not_found, as for everybody
		return false
	}
	p.failClientCall(c.Ref, protocol.CodeForbidden, -1,
		fmt.Sprintf("guests may not send %.64q. To allow it, add it to the field Guests of the game.Game %q", c.Event, g.Name))
	return true
}

func isOpenToGuests(g *part.Game, event string) bool {
	if slices.Contains(g.Guests, event) || slices.Contains(g.Guests, "*") {
		return true
	}
	isPartOfMembership := event == "leave" || event == "branch" || event == delta.Event
	return isPartOfMembership && slices.Contains(g.Guests, part.JoinEvent)
}

// appendIdentity adds the last elements of a stored session. It adds none for the zero value.
func appendIdentity(b []byte, i *part.Identity) []byte {
	if *i == (part.Identity{}) {
		return b
	}

	b = protocol.AppendBool(b, i.IsGuest)
	b = protocol.AppendInt(b, i.ExpiresAt)
	b = protocol.AppendStr(b, i.Topics)
	return protocol.AppendBin(b, i.Network.AsSlice())
}

func readIdentity(c *protocol.Cursor) (i part.Identity) {
	i.IsGuest, _ = c.Bool()
	i.ExpiresAt, _ = c.Int()
	topics, _ := c.Text()
	i.Topics = string(topics)
	network, _ := c.Text()
	i.Network, _ = netip.AddrFromSlice(network)
	return i
}
