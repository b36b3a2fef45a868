package part

import (
	"math"
	"net/netip"
	"strconv"
	"strings"

	"gamed/protocol"
)

// Identity is what a login says about a client, besides its name and role. The zero value is that of a server without authentication.
type Identity struct {
	// IsGuest means that the cluster itself has issued the name and the token, for anybody who asked. When the last token of this name has
	// expired, nobody can log in under it again.
	IsGuest bool
	// ExpiresAt is the token's expiry in Unix seconds; 0: not known. A guest may hold a renewed token that no login has presented yet.
	ExpiresAt int64
	// IssuedAt is when the token was issued, in Unix seconds. It is 1 if the token does not say, and 0 without a token. It is not stored.
	IssuedAt int64
	// Topics are the only topics that the client may call, separated by spaces; "": all. One that ends with * is a prefix.
	Topics string
	// Claims are the token's claims that games may read, encoded as a URL query; "": none.
	Claims string
	// Network is the client's IPv4 address, or the first 64 bits of its IPv6 address. It is not valid if the address is not known.
	Network netip.Addr
}

// AllowsTopic reports whether the token is valid for a topic. A token for a room with branches is also valid for the branches.
func (i *Identity) AllowsTopic(topic string) bool {
	if i.Topics == "" {
		return true
	}

	lead, _, _, hasBranches := protocol.SplitBranch(topic)
	for allowed := range strings.SplitSeq(i.Topics, " ") {
		if allowed == topic || hasBranches && allowed == lead {
			return true
		}
		if prefix, isPrefix := strings.CutSuffix(allowed, "*"); isPrefix && strings.HasPrefix(topic, prefix) {
			return true
		}
	}
	return false
}

// GuestRole is the role of guests. A client with it may send only the events in [Game.Guests].
const GuestRole = "guest"

// NoPrizeLimit is the prize limit of a token that sets none.
const NoPrizeLimit = math.MaxInt64

// LimitRole returns a role together with the largest prize that its holder may give, such as "host 1000". The two travel as one string, so
// that no message can have the role without its limit.
func LimitRole(role string, maxPrize int64) string {
	if role == "" || maxPrize == NoPrizeLimit {
		return role
	}
	return role + " " + strconv.FormatInt(maxPrize, 10)
}

// RoleName returns a role without its limit.
func RoleName(role string) string {
	name, _, _ := strings.Cut(role, " ")
	return name
}

// MaxPrize returns the largest prize that the sender may give, or NoPrizeLimit.
func (m *Message) MaxPrize() int64 {
	_, text, isLimited := strings.Cut(m.Role, " ")
	if !isLimited {
		return NoPrizeLimit
	}
	limit, _ := strconv.ParseInt(text, 10, 64) // LimitRole has written it
	return limit
}

// Audit says what the audit log gets about the call that is being handled.
type Audit struct {
	IsOn      bool // the node has an audit log. The runtime sets it, and the handler sets the others
	IsWanted  bool // the call needs a role
	IsRoutine bool // the call is a read, or a program repeats it all the time. Equal calls share a line of the log
	Note      string
}

// RequireRole reports whether the sender of the message has a role, and records the call in the audit log.
func (c *Context) RequireRole(role string, isRoutine bool) bool {
	c.Audit.IsWanted = true
	c.Audit.IsRoutine = isRoutine
	return c.Message.HasRole(role)
}

// ErasedText is the text of the not_found with which an erased player rejects messages. It is a format: game.IsReceiverErased
// compares it, and the sender may run another release.
const ErasedText = "the player was erased"
