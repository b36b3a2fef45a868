package player

import (
	"slices"
	"strings"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/player/accounts"
	"gamed/internal/store/state"
)

// Presence says how much is known of a player. A higher value is stronger evidence that somebody uses the name.
type Presence uint8

// The presences. The numbers are on the wire.
const (
	Unknown  Presence = iota
	HasState          // anybody can cause that, for example by a payment
	HasLoggedIn
)

// Summary is what resolving a name needs to know about a player.
type Summary struct {
	Presence Presence
	Account  accounts.State

	HasOnlyAccount bool `msgpack:",omitempty"` // only a ban or an erasure is stored, which an operator can cause for any name
}

// SummaryOf summarizes a player's state, which may be nil.
func SummaryOf(s state.Sections) (out Summary) {
	_ = envelope.Unmarshal(s[state.AccountSection], &out.Account) // most players have no such section
	isState := func(name string) bool {
		return strings.HasPrefix(name, state.PlayerPartPrefix) || name == state.DamagedSection
	}
	switch {
	case HasSession(s), s[state.LoggedInSection] != nil, out.Account.Link != accounts.NotLinked:
		out.Presence = HasLoggedIn
	case slices.ContainsFunc(slices.Collect(sched.Keys(s)), isState):
		out.Presence = HasState
	case out.Account != accounts.State{}:
		out.HasOnlyAccount = true
		out.Presence = HasState
	}
	return out
}
