package ops

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"gamed/internal/admin"
	"gamed/internal/envelope"
	"gamed/protocol"
)

// none is the request or the response of a query that needs none.
type none struct{}

func (none) validate() error { return nil }

// statsRequest asks for a node's statistics.
type statsRequest struct {
	WithHealth bool // also ask for its problems, and for its largest or longest-waiting rooms
}

func (statsRequest) validate() error { return nil }

// listRequest asks for a page of a node's players or rooms.
type listRequest admin.ListQuery

func (r listRequest) validate() error {
	if _, err := entityKeyOf(r.Cursor); err != nil && r.Cursor != "" {
		return fmt.Errorf("cursor %.80q is neither a player's name nor a topic", r.Cursor)
	}
	if len(r.Filter) > maxFilterBytes {
		return fmt.Errorf("the filter has %d bytes, the limit is %d", len(r.Filter), maxFilterBytes)
	}
	return validateLimit(r.Limit)
}

// deadLettersRequest asks for a node's most urgent dead letters.
type deadLettersRequest struct{ Limit int }

func (r deadLettersRequest) validate() error { return validateLimit(r.Limit) }

// playerRequest names the player that a query is about.
type playerRequest struct{ Player string }

func (r playerRequest) entityKey() string { return envelope.PlayerPrefix + r.Player }

func (r playerRequest) validate() error { return validateKey(r.entityKey()) }

// roomRequest names the room that a query is about.
type roomRequest struct{ Topic string }

func (r roomRequest) entityKey() string { return envelope.RoomKey(r.Topic) }

func (r roomRequest) validate() error {
	if !protocol.ValidTopic(r.Topic) {
		return fmt.Errorf("topic %q", r.Topic)
	}
	return validateKey(r.entityKey())
}

// roomStateRequest asks for what a room has stored.
type roomStateRequest struct {
	Room   roomRequest
	RowKey string // only the rows with this key; "": the first rows
}

func (r roomStateRequest) validate() error { return r.Room.validate() }

// letterRequest names a dead letter, or a durable message that is still waiting to be delivered.
type letterRequest struct {
	SenderKey string
	Number    uint64
}

func (r letterRequest) validate() error { return validateKey(r.SenderKey) }

// revokeRequest revokes a player's tokens, or undoes a revocation.
type revokeRequest struct {
	Names  []string // all names of the player
	IsUndo bool
}

func (r revokeRequest) validate() error {
	if len(r.Names) == 0 || slices.ContainsFunc(r.Names, func(name string) bool { return !protocol.ValidPlayer(name) }) {
		return fmt.Errorf("%.80q: want the names of a player", r.Names)
	}
	return nil
}

// revocationsRequest asks for a list of revoked tokens whose version is higher than After.
type revocationsRequest struct{ After int64 }

func (revocationsRequest) validate() error { return nil }

// backupRequest names one backup.
type backupRequest struct {
	ID        string // random
	Ownership string // who owned what when the backup began; it is only compared
}

func (r backupRequest) validate() error {
	if r.ID == "" || r.Ownership == "" {
		return errors.New("the backup request is missing its ID, or its Ownership (the partitions' owners when the backup began)")
	}
	return nil
}

// maxLimit is far above the size of any page. It keeps the arithmetic with a limit from overflowing.
const maxLimit = 1 << 30

func validateLimit(limit int) error {
	if limit < 1 || limit > maxLimit {
		return fmt.Errorf("limit %d: want 1 to %d", limit, maxLimit)
	}
	return nil
}

// validateKey checks the key of an entity.
func validateKey(key string) error {
	kind, id, ok := strings.Cut(key, "/")
	if !ok || (kind == "player" && !protocol.ValidPlayer(id)) || (kind != "player" && !protocol.ValidTopic(kind+":"+id)) {
		return fmt.Errorf("key %q: want player/NAME or GAME/ID", key)
	}
	return nil
}
