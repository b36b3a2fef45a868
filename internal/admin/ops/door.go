package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/admin"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/protocol"
)

// The door lets a studio's backend send a message of Deliver. It is a game whose rooms are the senders, and the idempotency key chooses
// the room. A request takes these steps:
//
//	any node    asks the room's owner, until the outcome is known or the time is over
//	the room    notes the key, and sends the message in the same durable change. A key that it knows changes nothing
//	the room    notes the outcome under the key
//	its owner   answers with what the room has noted, when the store has that
//
// The keys are not with the receivers, because a receiver may be deleted, and would then execute a message again.

// Door is the game of the door. Clients and other games cannot call it.
var Door = part.Game{Name: "gamed-door", Room: func(string) part.Room { return doorRoom{} }}

const (
	doorRooms = 256                 // it must never change, or a key would be looked for in another room
	keysFor   = 14 * 24 * time.Hour // payment services repeat a webhook for up to a week
	doorWait  = 5 * time.Second     // for an outcome
)

// The tables of a room of the door. An entry's score is its negative time in microseconds, so the oldest comes first.
const (
	openKeys = "open" // of messages without an outcome
	doneKeys = "done"
)

// doorRequest is a request on its way to its room.
type doorRequest struct {
	Key     string
	To      part.Address
	Event   string
	Payload []byte
}

// doorEntry is what a room knows of a key.
type doorEntry struct {
	Digest uint64        `msgpack:"digest"` // of the message
	Status protocol.Code `msgpack:"status"` // "": there is no outcome yet
	Reason string        `msgpack:"reason"`
}

func digest(to part.Address, event string, payload []byte) uint64 {
	return xxhash.Sum64(fmt.Appendf(nil, "%s %s %q %s", to.Player, to.Topic, event, payload))
}

func (r *doorRequest) topic() string {
	return fmt.Sprint(Door.Name, ":", xxhash.Sum64String(r.Key)%doorRooms)
}

func findKey(tables part.Entries, key string) (entry doorEntry, isKnown bool) {
	for _, table := range [...]string{doneKeys, openKeys} {
		if e, ok := tables.Get(table, key); ok {
			_ = envelope.Unmarshal(e.Value, &entry) // a damaged entry matches no message, so its key is refused
			return entry, true
		}
	}
	return entry, false
}

type doorRoom struct{ part.Stateless }

// Call implements part.Room.
func (doorRoom) Call(c *part.Context, m *part.Message) {
	var r doorRequest
	if m.Client || m.From != (part.Address{}) || json.Unmarshal(m.Payload, &r) != nil {
		c.Fail(protocol.CodeNotFound, "no such topic")
		return
	}
	if _, isKnown := findKey(c.Entries, r.Key); isKnown {
		return
	}

	now := c.Now().UnixMicro()
	for _, old := range c.Entries.Range(doneKeys, 1, 16) {
		if now+old.Score > keysFor.Microseconds() {
			c.Entries.Delete(doneKeys, old.Key)
		}
	}

	newest := int64(math.MinInt64)
	for _, last := range c.Entries.Range(openKeys, max(c.Entries.Len(openKeys), 1), 1) {
		newest = -last.Score
	}

	entry := doorEntry{Digest: digest(r.To, r.Event, r.Payload)}
	c.Entries.Put(openKeys, part.Entry{Key: r.Key, Score: -max(now, newest+1), Value: envelope.Marshal(&entry)})
	c.Deliver(r.To, r.Event, part.Payload(r.Payload))
	c.Durable()
}

// Delivered implements part.Deliverer. Equal messages get their outcomes in order, so this one belongs to the oldest of their keys.
func (doorRoom) Delivered(c *part.Context, d *part.Delivery) {
	done := doorEntry{Digest: digest(d.To, d.Event, d.Payload), Status: d.Code, Reason: d.Text}
	c.Entries.Each(openKeys, func(e part.Entry) bool {
		if open, _ := findKey(c.Entries, e.Key); open.Digest != done.Digest {
			return true
		}
		c.Entries.Delete(openKeys, e.Key)
		c.Entries.Put(doneKeys, part.Entry{Key: e.Key, Score: -c.Now().UnixMicro(), Value: envelope.Marshal(&done)})
		c.Durable()
		return false
	})
}

// Deliver implements admin.Source.
func (s *Service) Deliver(ctx context.Context, key string, m admin.Message) (out admin.Outcome, err error) {
	r := doorRequest{Key: key, To: part.Address{Player: m.Player, Topic: m.Topic}, Event: m.Event, Payload: part.EmptyMap}
	if len(m.Payload) > 0 {
		r.Payload, err = protocol.AppendFromJSON(nil, m.Payload)
	}
	if err == nil && len(r.Payload) > part.MaxDelivery {
		err = fmt.Errorf("it has %d bytes, the limit is %d", len(r.Payload), part.MaxDelivery)
	}
	if err != nil {
		return out, fmt.Errorf("%w: payload: %w", admin.ErrInvalid, err)
	}

	request, _ := json.Marshal(&r) // it has only strings and bytes
	ctx, cancel := context.WithTimeout(ctx, doorWait)
	defer cancel()

	err = s.onOwner(ctx, envelope.RoomKey(r.topic()), "deliver", string(request), &out)
	return out, err
}

// deliver answers the query "deliver". The room does not reply, because replies go to entities. So deliver looks at its tables.
func (s *Service) deliver(ctx context.Context, request string) (out admin.Outcome, err error) {
	var r doorRequest
	if err := json.Unmarshal([]byte(request), &r); err != nil {
		return out, fmt.Errorf("%w: %w", admin.ErrInvalid, err)
	}

	key := envelope.RoomKey(r.topic())
	ctx, cancel := context.WithTimeout(ctx, queryTimeout/2)
	defer cancel()

	err = s.router.Route(new(envelope.NewCall(envelope.Cast, "", "", part.Address{Topic: r.topic()}, "", []byte(request))))
	for pause := time.Millisecond; err == nil && ctx.Err() == nil; pause = min(2*pause, 20*time.Millisecond) {
		time.Sleep(pause)
		entry, isKnown, lookErr := s.storedKey(key, r.Key)
		err = lookErr
		switch {
		case !isKnown:
		case entry.Digest != digest(r.To, r.Event, r.Payload):
			return out, fmt.Errorf("%w: this Idempotency-Key was used for another message", admin.ErrConflict)
		case entry.Status != "":
			return admin.Outcome{Status: string(entry.Status), Reason: entry.Reason}, nil
		}
	}

	unknown := errors.New("the outcome is not known yet")
	return out, fmt.Errorf("%w: %w", admin.ErrUnavailable, errors.Join(unknown, err, s.core.Partitions.StoreFailure()))
}

// storedKey returns what a room of the door knows of a key. It knows nothing while the store lacks one of its changes.
func (s *Service) storedKey(roomKey, key string) (doorEntry, bool, error) {
	var entry doorEntry
	var isKnown bool
	err := s.workers.WithEntitySync(roomKey, queryTimeout/2, func(_ *shard.Worker, e shard.Entity) {
		if h, ok := e.(*room.Entity); ok && !h.Outbox.MustHold() {
			entry, isKnown = findKey(h.Tables(), key)
		}
	})
	if err != nil { // the worker may still write both
		return doorEntry{}, false, err
	}
	return entry, isKnown, nil
}
