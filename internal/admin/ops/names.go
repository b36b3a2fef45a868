package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"gamed/internal/admin"
	"gamed/internal/player"
	"gamed/internal/player/accounts"
	"gamed/internal/store"
	"gamed/protocol"
)

var summaryQuery = newQuery("player-summary", (*Service).handlePlayerSummary)

// Every request that names a player is resolved in this file. See docs/guides/player-data.md.

// resolveLogin returns the name in the tokens of the player that text means. It is for requests that a linked account redirects by itself,
// so that a retry names the same receiver before and after a link.
func (s *Service) resolveLogin(ctx context.Context, text string) (string, error) {
	candidates, isCertain := s.opt.Logins().Candidates(text)
	switch {
	case len(candidates) == 0:
		return "", fmt.Errorf("%w: no configured login can produce the player %.80q", admin.ErrInvalid, text)
	case isCertain:
		return candidates[0], nil
	}

	names, presence, err := s.mostPresent(ctx, candidates)
	switch {
	case err != nil:
		return "", err
	case presence == player.Unknown:
		return "", fmt.Errorf("%w: no player is known as %.80q: for somebody who has not logged in yet, write user=ID, "+
			"or name=NAME with a name that a configured login can produce", admin.ErrNotFound, text)
	case len(names) > 1:
		return "", fmt.Errorf("%w: %q is both a player's name and a user id: write name=%[2]s or user=%[2]s", admin.ErrConflict, text)
	}
	return names[0], nil
}

// mostPresent returns the candidates that have the highest presence.
func (s *Service) mostPresent(ctx context.Context, candidates []string) (names []string, best player.Presence, _ error) {
	found := map[player.Presence][]string{}
	for _, name := range candidates {
		summary, err := s.summarizePlayer(ctx, name)
		if err != nil {
			return nil, player.Unknown, err
		}
		found[summary.Presence] = append(found[summary.Presence], name)
		best = max(best, summary.Presence)
	}
	return found[best], best, nil
}

// resolvedPlayer is a player after links were followed.
type resolvedPlayer struct {
	name    string // the name that games see
	account string // the account that is linked to it, or was until its erasure
}

// resolvePlayer is resolveLogin, and follows a link.
func (s *Service) resolvePlayer(ctx context.Context, text string) (resolvedPlayer, error) {
	name, err := s.resolveLogin(ctx, text)
	if err != nil {
		return resolvedPlayer{}, err
	}

	summary, err := s.summarizePlayer(ctx, name)
	a := &summary.Account
	if a.Link == accounts.Alias {
		return resolvedPlayer{name: a.Peer, account: name}, nil
	}
	return resolvedPlayer{name: name, account: cmp.Or(a.Peer, a.FormerAccount)}, err
}

// resolveForDiagnosis is resolvePlayer for the tools that must work while the player's owner or the store does not respond. It follows no
// link then.
func (s *Service) resolveForDiagnosis(ctx context.Context, text string) (resolvedPlayer, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout/2)
	defer cancel()
	p, err := s.resolvePlayer(ctx, text)
	if p.name != "" {
		return p, nil
	}
	return p, err
}

// resolveTopicOrPlayer returns a topic as it is.
func (s *Service) resolveTopicOrPlayer(ctx context.Context, text string) (string, error) {
	if protocol.ValidTopic(text) {
		return text, nil
	}
	p, err := s.resolveForDiagnosis(ctx, text)
	return p.name, err
}

// resolveTokenNames returns all names under which the tokens of a player log in. A leaked token may not have been used yet, so an
// ambiguous text means all its candidates, unless one of them has logged in.
func (s *Service) resolveTokenNames(ctx context.Context, text string) ([]string, error) {
	logins := s.opt.Logins()
	if candidates, isCertain := logins.Candidates(text); !isCertain && logins.CanProduce(text) {
		if _, presence, err := s.mostPresent(ctx, candidates); err != nil {
			return nil, err
		} else if presence < player.HasLoggedIn {
			return candidates, nil
		}
	}

	p, err := s.resolvePlayer(ctx, text)
	if err != nil {
		return nil, err
	}
	return slices.Compact([]string{p.name, cmp.Or(p.account, p.name)}), nil
}

// askOwnerOfPlayer resolves a player, and queries the node that owns it.
func askOwnerOfPlayer[Response any](ctx context.Context, s *Service, q query[playerRequest, Response], text string) (r Response, _ error) {
	p, err := s.resolvePlayer(ctx, text)
	if err != nil {
		return r, err
	}
	request := playerRequest{Player: p.name}
	return q.askOwner(ctx, s, request.entityKey(), request)
}

func (s *Service) summarizePlayer(ctx context.Context, name string) (player.Summary, error) {
	request := playerRequest{Player: name}
	return summaryQuery.askOwner(ctx, s, request.entityKey(), request)
}

// handlePlayerSummary does not load the player.
func (s *Service) handlePlayerSummary(ctx context.Context, r playerRequest) (player.Summary, error) {
	sections, err := s.readPlayerSections(ctx, r.entityKey())
	if errors.As(err, new(*store.DamagedError)) {
		return player.Summary{Presence: player.HasState}, nil
	}
	return player.SummaryOf(sections), err
}

// implementPlayerAction is implementAction for an action on a player. It records an event of the given kind, and its response says whether
// the player was unknown. It looks the name up in a query of its own, which an owner of version 0.3 understands too.
func implementPlayerAction[Request string | admin.BanRequest](
	op admin.Action[Request], eventKind string, act func(*Service, context.Context, Request) error,
) {
	implement(op.WithResponse(), func(s *Service, ctx context.Context, request Request) (admin.Done, error) {
		target, _ := any(request).(string)
		if ban, ok := any(request).(admin.BanRequest); ok {
			target = ban.Player
		}
		done := admin.Done{Action: op.Audit, Target: target, IsUnknown: s.isUnknown(ctx, target)}
		if err := act(s, ctx, request); err != nil {
			return done, err
		}

		if op.Spec == admin.ErasePlayer.Spec {
			target = "" // viewers can read the events
		}
		s.RecordEvent(eventKind, s.router.Self().Name, fmt.Sprintf("%.80s", target))
		return done, nil
	})
}

// isUnknown reports whether the cluster certainly has no login and no state of a player. A slow owner must not hold up a revocation.
func (s *Service) isUnknown(ctx context.Context, text string) bool {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout/2)
	defer cancel()
	candidates, _ := s.opt.Logins().Candidates(text)
	return !slices.ContainsFunc(candidates, func(name string) bool {
		summary, err := s.summarizePlayer(ctx, name)
		return err != nil || summary.Presence != player.Unknown && !summary.HasOnlyAccount
	})
}
