package ops

import (
	"context"
	"time"

	"gamed/internal/listener/routes"
	"gamed/internal/player/accounts"
	"gamed/protocol"
)

var extendQuery = newQuery("extend-guest", (*Service).handleExtendGuest)

// extendRequest carries the expiry time of a guest's newest token.
type extendRequest struct {
	Guest playerRequest
	Until int64 // in Unix seconds
}

func (r extendRequest) validate() error { return r.Guest.validate() }

// extendResponse says why a guest's tokens are no longer valid. It is empty if the state was extended.
type extendResponse struct{ Rejection string }

// ExtendGuest makes sure that a guest's state is retained until the given time. It returns when that is persisted. After an error the guest
// must not get a token that lasts so long. For a guest who was linked or erased, the error is a [*routes.Rejection].
func (s *Service) ExtendGuest(ctx context.Context, name string, until time.Time) error {
	request := extendRequest{Guest: playerRequest{Player: name}, Until: until.Unix()}
	response, err := extendQuery.askOwner(ctx, s, request.Guest.entityKey(), request)
	if response.Rejection != "" {
		return &routes.Rejection{Code: protocol.CodeBadToken, Message: response.Rejection}
	}
	return err
}

func (s *Service) handleExtendGuest(ctx context.Context, r extendRequest) (extendResponse, error) {
	reply, err := s.callEntity(ctx, accounts.NewRenewal(r.Guest.Player, time.Unix(r.Until, 0)))
	if reply.Code == protocol.CodeBadToken {
		return extendResponse{Rejection: reply.Text}, nil
	}
	return extendResponse{}, requireOK(reply, err)
}
