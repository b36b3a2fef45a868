package player

import (
	"slices"

	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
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
	Token     Token   `msgpack:"token"`     // link: the account's token
	Tombstone Account `msgpack:"tombstone"` // unlink: what replaces the alias
}

var (
	linkPending   = part.Failed(protocol.CodeUnavailable, -1, "the account has not replied yet")
	guestTaken    = part.Failed(protocol.CodeConflict, -1, "the guest is linked to another account")
	accountInUse  = part.Failed(protocol.CodeConflict, -1, "the account is in use: sign in with it. The guest is unchanged")
	accountBanned = part.Failed(protocol.CodeBanned, -1, "the account is banned")
)

// link is the first step of linking: the guest reserves the account, and asks it to become an alias.
func (a *account) link(w *shard.Worker, c *Command) *part.Answer {
	switch {
	case a.Erasure != NotErased, a.CheckToken(c.Token) == &tokenErased:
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
	a.player.DeliverToAccount(w, a.Peer, linkEvent, envelope.Marshal(&peerMessage{Token: c.AccountToken}))
	return &linkPending
}

func (a *account) handlePeerMessage(w *shard.Worker, m *deliver.Incoming) *part.Answer {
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
		a.Account = in.Tombstone
		a.persist()
	}
	return &succeeded
}

// acceptLink is the second step of linking: the account becomes an alias of the guest, unless it is banned or in use.
func (a *account) acceptLink(w *shard.Worker, guest string, token Token) *part.Answer {
	p := a.player
	a.dropExpiredBan(w)
	switch invalid := a.CheckToken(token); {
	case invalid != nil:
		return invalid
	case a.Ban.isSet():
		return &accountBanned
	case !a.isEmpty():
		return &accountInUse
	}

	p.closeSession(w, protocol.Goaway{Code: protocol.CodeUnavailable, Reason: "the account is being linked: send hello again", RetryMS: 100})
	if !a.isEmpty() { // a game has stored something at the end of the session
		return &accountInUse
	}

	a.Link = Alias
	a.Peer = guest
	a.Erasure = NotErased
	a.FormerAccount = ""
	a.persist()
	p.RemoveEnd()
	return &succeeded
}

var loggedInMark = protocol.AppendBool(nil, true)

// markLoggedIn records that rooms may know the player's name from now on, for example on a board. The mark is saved with the session, so
// the login does not wait for the store. Guests get none, because all their state must expire.
func (p *Entity) markLoggedIn() {
	isGuestName := p.deps.Guests.IsName != nil && p.deps.Guests.IsName(p.Name())
	isOpenGuest := p.session.role == part.AnyRole && isGuestName // without authentication, guests have all roles
	isGuest := p.session.role == part.GuestRole || p.session.identity.IsGuest || isOpenGuest
	if !p.hasLoggedIn && !isGuest {
		p.hasLoggedIn = true
		p.local.Change.Put(state.LoggedInSection, loggedInMark)
	}
}

// isEmpty reports whether the account has no login, game state, link or running erasure. Only then may it become an alias of a guest,
// because the redirect would make everything under its own name unreachable.
func (a *account) isEmpty() bool {
	p := a.player
	hasGameState := slices.ContainsFunc(p.parts, p.isPartInUse) || p.IsAwaitingResults()
	return a.Link == NotLinked && !a.Erasure.IsRunning() && !hasGameState && !p.hasLoggedIn
}

// finishLink is the third step of linking: the guest completes the link, or undoes its reservation if the account has rejected it.
func (a *account) finishLink(outcome *deliver.Sent) {
	if outcome.Code == protocol.CodeOK {
		a.markLinked(outcome.To.Player)
		return
	}

	a.linkRejection = new(part.Failed(outcome.Code, -1, outcome.Text))
	a.Link = NotLinked
	a.Peer = ""
	a.persist()
}

func (a *account) markLinked(accountName string) {
	a.Link = Linked
	a.Peer = accountName
	a.player.pendingHellos = nil // their gateways resend them, so their tokens are checked again
	a.persist()
	a.player.RemoveEnd()
}

// closeGuestSocket closes a socket whose guest token a link has made invalid. The session stays, so the account can resume it.
func (a *account) closeGuestSocket(w *shard.Worker) {
	p := a.player
	isGuestConnected := p.session != nil && p.session.conn != 0 && p.session.role == part.GuestRole
	if a.Link == Linked && isGuestConnected {
		goaway := protocol.Goaway{Code: protocol.CodeUnavailable, Reason: tokenLinked.Text, RetryMS: 100}
		p.sendToClient(envelope.FlagClose, protocol.AppendGoaway(nil, goaway))
		p.markDisconnected(w)
	}
}

// confirmAlias reports whether a login or command that a linked account has redirected belongs to this player. alias is the name of that
// account, or "" without a redirect.
//
// It also repairs a link of which only the alias is left, for example after the guest's record was damaged and erased. Otherwise the
// account could neither log in nor be erased.
func (a *account) confirmAlias(alias string) bool {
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
func (a *account) redirectSocket(e *envelope.Envelope) {
	p := a.player
	p.Outbox.ToNode(p.gatewayOf(e), new(envelope.NewRedirect(e.Conn, p.Name(), a.Peer)))
}

// forward passes another entity's call or cast on to the former guest player that this account is linked to. That player replies to the
// caller.
func (a *account) forward(e *envelope.Envelope) {
	forwarded := *e
	forwarded.Key = envelope.PlayerPrefix + a.Peer
	forwarded.Payload = slices.Clone(e.Payload)
	forwarded.Term = 0
	forwarded.Link = 0
	a.player.Outbox.Route(&forwarded)
}
