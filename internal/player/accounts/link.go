package accounts

import (
	"slices"

	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// A link connects a guest to an account, and moves no state. The player keeps the guest's name, and the account becomes an alias that
// redirects to it. There are three durable steps, which one message of Deliver connects:
//
//	guest    link        reserves the account, and stops expiring
//	account  acceptLink  becomes an alias if it is empty
//	guest    finishLink  rejects guest tokens from now on, or undoes the reservation

// LinkPhase is a player's place in a link. The numbers are stored.
type LinkPhase uint8

// The phases.
const (
	NotLinked LinkPhase = iota
	Linking             // a guest that has reserved the account Peer
	Linked              // a former guest, as which the account Peer logs in
	Alias               // an account that redirects to the former guest Peer
)

// The messages from a guest to its account.
const (
	linkEvent   = "link"
	unlinkEvent = "unlink"
)

// peerMessage is the payload of linkEvent and unlinkEvent.
type peerMessage struct {
	Token     Token `msgpack:"token"`     // link: the account's token
	Tombstone State `msgpack:"tombstone"` // unlink: what replaces the alias
}

var (
	linkPending   = part.Failed(protocol.CodeUnavailable, -1, "the account has not replied yet")
	guestTaken    = part.Failed(protocol.CodeConflict, -1, "the guest is linked to another account")
	accountInUse  = part.Failed(protocol.CodeConflict, -1, "the account is in use: sign in with it. The guest is unchanged")
	accountBanned = part.Failed(protocol.CodeBanned, -1, "the account is banned")
)

// link is the first step of linking: the guest reserves the account, and asks it to become an alias.
func (a *Account) link(w *shard.Worker, c *Command) *part.Reply {
	switch {
	case a.Erasure != NotErased, a.checkToken(c.Token, a.clockSkew(w)) == &tokenErased:
		return &tokenErased
	case a.Link == Linked && a.Peer == c.Account:
		return &succeeded
	case a.Link == Linking:
		return &linkPending
	case a.Link != NotLinked:
		return &guestTaken
	case a.linkID == c.ID && a.linkRejection != nil:
		return a.linkRejection
	case c.Account == c.Player: // the studio has issued a regular token for the guest's name
		a.IsClaimed = true
		a.markLinked(c.Account)
		return &succeeded
	case c.Token.IsRenewable && a.isClaimed():
		return &tokenClaimed
	}

	a.linkID = c.ID
	a.linkRejection = nil
	a.Link = Linking
	a.Peer = c.Account
	a.persist()
	a.runtime.DeliverToAccount(w, a.Peer, linkEvent, envelope.Marshal(&peerMessage{Token: c.AccountToken}))
	return &linkPending
}

func (a *Account) handlePeerMessage(w *shard.Worker, m *deliver.Incoming) *part.Reply {
	var in peerMessage
	isOwnGuest := a.Link == Alias && a.Peer == m.From.Player
	switch err := envelope.Unmarshal(m.Payload, &in); {
	case err != nil:
		return new(part.Failed(protocol.CodeInvalid, -1, err.Error()))
	case !a.isStorable():
		return &notStored
	case m.Event == linkEvent && !isOwnGuest:
		return a.acceptLink(w, m.From.Player, in.Token)
	case m.Event == unlinkEvent && isOwnGuest:
		a.State = in.Tombstone
		a.persist()
	}
	return &succeeded
}

// acceptLink is the second step of linking: the account becomes an alias of the guest, unless it is banned or in use.
func (a *Account) acceptLink(w *shard.Worker, guest string, token Token) *part.Reply {
	a.dropExpiredBan(w)
	switch invalid := a.checkToken(token, a.clockSkew(w)); {
	case invalid != nil:
		return invalid
	case a.Ban.isSet():
		return &accountBanned
	case !a.isEmpty():
		return &accountInUse
	}

	goaway := wire.Goaway{Code: protocol.CodeUnavailable, Reason: "the account is being linked: send hello again", RetryMS: 100}
	a.player.CloseSession(w, goaway)
	if !a.isEmpty() { // a game has stored something at the end of the session
		return &accountInUse
	}

	a.Link = Alias
	a.Peer = guest
	a.Erasure = NotErased
	a.FormerAccount = ""
	a.persist()
	a.runtime.RemoveEnd()
	return &succeeded
}

// isEmpty reports whether the account has no login, game state, link or running erasure. Only then may it become an alias of a guest,
// because the redirect would make everything under its own name unreachable.
func (a *Account) isEmpty() bool {
	hasGameState := slices.ContainsFunc(a.player.Parts(), a.player.IsPartInUse) || a.runtime.IsAwaitingResults()
	return a.Link == NotLinked && !a.Erasure.IsRunning() && !hasGameState && !a.player.HasLoggedIn()
}

// finishLink is the third step of linking: the guest completes the link, or undoes its reservation if the account has rejected it.
func (a *Account) finishLink(outcome *deliver.Sent) {
	if outcome.Code == protocol.CodeOK {
		a.markLinked(outcome.To.Player)
		return
	}

	a.linkRejection = new(part.Failed(outcome.Code, -1, outcome.Text))
	a.Link = NotLinked
	a.Peer = ""
	a.persist()
}

func (a *Account) markLinked(accountName string) {
	a.Link = Linked
	a.Peer = accountName
	a.player.DropPendingHellos() // their gateways resend them, so their tokens are checked again
	a.persist()
	a.runtime.RemoveEnd()
}

// confirmAlias reports whether a login or command that a linked account has redirected belongs to this player. alias is the name of that
// account, or "" without a redirect.
//
// It also repairs a link of which only the alias is left, for example after the guest's record was damaged and erased. Otherwise the
// account could neither log in nor be erased.
func (a *Account) confirmAlias(alias string) bool {
	switch {
	case alias == "":
		return true
	case a.Link != NotLinked, !a.isStorable():
	case a.ErasedAt == 0:
		a.markLinked(alias)
	case a.Erasure == Erased:
		a.Erasure = ClosingAll
		a.markLinked(alias)
	}
	return a.Link != Alias && a.Peer == alias
}

// redirectSocket tells the gateway to send a socket's HELLO and calls to the former guest player that this account is linked to.
func (a *Account) redirectSocket(e *envelope.Envelope) {
	a.runtime.Outbox.ToNode(a.player.GatewayOf(*e), new(envelope.NewRedirect(e.Conn, a.player.Name(), a.Peer)))
}

// forward passes another entity's call or cast on to the former guest player that this account is linked to. That player replies to the
// caller.
func (a *Account) forward(e *envelope.Envelope) {
	forwarded := *e
	forwarded.Key = envelope.PlayerPrefix + a.Peer
	forwarded.Payload = slices.Clone(e.Payload)
	forwarded.Term = 0
	forwarded.Link = 0
	a.runtime.Outbox.Route(&forwarded)
}
