package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"gamed/internal/admin"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/room/keyed"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
	"gamed/internal/store/archive"
	"gamed/protocol"
)

// PlayerState implements admin.Source.
func (s *Service) PlayerState(ctx context.Context, name string) (parts map[string]json.RawMessage, err error) {
	key := envelope.PlayerPrefix + name
	err = s.onOwner(ctx, key, "state", key, &parts)
	return parts, err
}

// RoomState implements admin.Source.
func (s *Service) RoomState(ctx context.Context, topic, row string) (out admin.RoomState, err error) {
	if !protocol.ValidTopic(topic) {
		return out, fmt.Errorf("%w: topic %q", admin.ErrInvalid, topic)
	}
	key := envelope.RoomKey(topic)
	err = s.onOwner(ctx, key, "room-state", key+" "+row, &out)
	return out, err
}

// look calls ifRunning on the worker of an entity that runs. For another one it returns the state. It does not build the entity, because
// that would run its timers.
func (s *Service) look(ctx context.Context, key string, ifRunning func(shard.Entity)) (state.Sections, error) {
	var sections state.Sections
	isInMemory := true
	err := s.onEntity(key, func(_ *shard.Worker, e shard.Entity) {
		if e == nil {
			sections, isInMemory = s.core.Partitions.Peek(key)
		} else {
			ifRunning(e)
		}
	})
	if err != nil {
		return nil, err
	}
	if !isInMemory && s.core.StoreWriter != nil {
		sections, err = s.core.StoreWriter.Read(ctx, key)
	}
	if errors.As(err, new(*store.DamagedError)) {
		return nil, fmt.Errorf("%w: %w", admin.ErrConflict, err)
	}
	return sections, unavailable(err)
}

func nothingStored(key string) error {
	return fmt.Errorf("%w: no game has stored anything for %s", admin.ErrNotFound, key)
}

// readPlayer answers the query "state".
func (s *Service) readPlayer(ctx context.Context, key string) (map[string]json.RawMessage, error) {
	var running state.Sections
	sections, err := s.look(ctx, key, func(e shard.Entity) { running = committed(e) })
	if err != nil {
		return nil, err
	}
	if sections == nil {
		sections = running
	}
	if parts := archive.Readable(sections); len(parts) > 0 {
		return parts, nil
	}
	return nil, nothingStored(key)
}

// readRoom answers the query "room-state". arg is the room's key and, after a space, the key of the rows to show.
func (s *Service) readRoom(ctx context.Context, arg string) (*admin.RoomState, error) {
	key, row, _ := strings.Cut(arg, " ")
	var out *admin.RoomState
	sections, err := s.look(ctx, key, func(e shard.Entity) {
		if h, ok := e.(*room.Entity); ok {
			snapshot, _ := h.Inspect("")
			out = showRoom(snapshot, h.Tables(), row)
		}
	})
	if err != nil {
		return nil, err
	}

	if out == nil {
		var tables keyed.Set
		tables.Load(sections)
		out = showRoom(sections[archive.RoomPart], &tables, row)
	}

	if out.State == nil && len(out.Tables) == 0 {
		return nil, nothingStored(key)
	}
	return out, nil
}

// The rows that are shown of a room must fit into one message between nodes.
const (
	shownRows  = 100     // of each table
	shownBytes = 1 << 18 // of all rows
)

// showRoom shows the first rows of each table. If key is not "", it shows the rows with that key instead.
func showRoom(snapshot []byte, tables *keyed.Set, key string) *admin.RoomState {
	out := &admin.RoomState{State: archive.Decode(snapshot), Tables: map[string]admin.StoredTable{}}
	bytes := 0
	for _, name := range slices.Sorted(tables.Names()) {
		table := admin.StoredTable{Len: tables.Len(name), Rows: []admin.Row{}}
		rank := 1
		n := shownRows
		if key != "" {
			rank = tables.Rank(name, key)
			n = 1
		}

		if rank > 0 && bytes < shownBytes {
			for i, e := range tables.Range(name, rank, n) {
				bytes += len(e.Key) + len(e.Value) + 32
				if bytes < shownBytes {
					table.Rows = append(table.Rows, admin.Row{Rank: rank + i, Key: e.Key, Score: e.Score, Value: archive.Decode(e.Value)})
				}
			}
		}
		out.Tables[name] = table
	}
	return out
}

func committed(e shard.Entity) state.Sections {
	var whole state.Change
	if !e.SnapshotCommitted(&whole) {
		return nil
	}
	return whole.Sections()
}

// Erase implements admin.Source.
func (s *Service) Erase(ctx context.Context, name string) error {
	key := envelope.PlayerPrefix + name
	return s.onOwner(ctx, key, "erase", key, nil)
}

// erase answers the query "erase".
func (s *Service) erase(ctx context.Context, key string) error {
	// After a restart, a transfer that is on its way is only in the store at first.
	if err := s.core.Partitions.AwaitRestored(ctx, shard.PartitionOf(key)); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
	}

	var version store.Version
	var refusal error
	err := s.onEntity(key, func(w *shard.Worker, e shard.Entity) {
		sections, _ := s.core.Partitions.Peek(key)
		if p, ok := e.(*player.Entity); ok {
			p.Kick(w, "the account was erased")
			sections = committed(p)
		}
		if deliver.HasPending(sections) { // its receiver would never get it
			refusal = fmt.Errorf("%w: a message of this player, such as a transfer, is on its way or a dead letter: "+
				"try again, or see gamed deadletters", admin.ErrConflict)
		} else if version, refusal = s.core.Partitions.Erase(key); refusal != nil {
			refusal = unavailable(refusal)
		} else {
			w.Discard(key)
		}
	})
	if err != nil {
		return err
	}
	if refusal != nil {
		return refusal
	}
	if err := s.core.Partitions.AwaitStored(ctx, shard.PartitionOf(key), version); err != nil {
		return fmt.Errorf("%w: the player may not be erased everywhere: %w", admin.ErrUnavailable, err)
	}
	return nil
}
