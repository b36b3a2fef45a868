package ops

import (
	"context"
	"encoding/json"
	"fmt"

	"gamed/internal/admin"
	"gamed/internal/entity/deliver"
	"gamed/internal/envelope"
	"gamed/internal/player"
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
func (s *Service) RoomState(ctx context.Context, topic string) (json.RawMessage, error) {
	if !protocol.ValidTopic(topic) {
		return nil, fmt.Errorf("%w: topic %q", admin.ErrInvalid, topic)
	}
	var parts map[string]json.RawMessage
	key := envelope.RoomKey(topic)
	err := s.onOwner(ctx, key, "state", key, &parts)
	return parts[archive.RoomPart], err
}

// readState answers the query "state". It does not build the entity, because that would run its timers.
func (s *Service) readState(ctx context.Context, key string) (map[string]json.RawMessage, error) {
	var sections state.Sections
	isInMemory := false
	err := s.workers.Do(key, queryTimeout, func(_ *shard.Worker, e shard.Entity) {
		if e == nil {
			sections, isInMemory = s.core.Parts.Peek(key)
		} else {
			sections, isInMemory = committed(e), true
		}
	})
	if err == nil && !isInMemory && s.core.Keeper != nil {
		sections, err = s.core.Keeper.Read(ctx, key)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
	}
	parts := archive.Readable(sections)
	if len(parts) == 0 {
		return nil, fmt.Errorf("%w: no game has stored anything for %s", admin.ErrNotFound, key)
	}
	return parts, nil
}

func committed(e shard.Entity) state.Sections {
	var whole state.Change
	if !shard.Committed(e, &whole) {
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
	var version store.Version
	var refusal error
	err := s.workers.Do(key, queryTimeout, func(w *shard.Worker, e shard.Entity) {
		sections, _ := s.core.Parts.Peek(key)
		if p, ok := e.(*player.Entity); ok {
			p.Kick(w, "the account was erased")
			sections = committed(p)
		}
		if deliver.Pending(sections) { // its receiver would never get it
			refusal = fmt.Errorf("%w: a message of this player, such as a transfer, is on its way or a dead letter: "+
				"try again, or see gamed deadletters", admin.ErrConflict)
		} else if version, refusal = s.core.Parts.Erase(key); refusal != nil {
			refusal = fmt.Errorf("%w: %w", admin.ErrUnavailable, refusal)
		} else {
			w.Discard(key)
		}
	})
	if err == nil && refusal != nil {
		return refusal
	}
	if err == nil {
		err = s.core.Parts.AwaitStored(ctx, shard.PartitionOf(key), version)
	}
	if err != nil {
		return fmt.Errorf("%w: the player may not be erased everywhere: %w", admin.ErrUnavailable, err)
	}
	return nil
}
