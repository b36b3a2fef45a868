package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"gamed/internal/admin"
	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/room"
	"gamed/internal/room/keyed"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store"
	"gamed/internal/store/archive"
	"gamed/internal/store/state"
	"gamed/protocol"
)

var (
	playerStateQuery = newQuery("state", (*Service).handlePlayerState)
	roomStateQuery   = newQuery("room-state", (*Service).handleRoomState)
)

func init() {
	implement(admin.GetPlayerState, (*Service).PlayerState)
	implement(admin.GetRoomState, (*Service).RoomState)
}

// PlayerState implements admin.GetPlayerState.
func (s *Service) PlayerState(ctx context.Context, q admin.PlayerStateQuery) (json.RawMessage, error) {
	parts, err := askOwnerOfPlayer(ctx, s, playerStateQuery, q.Player)
	switch {
	case errors.Is(err, admin.ErrNotFound) && !s.isUnknown(ctx, q.Player):
		return nil, admin.WithHint(err, "the player exists, but has no state yet")
	case err != nil:
		return nil, err
	case q.Topic == "":
		return json.Marshal(parts)
	case parts[q.Topic] == nil:
		err = fmt.Errorf("%w: the player has no state for %q", admin.ErrNotFound, q.Topic)
		return nil, admin.WithHint(err, "leave the topic out to see all")
	}
	return parts[q.Topic], nil
}

// RoomState implements admin.GetRoomState.
func (s *Service) RoomState(ctx context.Context, q admin.RoomStateQuery) (out admin.RoomState, err error) {
	request := roomStateRequest{Room: roomRequest{Topic: q.Topic}, RowKey: q.Key}
	if err := request.validate(); err != nil {
		return out, fmt.Errorf("%w: %w", admin.ErrInvalid, err)
	}
	return roomStateQuery.askOwner(ctx, s, request.Room.entityKey(), request)
}

// visitEntityOrReadState calls ifRunning on the worker of a running entity. If the entity is not running, it returns the stored state. It
// does not build the entity, because that would run its timers.
func (s *Service) visitEntityOrReadState(ctx context.Context, key string, ifRunning func(shard.Entity)) (state.Sections, error) {
	var sections state.Sections
	isInMemory := true
	err := s.withOwnedEntity(key, func(_ *shard.Worker, e shard.Entity) {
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
	return sections, wrapUnavailable(err)
}

func newNothingStoredError(key string) error {
	return fmt.Errorf("%w: no game has stored anything for %s", admin.ErrNotFound, key)
}

func (s *Service) handlePlayerState(ctx context.Context, r playerRequest) (map[string]json.RawMessage, error) {
	key := r.entityKey()
	sections, err := s.readPlayerSections(ctx, key)
	if err != nil {
		return nil, err
	}

	parts := archive.Readable(sections)
	for topic := range parts {
		stateType := s.stateTypeOf(topic, (*part.Game).PlayerCapabilities)
		parts[topic] = archive.Decode(codec.FormatTimes(stateType, sections[state.PlayerPartPrefix+topic]))
	}
	if timers := describeTimers(entity.StoredTimers(sections)); len(timers) > 0 {
		parts["timers"], _ = json.Marshal(timers) // a topic has a colon, so this key is free
	}
	if len(parts) > 0 {
		return parts, nil
	}
	return nil, newNothingStoredError(key)
}

func (s *Service) readPlayerSections(ctx context.Context, key string) (state.Sections, error) {
	var running state.Sections
	sections, err := s.visitEntityOrReadState(ctx, key, func(e shard.Entity) { running = committedSections(e) })
	if err == nil && sections == nil {
		return running, nil
	}
	return sections, err
}

func (s *Service) handleRoomState(ctx context.Context, r roomStateRequest) (admin.RoomState, error) {
	key := r.Room.entityKey()
	row := r.RowKey
	stateType := s.stateTypeOf(r.Room.Topic, (*part.Game).RoomCapabilities)
	var out *admin.RoomState
	sections, err := s.visitEntityOrReadState(ctx, key, func(e shard.Entity) {
		if h, ok := e.(*room.Entity); ok {
			snapshot, _ := h.Inspect("")
			out = buildRoomState(codec.FormatTimes(stateType, snapshot), h.Tables(), row)
			out.Timers = describeTimers(h.PendingTimers(time.Now()))
		}
	})
	if err != nil {
		return admin.RoomState{}, err
	}

	if out == nil {
		var tables keyed.Set
		tables.Load(sections)
		out = buildRoomState(codec.FormatTimes(stateType, sections[archive.RoomPart]), &tables, row)
		out.Timers = describeTimers(entity.StoredTimers(sections))
	}

	if out.State == nil && len(out.Tables)+len(out.Timers) == 0 {
		return admin.RoomState{}, newNothingStoredError(key)
	}
	return *out, nil
}

func (s *Service) stateTypeOf(topic string, capabilities func(g *part.Game, id string) *part.Capabilities) reflect.Type {
	name, id, _ := protocol.SplitTopic(topic)
	if g := s.core.Players.Games[name]; g != nil && g.TopicExists(id) {
		return capabilities(g, id).StateType
	}
	return nil
}

var runtimeTimerKinds = map[string]string{actor.Expiry: "ExpireAfter", actor.Tick: "SetTickInterval", actor.Closing: "Close"}

// describeTimers lists timers, the earliest first.
func describeTimers(timers *actor.Timers) (list []admin.Timer) {
	timers.Each(func(t actor.Timer) {
		shown := admin.Timer{Topic: t.Scope, Kind: "After", Name: t.Name, Due: t.At.UTC().Round(time.Millisecond)}
		switch {
		case t.Name == actor.NeedsOnClose:
			return
		case t.IsParked():
			shown.Kind = "AfterPlay"
		case runtimeTimerKinds[t.Name] != "":
			shown.Kind = runtimeTimerKinds[t.Name]
			shown.Name = ""
		}
		list = append(list, shown)
	})
	slices.SortStableFunc(list, func(a, b admin.Timer) int { return a.Due.Compare(b.Due) })
	return list
}

// The rows that are shown of a room must fit into one message between nodes.
const (
	maxShownRows  = 100     // for each table
	maxShownBytes = 1 << 18 // for all rows together
)

// buildRoomState shows the first rows of each table. If key is not "", it shows the rows with that key instead.
func buildRoomState(snapshot []byte, tables *keyed.Set, rowKey string) *admin.RoomState {
	out := &admin.RoomState{State: archive.Decode(snapshot), Tables: map[string]admin.StoredTable{}}
	bytes := 0
	for _, name := range slices.Sorted(tables.Names()) {
		table := admin.StoredTable{Len: tables.Len(name), Rows: []admin.Row{}}
		rank := 1
		n := maxShownRows
		if rowKey != "" {
			rank = tables.Rank(name, rowKey)
			n = 1
		}

		if rank > 0 && bytes < maxShownBytes {
			for i, e := range tables.Range(name, rank, n) {
				bytes += len(e.Key) + len(e.Value) + 32
				if bytes < maxShownBytes {
					value := archive.Decode(codec.FormatTimes(nil, e.Value))
					table.Rows = append(table.Rows, admin.Row{Rank: rank + i, Key: e.Key, Score: e.Score, Value: value})
				}
			}
		}
		out.Tables[name] = table
	}
	return out
}

func committedSections(e shard.Entity) state.Sections {
	var whole state.Change
	if !e.SnapshotCommitted(&whole) {
		return nil
	}
	return whole.Sections()
}
