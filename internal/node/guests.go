package node

import (
	"errors"
	"time"

	"gamed/internal/auth"
	"gamed/internal/entity"
	"gamed/internal/listener/routes"
	"gamed/protocol"
)

// guestRules returns the retention rules for guests. Without authentication anybody can log in under a guest's name, so guests never
// expire.
func (n *Node) guestRules() entity.Guests {
	if cfg := &n.opt.Config; cfg.Guests && cfg.Auth != "none" {
		return entity.Guests{TokenTTL: cfg.GuestTTL, IsName: auth.IsGuestName}
	}
	return entity.Guests{IsName: auth.IsGuestName}
}

// renewGuestAndState renews a guest's token. It first extends the retention of the guest's state, so that the state does not expire before
// the new token.
func (n *Node) renewGuestAndState(old string) (routes.Guest, protocol.Code, error) {
	guest, code, err := n.secrets.RenewGuest(old)
	rules := n.guestRules()
	if err != nil || rules.TokenTTL == 0 {
		return guest, code, err
	}

	err = n.ops.ExtendGuest(n.ctx, guest.Player, rules.LatestExpiry(time.Now()))
	if rejection, ok := errors.AsType[*routes.Rejection](err); ok {
		return routes.Guest{}, rejection.Code, rejection
	}
	if err != nil {
		return routes.Guest{}, protocol.CodeUnavailable, err
	}
	return guest, code, nil
}
