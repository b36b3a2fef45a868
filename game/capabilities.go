package game

import (
	"math"
	"reflect"
	"strings"

	"gamed/internal/part"
	"gamed/internal/part/codec"
)

// capabilities declares to the runtime what a part with these handlers can do.
func (l *handlers[S, C]) capabilities() part.Capabilities {
	names := map[string]bool{}
	for h := range l.declared {
		names[h.Name] = true
	}

	return part.Capabilities{
		StateType:     reflect.TypeFor[S](),
		Names:         names,
		HasStatus:     l.isInPlay != nil || l.describeWait != nil,
		API:           l.describe(),
		Tasks:         l.tasks,
		CheckDelivery: l.checkDelivery,
		CheckOutcome:  l.checkOutcome,
		HasOnClose:    l.onClose != nil,
		IsSynced:      l.appendSyncView != nil,

		AmendsView:     l.declared[handlerID{Kind: "game.OnView"}],
		FollowsRoom:    l.hooks.OnStanding != nil || len(l.hooks.OnQuery) > 0,
		DerivesPushes:  l.hooks.DerivedPushes != nil,
		NeedsStanding:  l.hooks.OnStanding != nil || l.hooks.DerivedPushes != nil,
		WatchesSession: l.onSession != nil,

		OpenedByLobby:      l.isOpenedByLobby(),
		WatchesConnections: l.onConnection != nil,
		WatchesStoppages:   l.hooks.OnStoppage != nil,
		HasView:            l.declared[handlerID{Kind: "game.View"}],
		HasStanding:        l.hooks.Standing != nil,
		SyncInterval:       l.syncInterval,
		TallyTimeout:       l.hooks.TallyTimeout,
	}
}

var modeOfOrigin = [...]codec.Mode{part.AnyVersion: codec.Lenient, part.ThisVersion: codec.Strict, part.Backend: codec.Explicit}

// checkDelivery is part.Capabilities.CheckDelivery.
func (l *handlers[S, C]) checkDelivery(event string, payload part.Payload, origin part.Origin) (ignored int, err error) {
	switch read := l.payloadCheckers[handlerID{Kind: "game.OnDeliver", Name: event}]; {
	case read != nil:
		return read(Payload(payload), modeOfOrigin[origin])
	case strings.HasPrefix(event, "."): // reserved for the server
		return 0, nil
	}
	return 0, part.ErrNoEvent
}

// checkOutcome is part.Capabilities.CheckOutcome.
func (l *handlers[S, C]) checkOutcome(event string, sent part.Payload) (ignored int, ok bool) {
	read := l.payloadCheckers[handlerID{Kind: "game.OnDelivered", Name: event}]
	if read == nil {
		return 0, false
	}
	ignored, err := read(Payload(sent), codec.Unchecked)
	if err != nil { // unreadable: all keys count as ignored. In the version that sent it, the handler runs and panics with the error
		ignored = math.MaxInt32
	}
	return ignored, true
}
