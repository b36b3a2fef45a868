package branch

import (
	"fmt"
	"reflect"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/protocol"
)

// The clusters that share a room are upgraded one after the other. So readers skip the fields that they do not know, and no key may change.
// A key is its field's name in snake case, unless a tag gives it. In keys and events "cue" means a log entry, and "keyframe" a snapshot.

// logEntry carries the effects of one handler from the lead to all branches.
type logEntry struct {
	StandingAt int64  `msgpack:"notice_at"` // when the lead last published a crowd.Standing, on its clock, in Unix nanoseconds
	Members    int    // total across all branches
	State      []byte `msgpack:",omitempty"` // the game's state; empty if unchanged
	Steps      []step `msgpack:",omitempty"`
	IsSnapshot bool   `msgpack:"is_keyframe,omitempty"` // has all that a follower needs after a gap in the log; others skip it
	IsLast     bool   `msgpack:",omitempty"`            // the lead has closed

	LeadRounds *openRounds `msgpack:",omitempty"` // nil if the lead runs gamed 0.2
	// ClockOffset is the island's clock minus the hub's, plus the transit time of the last batch. A head sets it for its branches.
	ClockOffset time.Duration `msgpack:",omitempty"`
}

// step is one effect of a handler that ran in the lead. One of its fields is set.
type step struct {
	Push       *push        `msgpack:",omitempty"`
	IsStanding bool         `msgpack:",omitempty"` // each branch computes and publishes its own crowd.Standing
	Share      []byte       `msgpack:",omitempty"` // the value of crowd.Mirror
	Count      *sumRequest  `msgpack:",omitempty"`
	Call       *islandCall  `msgpack:"question,omitempty"`
	Shorten    *roundLength `msgpack:",omitempty"`
	StandingV1 *push        `msgpack:"notice,omitempty"` // only a lead on gamed 0.1 sends it

	IsQuiet bool `msgpack:",omitempty"` // qualifies IsStanding, see part.Context.PublishStanding
}

// push is a push to members.
type push struct {
	Event   string
	Payload []byte
	Options *pushOptions `msgpack:"outside,omitempty"` // nil: the push is part of the room's ordered stream
	Class   part.Class   `msgpack:",omitempty"`        // applies only to a push in that stream
}

// pushOptions has the receivers and delivery options of a push that is not part of the room's ordered stream.
type pushOptions struct {
	Player, Group, Except string
	Class                 part.Class
	Key                   string
}

// sumRequest asks for the sum of a round.
type sumRequest struct {
	ID      int64
	Round   string
	IsPeek  bool
	OpenFor time.Duration `msgpack:",omitempty"` // play time, which each branch counts on its own clock
	Except  []string      `msgpack:",omitempty"` // in a retry: the followers that have already reported their sums

	Kind  part.TallyKind `msgpack:",omitempty"` // 0 if gamed 0.2 has written the request
	Query *part.Query    `msgpack:",omitempty"`
}

// roundLength has the arguments of part.Context.ShortenRound.
type roundLength struct {
	Round   string
	OpenFor time.Duration
}

// islandCall is a call from the lead to a player or room part on an island.
type islandCall struct {
	ID      int64
	Island  string
	To      part.Address
	Event   string
	Payload []byte
}

// report goes from a follower to its parent. At most one of its pointers is set.
type report struct {
	Members   int               // the follower's member count
	IsStopped bool              `msgpack:",omitempty"` // its play clock is stopped
	Returning int               `msgpack:",omitempty"` // the disconnected members for whom the play clock waits
	GivenUp   int               `msgpack:"players_given_up,omitempty"`
	Sum       *roundSum         `msgpack:",omitempty"`
	Answer    *islandReply      `msgpack:",omitempty"`
	Message   *forwardedMessage `msgpack:"letter,omitempty"`
}

// roundSum is the reply to a sumRequest.
type roundSum struct {
	Request sumRequest
	Tally   part.Tally
	Missing part.Uncounted
}

// islandReply is the reply to an islandCall.
type islandReply struct {
	ID      int64
	Code    protocol.Code
	Payload []byte
}

// forwardedMessage is a Deliver message on its way to the lead.
type forwardedMessage struct {
	From      part.Address
	Event     string
	Payload   []byte
	IsDurable bool
	Number    int64 `msgpack:",omitempty"` // sequence number of a follower's durable message, for deduplication
}

func codecOf[T any]() *codec.Codec {
	c, err := codec.For(reflect.TypeFor[T](), codec.Own)
	if err != nil {
		panic(err) // never: the tests use all types
	}
	return c
}

func encode[T any](v *T) part.Payload { return codec.Append(codecOf[T](), nil, v) }

func decode[T any](b []byte) (v T, err error) {
	codec.Init(codecOf[T](), &v)
	_, err = codec.Read(codecOf[T](), b, &v, codec.Unchecked)
	return v, err
}

// loadFromTable reads an entry of one of the room's own tables.
func loadFromTable[T any](c *part.Context, table, key string) (v T, ok bool) {
	e, ok := c.Entries.Get(table, key)
	if !ok {
		return v, false
	}
	v, err := decode[T](e.Value)
	if err != nil {
		panic(part.Unreadable(fmt.Sprintf("table %s, key %q: %v", table, key, err)))
	}
	return v, true
}

func saveToTable[T any](c *part.Context, table, key string, v T) {
	c.Entries.Put(table, part.Entry{Key: key, Value: encode(&v)})
}

// The names of the key-value tables that this package keeps in a room. No table of a game can have these names.
const (
	chunksTable      = ".chunks"   // the chunks of both logs, by id
	partialsTable    = ".partials" // by peer: the beginning of a message whose last chunk has not come
	pendingSumsTable = ".counts"   // by round
	lastTable        = ".last"     // the last mirrored value, and the last sum of a closed round
)

// newID returns a number that is not 0, and that clients in any language can hold.
func newID(c *part.Context) int64 { return 1 + c.Rand.Int64N(1<<53-1) }
