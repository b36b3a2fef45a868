package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/admin"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

var deliverQuery = newQuery("deliver", (*Service).handleDeliver)

func init() {
	implement(admin.Deliver, (*Service).Deliver)
}

// The backend API lets a studio's backend send an exactly-once message, as a game does with Deliver. The API is a built-in game whose rooms
// send the messages, and the idempotency key selects the room. A request takes these steps:
//
//	any node    asks the room's owner, until the outcome is known or the time is over
//	the room    records the key, and sends the message in the same durable change. A key that it knows changes nothing
//	the room    records the outcome under the key, and replies once that is persisted
//
// If this version of the game would ignore fields of the payload, the room records and sends nothing. The backend is told to retry, and
// succeeds with the same idempotency key once a version runs that knows these fields.
//
// The idempotency keys are not stored with the receivers, because a receiver may be deleted, and would then execute a message again.

// BackendAPIGame is the built-in game behind the backend API. Clients and other games cannot call it.
// It also has the room RevocationsTopic.
var BackendAPIGame = part.Game{Name: part.BackendGame, Room: func(id string) part.RoomKind {
	if id == revocationsID {
		return revocationsKind
	}
	return backendKind
}}

var (
	backendKind     = part.NewKind(part.Capabilities{CheckOutcome: part.AllOutcomes}, func() part.Room { return &backendRoom{} })
	revocationsKind = part.NewKind(part.Capabilities{}, func() part.Room { return &revocationsRoom{} })
)

const (
	backendRoomCount = 256                 // it must never change, or a key would be looked for in another room
	keyRetention     = 14 * 24 * time.Hour // payment services retry a webhook for up to a week
	outcomeTimeout   = 5 * time.Second     // how long a request waits for an outcome
)

// The tables of a backendRoom. An entry's score is its negative time in microseconds, so the oldest comes first.
const (
	pendingKeysTable = "open" // the keys of messages without an outcome
	doneKeysTable    = "done"
)

// gameMessage is an admin.Message whose payload is msgpack.
type gameMessage struct {
	To      part.Address
	Event   string
	Payload []byte
}

func newGameMessage(in admin.Message) (m gameMessage, err error) {
	m = gameMessage{To: part.Address{Player: in.Player, Topic: in.Topic}, Event: in.Event, Payload: part.EmptyMap}
	if len(in.Payload) > 0 {
		if m.Payload, err = wire.AppendFromJSON(nil, in.Payload); err != nil {
			return m, fmt.Errorf("%w: payload: %w", admin.ErrInvalid, err)
		}
	}
	return m, nil
}

func (m gameMessage) validate() error {
	switch {
	case m.Event == "":
		return errors.New("a message needs an Event")
	case m.To.Player != "" && !protocol.ValidPlayer(m.To.Player):
		return fmt.Errorf("player %.80q is not a player's name", m.To.Player)
	case m.To.Topic == "" || !protocol.ValidTopic(m.To.Topic) || strings.HasPrefix(m.To.Topic, part.BackendGame+":"):
		return fmt.Errorf("topic %.80q: want GAME:ID", m.To.Topic)
	case len(m.Payload) > part.MaxDelivery:
		return fmt.Errorf("the payload has %d bytes, the limit is %d", len(m.Payload), part.MaxDelivery)
	}
	return nil
}

// backendRequest is a request on its way to its room.
type backendRequest struct {
	Key     string
	To      part.Address
	Event   string
	Payload []byte

	IsLookup bool `json:",omitempty"` // only look the key up, and send no message
}

// idempotencyEntry is a room's record of an idempotency key.
type idempotencyEntry struct {
	Digest uint64        `msgpack:"digest"` // the digest of the message
	Status protocol.Code `msgpack:"status"` // "": there is no outcome yet
	Reason string        `msgpack:"reason"`
}

func messageDigest(to part.Address, event string, payload []byte) uint64 {
	return xxhash.Sum64(fmt.Appendf(nil, "%s %s %q %s", to.Player, to.Topic, event, payload))
}

func (r backendRequest) validate() error {
	if r.Key == "" {
		return errors.New("a message needs a Key")
	}
	return gameMessage{To: r.To, Event: r.Event, Payload: r.Payload}.validate()
}

func (r backendRequest) idempotencyRoomTopic() string {
	return fmt.Sprint(BackendAPIGame.Name, ":", xxhash.Sum64String(r.Key)%backendRoomCount)
}

func findIdempotencyEntry(tables part.Entries, key string) (entry idempotencyEntry, isKnown bool) {
	for _, table := range [...]string{doneKeysTable, pendingKeysTable} {
		if e, ok := tables.Get(table, key); ok {
			_ = envelope.Unmarshal(e.Value, &entry) // a corrupt entry matches no message, so its key is rejected
			return entry, true
		}
	}
	return entry, false
}

// backendRoom replies to each call with the idempotencyEntry of its key.
type backendRoom struct {
	part.Stateless
	waiting []waitingCall // not part of the state, because callers retry
}

// waitingCall is a call whose key has no outcome yet.
type waitingCall struct {
	key    string
	caller part.Caller
	since  time.Time
}

