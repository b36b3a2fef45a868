package envelope

import (
	"net/netip"

	"gamed/internal/part"
)

// SetIdentity adds the client's identity to a Hello. It uses fields that a Hello does not need otherwise.
func (e *Envelope) SetIdentity(i part.Identity) {
	e.Topic = i.Topics
	e.Event = string(i.Network.AsSlice())
	e.Offset = uint64(max(i.ExpiresAt, 0))
	if i.IsGuest {
		e.Notice = 1
	}
}

// Identity returns the identity in a Hello.
func (e *Envelope) Identity() part.Identity {
	network, _ := netip.AddrFromSlice([]byte(e.Event))
	return part.Identity{IsGuest: e.Notice == 1, ExpiresAt: int64(e.Offset), Topics: e.Topic, Network: network}
}
