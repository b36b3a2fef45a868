package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"gamed/internal/admin"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/retry"
	"gamed/internal/shard"
	"gamed/internal/wait"
)

// extendRequest says until when a guest's newest token is good.
type extendRequest struct {
	Guest playerRequest
	Until int64 // in Unix seconds
}

func (r extendRequest) validate() error { return r.Guest.validate() }

// ExtendGuest makes sure that a guest's state lasts until a time. It returns when the store has that. After an error the guest must not
// get a token for so long.
func (s *Service) ExtendGuest(ctx context.Context, name string, until time.Time) error {
	request := extendRequest{Guest: playerRequest{Player: name}, Until: until.Unix()}
	_, err := extendQuery.askOwner(ctx, s, request.Guest.entityKey(), request)
	return err
}

// handleExtendGuest polls the player's entity, because replies go only to entities.
func (s *Service) handleExtendGuest(ctx context.Context, r extendRequest) (none, error) {
	key := r.Guest.entityKey()
	until := time.Unix(r.Until, 0)
	ctx, cancel := context.WithTimeout(ctx, queryTimeout/2)
	defer cancel()

	err := s.router.Route(new(envelope.NewLifetime(key, until)))
	backoff := retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for pause := backoff.Min; err == nil && wait.Sleep(ctx, pause); pause = backoff.Next(pause) {
		isExtended := false
		err = s.workers.WithEntitySync(key, queryTimeout/2, func(_ *shard.Worker, e shard.Entity) {
			p, isLoaded := e.(*player.Entity)
			isExtended = isLoaded && p.LastsUntil(until) && !p.Outbox.MustHold()
		})
		if err == nil && isExtended {
			return none{}, nil
		}
	}
	return none{}, fmt.Errorf("%w: the guest's state is not extended: %w", admin.ErrUnavailable, errors.Join(err, ctx.Err()))
}