// OnCall implements part.Room.
func (b *backendRoom) OnCall(c *part.Context, m *part.Message) {
	var r backendRequest
	if m.Client || m.From != (part.Address{}) || json.Unmarshal(m.Payload, &r) != nil {
		c.Fail(protocol.CodeNotFound, "no such topic")
		return
	}

	digest := messageDigest(r.To, r.Event, r.Payload)
	known, isKnown := findIdempotencyEntry(c.Entries, r.Key)
	switch {
	case !isKnown && r.IsLookup:
		c.Fail(protocol.CodeNotFound, "the key is unused")
		return
	case !isKnown:
		r.recordAndSend(c)
	case known.Status != "" || known.Digest != digest:
		c.Reply(part.Payload(envelope.Marshal(&known)))
		return
	}

	b.waiting = slices.DeleteFunc(b.waiting, func(w waitingCall) bool { return c.Now().Sub(w.since) > callTimeout })
	b.waiting = append(b.waiting, waitingCall{key: r.Key, caller: c.Defer(), since: c.Now()})
}

func (r backendRequest) recordAndSend(c *part.Context) {
	now := c.Now().UnixMicro()
	for _, old := range c.Entries.Range(doneKeysTable, 1, 16) {
		if now+old.Score > keyRetention.Microseconds() {
			c.Entries.Delete(doneKeysTable, old.Key)
		}
	}

	newest := int64(math.MinInt64)
	for _, last := range c.Entries.Range(pendingKeysTable, max(c.Entries.Len(pendingKeysTable), 1), 1) {
		newest = -last.Score
	}

	entry := idempotencyEntry{Digest: messageDigest(r.To, r.Event, r.Payload)}
	c.Entries.Put(pendingKeysTable, part.Entry{Key: r.Key, Score: -max(now, newest+1), Value: envelope.Marshal(&entry)})
	c.Deliver(r.To, r.Event, part.Payload(r.Payload))
	c.Durable()
}

// OnDelivered implements part.Room. Several idempotency keys may be pending for identical messages. Their outcomes arrive in order, so this
// outcome belongs to the oldest of these keys.
func (b *backendRoom) OnDelivered(c *part.Context, d *part.Delivery) {
	done := idempotencyEntry{Digest: messageDigest(d.To, d.Event, d.Payload), Status: d.Code, Reason: d.Text}
	c.Entries.Each(pendingKeysTable, func(e part.Entry) bool {
		if open, _ := findIdempotencyEntry(c.Entries, e.Key); open.Digest != done.Digest {
			return true
		}
		c.Entries.Delete(pendingKeysTable, e.Key)
		c.Entries.Put(doneKeysTable, part.Entry{Key: e.Key, Score: -c.Now().UnixMicro(), Value: envelope.Marshal(&done)})
		c.Durable()
		b.waiting = slices.DeleteFunc(b.waiting, func(w waitingCall) bool {
			if w.key == e.Key {
				c.ReplyTo(w.caller, part.Payload(envelope.Marshal(&done)))
			}
			return w.key == e.Key
		})
		return false
	})
}

// Deliver implements admin.Deliver.
func (s *Service) Deliver(ctx context.Context, r admin.DeliverRequest) (admin.Outcome, error) {
	out, err := s.deliverOnce(ctx, r.Key, r.Body)
	switch {
	case errors.Is(err, admin.ErrConflict):
		err = admin.WithHint(err, "use a unique key for each message, and name one player")
	case errors.Is(err, admin.ErrUnavailable):
		err = admin.WithHint(err, "retry the same request with the same key, on any node")
	}
	return out, err
}

func (s *Service) deliverOnce(ctx context.Context, key string, m admin.Message) (out admin.Outcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, outcomeTimeout)
	defer cancel()

	message, err := newGameMessage(m)
	if err == nil && m.Player != "" {
		message.To.Player, err = s.resolveLogin(ctx, m.Player)
	}
	if err != nil {
		return out, err
	}

	r := backendRequest{Key: key, To: message.To, Event: message.Event, Payload: message.Payload}
	return deliverQuery.askOwner(ctx, s, envelope.RoomKey(r.idempotencyRoomTopic()), r)
}

// handleDeliver calls the room for a request's idempotency key.
func (s *Service) handleDeliver(ctx context.Context, r backendRequest) (out admin.Outcome, err error) {
	ignored := s.core.Players.CountIgnoredKeys(r.To, r.Event, r.Payload)
	r.IsLookup = ignored > 0
	request, _ := json.Marshal(&r) // it has only strings and bytes
	reply, err := s.callEntity(ctx, envelope.NewNodeCall(part.Address{Topic: r.idempotencyRoomTopic()}, "", request))
	if r.IsLookup && reply.Code == protocol.CodeNotFound {
		return out, fmt.Errorf("%w: this version of the game does not know %d of the payload's keys, and would lose them: "+
			"send the request again when a version runs that knows them, or leave them out", admin.ErrUnavailable, ignored)
	}
	if err := requireOK(reply, err); err != nil {
		return out, err
	}

	var entry idempotencyEntry
	if envelope.Unmarshal(reply.Payload, &entry) != nil || entry.Digest != messageDigest(r.To, r.Event, r.Payload) {
		return out, fmt.Errorf("%w: this Idempotency-Key was used for another message", admin.ErrConflict)
	}
	return admin.Outcome{Status: string(entry.Status), Reason: entry.Reason}, nil
}
