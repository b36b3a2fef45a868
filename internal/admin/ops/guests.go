package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"gamed/internal/admin"
	"gamed/internal/envelope"
	"gamed/internal/listener"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/retry"
	"gamed/internal/shard"
	"gamed/internal/wait"
	"gamed/protocol"
)

// extendRequest carries the expiry time of a guest's newest token.
type extendRequest struct {
	Guest playerRequest
	Until int64 // in Unix seconds
}

func (r extendRequest) validate() error { return r.Guest.validate() }

// extendResponse says why a guest's tokens are no longer valid. It is empty if the state was extended.
type extendResponse struct{ Rejection string }

// ExtendGuest makes sure that a guest's state is retained until the given time. It returns when that is persisted. After an error the guest
// must not get a token that lasts so long. For a guest who was linked or erased, the error is a [*listener.Rejection].
func (s *Service) ExtendGuest(ctx context.Context, name string, until time.Time) error {
	request := extendRequest{Guest: playerRequest{Player: name}, Until: until.Unix()}
	response, err := extendQuery.askOwner(ctx, s, request.Guest.entityKey(), request)
	if response.Rejection != "" {
		return &listener.Rejection{Code: protocol.CodeBadToken, Message: response.Rejection}
	}
	return err
}

// handleExtendGuest tells the guest's entity to extend its lifetime, and polls the entity until it has done so. It cannot wait for a reply
// instead, because only entities can receive replies.
func (s *Service) handleExtendGuest(ctx context.Context, r extendRequest) (extendResponse, error) {
	key := r.Guest.entityKey()
	until := time.Unix(r.Until, 0)
	ctx, cancel := context.WithTimeout(ctx, queryTimeout/2)
	defer cancel()

	err := s.router.Route(new(envelope.NewLifetime(key, until)))
	backoff := retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for pause := backoff.Min; err == nil && wait.Sleep(ctx, pause); pause = backoff.Next(pause) {
		isExtended := false
		var invalid *part.Answer
		err = s.workers.WithEntitySync(key, queryTimeout/2, func(_ *shard.Worker, e shard.Entity) {
			p, isLoaded := e.(*player.Entity)
			if isLoaded {
				invalid = p.CheckRenewal()
			}
			isExtended = isLoaded && p.LastsUntil(until) && !p.Outbox.MustHold()
		})
		if err == nil && invalid != nil {
			return extendResponse{Rejection: invalid.Text}, nil
		}
		if err == nil && isExtended {
			return extendResponse{}, nil
		}
	}
	return extendResponse{}, fmt.Errorf("%w: the expiry of the guest's state could not be extended: %w",
		admin.ErrUnavailable, errors.Join(err, ctx.Err()))
}
