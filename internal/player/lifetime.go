package player

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/protocol"
)

// updateEndAtLogin sets a guest's expiry time, and clears it for anybody else. At the first login, the guest lives at least until all
// existing guest tokens have expired. The expiry of the login's own token is not enough: the token may have been renewed while the guest
// had no state in which to record the later expiry.
func (p *Entity) updateEndAtLogin(w *shard.Worker, alias string) {
	switch identity := &p.session.identity; {
	case !identity.IsGuest:
		p.RemoveEnd()
		if alias == "" && p.isGuest() {
			p.ensureAccount().IsClaimed = true
			p.account.record(&p.local.Change)
		}
	case p.HasEnd():
		p.ExtendLife(time.Unix(identity.ExpiresAt, 0))
	case p.isGuest() && !p.hasCommittedGameState(): // state without an expiry belongs to a player who has had a regular token
		p.ExtendLifeForGuests(w)
		p.ExtendLife(time.Unix(identity.ExpiresAt, 0))
	}
}

// renew records the expiry of a guest's renewed token. The change is durable, because the guest relies on it for weeks.
func (p *Entity) renew(until time.Time) *part.Answer {
	a := p.Account()
	switch invalid := a.CheckToken(Token{IsGuest: true, IsRenewable: true}); {
	case invalid != nil:
		return invalid
	case p.LastsUntil(until):
	case p.deps.Replica.CheckStorable(p.Key) != nil:
		return &notStored
	default:
		p.ExtendLife(until)
		p.Outbox.MarkDurable()
	}
	p.Outbox.Barrier = replica.AfterDurable
	return &succeeded
}

// isGuest reports whether only a guest can log in as this player. The name alone does not say so.
func (p *Entity) isGuest() bool {
	a := p.Account()
	wasLinked := a.Link == Linked || a.Link == Alias || a.FormerAccount != ""
	if a.IsClaimed || wasLinked {
		return false
	}
	return p.deps.Guests.TokenTTL > 0 && p.deps.Guests.IsName(p.Name())
}

// isClaimed reports whether a guest's name has logged in with a regular token. Version 0.1.0 did not set IsClaimed, so game state without
// an expiry time counts too.
func (a *account) isClaimed() bool {
	p := a.player
	hasStateWithoutEnd := p.hasCommittedGameState() && !p.HasEnd()
	return a.IsClaimed || p.isGuest() && hasStateWithoutEnd
}

// updateEndBeforeCommit sets an expiry time on the state that others create for an absent guest. The guest's tokens are not known here, so
// the state must last as long as any token could.
func (p *Entity) updateEndBeforeCommit(w *shard.Worker, out *part.Outcome) {
	if p.session != nil || !out.Changed || p.local.Context.Message == nil {
		return
	}
	p.updateEndOfAbsentGuest(w)
}

// updateEndOfAbsentGuest is for a guest who has no game state yet. It makes the state, ban or tombstone that is being created last until
// all existing guest tokens have expired.
func (p *Entity) updateEndOfAbsentGuest(w *shard.Worker) {
	if !p.hasCommittedGameState() && p.isGuest() {
		p.ExtendLifeForGuests(w)
	}
}

var unknownToGuests = part.Failed(protocol.CodeNotFound, -1, "there is no such player, and a guest cannot create one")

// wouldGuestsCreatePlayer reports whether handling m would create state for an absent player who has none, when m comes from a guest or
// from a room that only guests have changed.
func (p *Entity) wouldGuestsCreatePlayer(m *part.Message, out *part.Outcome) bool {
	if !m.IsFromGuests || p.session != nil || !out.Changed {
		return false
	}
	isClosed := slices.ContainsFunc(out.Effects, func(e part.Effect) bool { return e.Kind == part.EffectClose })
	return !isClosed && !p.HasEnd() && !p.hasLastingState()
}

// closePartsIfEnded deletes a guest's state when the last token has expired and the last session has ended.
func (p *Entity) closePartsIfEnded(w *shard.Worker) {
	if p.session != nil || !p.HasEnded(w) {
		return
	}

	if a := p.account; a.hasState() {
		if a.Link == Linking || a.Erasure.IsRunning() {
			return
		}
		a.Account = Account{} // no token is left that a ban or a tombstone could reject
		a.record(&p.local.Change)
	}

	for _, pt := range slices.Clone(p.parts) {
		if p.isPartInUse(pt) {
			p.ClosePart(w, pt)
		}
	}
}

func (p *Entity) isPartInUse(pt *entity.Part) bool {
	return pt.HasSnapshot || p.Timers.InScope(pt.Scope())
}
