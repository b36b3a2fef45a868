package player

import (
	"gamed/internal/entity"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/accounts"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

var _ entity.AccountHost = host{}

func (h accountOwner) Name() string { return h.player.Name() }

func (h accountOwner) Runtime() *entity.Runtime { return &h.player.Runtime }

func (h accountOwner) Parts() []*entity.Part { return h.player.parts }

func (h accountOwner) IsPartInUse(pt *entity.Part) bool { return h.player.isPartInUse(pt) }

func (h accountOwner) Account() *accounts.Account { return h.player.account }

func (h accountOwner) EnsureAccount() *accounts.Account {
	if h.player.account == nil {
		h.player.account = accounts.New(h)
	}
	return h.player.account
}

func (h host) InterceptDelivery(w *shard.Worker, m *deliver.Incoming) *part.Reply {
	return accounts.InterceptDelivery(w, accountOwner(h), m)
}

func (h host) AccountDelivered(m *deliver.Sent) { accounts.HandleDelivered(accountOwner(h), m) }

func (h host) IsDrained() bool { return h.player.account.Stored().Erasure > accounts.Draining }

func (h accountOwner) HasCommittedState() bool { return h.player.hasCommittedGameState() }

func (h accountOwner) RejectCall(call envelope.Envelope, reason part.Reply) {
	h.player.replyToEntity(&call, reason, 0)
}

func (h accountOwner) HasLoggedIn() bool { return h.player.hasLoggedIn }

func (h accountOwner) GatewayOf(e envelope.Envelope) envelope.NodeID { return h.player.gatewayOf(&e) }

func (h accountOwner) DropPendingHellos() { h.player.pendingHellos = nil }

func (h accountOwner) CloseSession(w *shard.Worker, reason wire.Goaway) {
	h.player.closeSession(w, reason)
}

func (h accountOwner) DisconnectGuest(w *shard.Worker, reason wire.Goaway) {
	p := h.player
	if p.session != nil && p.session.conn != 0 && p.session.role == part.GuestRole {
		p.sendToClient(envelope.FlagClose, wire.AppendGoaway(nil, reason))
		p.markDisconnected(w)
	}
}

// DeleteHistory deletes what the runtime has kept for the player's games, which are closed by now: the history of pushes, and the player's
// contributions to tallies.
func (h accountOwner) DeleteHistory(w *shard.Worker) {
	p := h.player
	change := &p.local.Change
	p.ownStream.ClearHistory(change)
	p.local.Recorder.Erase(w.Now(), &p.contributions)

	for _, pt := range p.parts {
		p.setBindingStored(pt, false)
	}
	p.local.Subscribers.RemoveAll(follower{p})
	change.Delete(state.LoggedInSection)
	p.hasLoggedIn = false
	p.parts = nil
	p.lastEndings = nil
}

var loggedInMark = wire.AppendBool(nil, true)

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
