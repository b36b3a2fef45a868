package accounts

import (
	"time"

	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
)

// renew records the expiry of a guest's renewed token. The change is durable, because the guest relies on it for weeks.
func renew(p Player, until time.Time) *part.Reply {
	a := p.Account().Stored()
	switch invalid := a.checkToken(Token{IsGuest: true, IsRenewable: true}, 0); {
	case invalid != nil:
		return invalid
	case p.Runtime().LastsUntil(until):
	case p.Runtime().Deps().Replica.CheckStorable(p.Runtime().Key) != nil:
		return &notStored
	default:
		p.Runtime().ExtendLife(until)
		p.Runtime().Outbox.MarkDurable()
	}
	p.Runtime().Outbox.Barrier = replica.AfterDurable
	return &succeeded
}

// IsGuest reports whether only a guest can log in as this player. The name alone does not say so.
func IsGuest(p Player) bool {
	a := p.Account().Stored()
	wasLinked := a.Link == Linked || a.Link == Alias || a.FormerAccount != ""
	if a.IsClaimed || wasLinked {
		return false
	}
	return p.Runtime().Deps().Guests.TokenTTL > 0 && p.Runtime().Deps().Guests.IsName(p.Name())
}

// isClaimed reports whether a guest's name has logged in with a regular token. Version 0.1.0 did not set IsClaimed, so game state without
// an expiry time counts too.
func (a *Account) isClaimed() bool {
	p := a.player
	hasStateWithoutEnd := p.HasCommittedState() && !p.Runtime().HasEnd()
	return a.IsClaimed || IsGuest(p) && hasStateWithoutEnd
}

// UpdateEndOfAbsentGuest is for a guest who has no game state yet. It makes the state, ban or tombstone that is being created last until
// all existing guest tokens have expired.
func UpdateEndOfAbsentGuest(w *shard.Worker, p Player) {
	if !p.HasCommittedState() && IsGuest(p) {
		p.Runtime().ExtendLifeForGuests(w)
	}
}

// Claim records that a guest's name has logged in with a regular token.
func (a *Account) Claim() {
	a.IsClaimed = true
	a.Record(a.runtime.Change())
}

// Expire deletes the State of a guest whose last token has expired. It returns false while a link or an erasure is running. a may be nil.
func (a *Account) Expire() bool {
	if !a.HasState() {
		return true
	}
	if a.Link == Linking || a.Erasure.IsRunning() {
		return false
	}

	a.State = State{} // no token is left that a ban or a tombstone could reject
	a.Record(a.runtime.Change())
	return true
}
