package player

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/player/accounts"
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
		if alias == "" && accounts.IsGuest(accountOwner{p}) {
			accountOwner{p}.EnsureAccount().Claim()
		}
	case p.HasEnd():
		p.ExtendLife(time.Unix(identity.ExpiresAt, 0))
	case accounts.IsGuest(accountOwner{p}) && !p.hasCommittedGameState(): // state without an expiry stems from a regular token
		p.ExtendLifeForGuests(w)
		p.ExtendLife(time.Unix(identity.ExpiresAt, 0))
	}
}

// updateEndBeforeCommit sets an expiry time on the state that others create for an absent guest. The guest's tokens are not known here, so
// the state must last as long as any token could.
func (p *Entity) updateEndBeforeCommit(w *shard.Worker, out *part.Outcome) {
	if p.session != nil || !out.Changed || p.local.Context.Message == nil {
		return
	}
	accounts.UpdateEndOfAbsentGuest(w, accountOwner{p})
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

	if !p.account.Expire() {
		return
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
