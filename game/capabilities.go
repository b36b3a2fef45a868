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
		names[h.name] = true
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

		AmendsView:     l.declared[handlerID{kind: "OnView"}],
		FollowsRoom:    l.onStanding != nil || len(l.queries) > 0,
		DerivesPushes:  l.derivePushes != nil,
		NeedsStanding:  l.onStanding != nil || l.derivePushes != nil,
		WatchesSession: l.onSession != nil,

		OpenedByLobby:      l.isOpenedByLobby(),
		WatchesConnections: l.onConnection != nil,
		WatchesStoppages:   l.onStoppage != nil,
		HasView:            l.declared[handlerID{kind: "View"}],
		HasStanding:        l.encodeStanding != nil,
		SyncInterval:       l.syncInterval,
		TallyTimeout:       l.tallyTimeout,
	}
}

var modeOfOrigin = [...]codec.Mode{part.AnyVersion: codec.Lenient, part.ThisVersion: codec.Strict, part.Backend: codec.Explicit}

// checkDelivery is part.Capabilities.CheckDelivery.
func (l *handlers[S, C]) checkDelivery(event string, payload part.Payload, origin part.Origin) (ignored int, err error) {
	switch read := l.payloadCheckers[handlerID{"OnDeliver", event}]; {
	case read != nil:
		return read(payload, modeOfOrigin[origin])
	case strings.HasPrefix(event, "."): // reserved for the server
		return 0, nil
	}
	return 0, part.ErrNoEvent
}

// checkOutcome is part.Capabilities.CheckOutcome.
func (l *handlers[S, C]) checkOutcome(event string, sent part.Payload) (ignored int, ok bool) {
	read := l.payloadCheckers[handlerID{"OnDelivered", event}]
	if read == nil {
		return 0, false
	}
	ignored, err := read(sent, codec.Unchecked)
	if err != nil { // unreadable: all keys count as ignored. In the version that sent it, the handler runs and panics with the error
		ignored = math.MaxInt32
	}
	return ignored, true
}
