package branch

import (
	"fmt"
	"reflect"

	"gamed/internal/codec"
	"gamed/internal/part"
	"gamed/protocol"
)

// A hub and its islands are upgraded one after the other. So readers skip the fields that they do not know, and no field may change.

// cue goes from the lead to all branches.
type cue struct {
	NoticeAt   int64  // the lead's time of its last notice, in Unix nanoseconds
	Members    int    // of the whole room
	State      []byte `msgpack:",omitempty"` // the game's; empty: as before
	Steps      []step `msgpack:",omitempty"`
	IsKeyframe bool   `msgpack:",omitempty"` // it has all that a follower needs after a gap. The others skip it
}

// step is one thing that the lead's handler asked for. One of its fields is set.
type step struct {
	Push     *push     `msgpack:",omitempty"`
	Notice   *push     `msgpack:",omitempty"`
	Share    []byte    `msgpack:",omitempty"`
	Count    *request  `msgpack:",omitempty"`
	Question *question `msgpack:",omitempty"`
}

// push is a push or a notice.
type push struct {
	Event   string
	Payload []byte
	Outside *audience `msgpack:",omitempty"` // nil: it is a push of the stream
}

// audience has the options of a push outside the stream.
type audience struct {
	Player, Group, Except string
	Class                 part.Class
	Key                   string
}

// request asks for the sum of a round.
type request struct {
	ID     int64
	Round  string
	IsPeek bool
	Except []string `msgpack:",omitempty"` // when it is repeated: the followers that have reported
}

// question asks a part on one island.
type question struct {
	ID      int64
	Island  string
	To      part.Address
	Event   string
	Payload []byte
}

// report goes from a follower to the room above it. At most one of its pointers is set.
type report struct {
	Members int     // of the follower
	Sum     *sum    `msgpack:",omitempty"`
	Answer  *answer `msgpack:",omitempty"`
	Letter  *letter `msgpack:",omitempty"`
}

// sum answers a request.
type sum struct {
	Request request
	Tally   part.Tally
	Missing part.Uncounted
}

// answer answers a question.
type answer struct {
	ID      int64
	Code    protocol.Code
	Payload []byte
}

// letter is a message of Deliver on its way to the lead.
type letter struct {
	From      part.Address
	Event     string
	Payload   []byte
	IsDurable bool
	Number    int64 `msgpack:",omitempty"` // the durable letters of a follower have rising numbers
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

// load reads an entry of one of the room's own tables.
func load[T any](c *part.Context, table, key string) (v T, ok bool) {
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

func store[T any](c *part.Context, table, key string, v T) {
	c.Entries.Put(table, part.Entry{Key: key, Value: encode(&v)})
}

// The tables. No game can have these names.
const (
	chunksTable   = ".chunks"   // of both feeds, by id
	partialsTable = ".partials" // by peer: the beginning of a message whose last chunk has not come
	countsTable   = ".counts"   // by round
	lastTable     = ".last"     // the last shared value, and the last sum of a closed round
)

// newID returns a number that is not 0, and that clients in any language can hold.
func newID(c *part.Context) int64 { return 1 + c.Rand.Int64N(1<<53-1) }
