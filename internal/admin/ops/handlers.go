package ops

import (
	"context"

	"gamed/internal/admin"
)

// implementations binds each operation to a service. It is written only while the package is initialized.
var implementations []func(*Service) admin.Handler

// implement registers the method that implements an operation. Call it from init, in the method's file. Wherever a request names a
// player, the method must accept a name, the user id of a login service, or the name of a linked account: see resolvePlayer.
func implement[Request, Response any](
	op admin.Operation[Request, Response], method func(*Service, context.Context, Request) (Response, error),
) {
	implementations = append(implementations, func(s *Service) admin.Handler {
		return op.HandledBy(func(ctx context.Context, request Request) (Response, error) { return method(s, ctx, request) })
	})
}

// implementAction is like implement, for an operation without a result.
func implementAction[Request any](op admin.Action[Request], method func(*Service, context.Context, Request) error) {
	implementations = append(implementations, func(s *Service) admin.Handler {
		return op.HandledBy(func(ctx context.Context, request Request) error { return method(s, ctx, request) })
	})
}

// Handlers returns the service's operations, for admin.Options.
func (s *Service) Handlers() (handlers []admin.Handler) {
	for _, bind := range implementations {
		handlers = append(handlers, bind(s))
	}
	return handlers
}
