package accounts

import (
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// Action is what a Command does. The numbers are on the wire.
type Action uint8

// The actions.
const (
	ActionInspect Action = iota // changes nothing
	ActionLink
	ActionErase
	ActionBan
)

// Command changes a player's life cycle. It is idempotent: its sender retries it until the Result is final.
type Command struct {
	ID     uint64 `msgpack:"id"` // not 0, and the same in each retry
	Action Action `msgpack:"action"`
	Player string `msgpack:"player"`
	Token  Token  `msgpack:"token"`
	Alias  string `msgpack:"alias"` // the account that has redirected the command to Player

	Account      string `msgpack:"account"` // ActionLink: the account for the guest Player
	AccountToken Token  `msgpack:"account_token"`
	Ban          Ban    `msgpack:"ban"` // ActionBan: the zero value lifts the ban
}

// Result is the reply to one attempt of a Command.
type Result struct {
	Code    protocol.Code // CodeUnavailable: the command is not finished, and must be retried
	Reason  string
	Player  string // who has replied
	Account State
}

// IsFinal reports whether the command has succeeded or failed permanently.
func (r *Result) IsFinal() bool { return r.Code != protocol.CodeUnavailable }

// Attempt runs the command once. If the player is an alias of another player, it runs the command there. apply sends its argument's
// NodeCall. The ban of an erased player also goes to its former account.
func (c Command) Attempt(apply func(Command) (Result, error)) (Result, error) {
	result, err := c.applyThroughAlias(apply)
	isBanStored := err == nil && c.Action == ActionBan && result.Code == protocol.CodeOK
	if !isBanStored || result.Account.FormerAccount == "" {
		return result, err
	}

	c.Player = result.Account.FormerAccount
	return c.applyThroughAlias(apply)
}

func (c Command) applyThroughAlias(apply func(Command) (Result, error)) (Result, error) {
	result, err := apply(c)
	if err != nil || result.Code != protocol.CodeMoved {
		return result, err
	}

	c.Alias = c.Player
	c.Player = result.Account.Peer
	return apply(c)
}

var (
	succeeded = part.Reply{Set: true, Code: protocol.CodeOK}
	isAlias   = part.Failed(protocol.CodeMoved, -1, "the player is an alias")
	notStored = part.Failed(protocol.CodeUnavailable, -1, "the change waits for the store or a copy")
)

func (a *Account) apply(w *shard.Worker, c *Command) *part.Reply {
	a.dropExpiredBan(w)
	switch invalid := a.checkToken(c.Token, a.clockSkew(w)); {
	case c.Action != ActionInspect && !a.isStorable():
		return &notStored
	case !a.confirmAlias(c.Alias):
		return &beingErased
	case c.Action == ActionLink:
		return a.link(w, c)
	case c.Action == ActionErase && c.ID == a.ErasureID: // a retry must not erase data that was created after the erasure
		return a.erasureProgress()
	case c.Action == ActionErase && invalid == &tokenErased && a.Erasure != NotErased: // the client has repeated its request
		return a.erasureProgress()
	case invalid != nil:
		return invalid
	case a.Link == Alias:
		return &isAlias
	case c.Token.IsRenewable && a.isClaimed():
		return &tokenClaimed
	case c.Action == ActionErase:
		return a.erase(w, c.ID)
	case c.Action == ActionBan:
		return a.setBan(w, c.Ban)
	}
	return &succeeded
}

func (a *Account) setBan(w *shard.Worker, ban Ban) *part.Reply {
	if ban.Until != 0 && ban.Until <= w.Now().Unix() {
		ban = Ban{}
	}
	switch {
	case ban == a.Ban:
		return &succeeded
	case a.Erasure == Unlinking: // the linked account was already sent the old ban
		return &beingErased
	}

	UpdateEndOfAbsentGuest(w, a.player)
	a.Ban = ban
	a.persist()
	if ban.isSet() {
		a.player.CloseSession(w, ban.goaway())
	}
	return &succeeded
}
