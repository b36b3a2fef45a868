package replica

import (
	"sync"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/store"
	"gamed/protocol"
)

// This file has the messages between an owner and its followers. Each is the payload of an envelope that names the partition. Updates and
// confirmations are on the path of every command, so they are encoded by hand. A later version may add fields at their ends.

// roundID identifies a round.
type roundID struct {
	OwnerTerm uint64 `msgpack:"term"`
	Number    uint64 `msgpack:"number"`
}

// action says what an update does.
type action uint8

const (
	edit  action = iota // body is a change of the entity
	whole               // body is its whole state, or the first piece of it
	piece               // body is the next piece
	evict               // the entity has left the owner's memory
	mark                // nothing happens to an entity; only the news about the partition count
	actions
)

// update is a message of kind Replicate. Its envelope has the key.
type update struct {
	round  roundID
	number uint64 // counts the updates of the round from 1
	action action

	key       string
	version   store.Version
	isDurable bool          // nothing may leave the entity before the store has this version
	hasMore   bool          // further pieces follow
	idle      time.Duration // since the entity's last change
	body      []byte

	position   uint64        // with this update the follower has everything up to here; 0: it lacks something, and the next two say nothing
	stored     store.Version // the store has every change up to this one
	isRestored bool          // see partition.isRestored
}

func (u *update) append(b []byte) []byte {
	for _, n := range [...]uint64{u.round.OwnerTerm, u.round.Number, u.number, uint64(u.action), u.version.Term, u.version.Count,
		uint64(max(u.idle.Milliseconds(), 0)), u.position, u.stored.Term, u.stored.Count} {
		b = protocol.AppendUint(b, n)
	}
	b = protocol.AppendBool(protocol.AppendBool(protocol.AppendBool(b, u.isDurable), u.hasMore), u.isRestored)
	return protocol.AppendBin(b, u.body)
}

// parseUpdate decodes an update, whose key and body alias e.
func parseUpdate(e *envelope.Envelope) (u update, ok bool) {
	r := reader{Cursor: protocol.NewCursor(e.Payload)}
	u.key = e.Key
	u.round = roundID{r.uint(), r.uint()}
	u.number = r.uint()
	u.action = action(min(r.uint(), uint64(actions)))
	u.version, u.idle = r.version(), time.Duration(min(r.uint(), uint64(maxIdle.Milliseconds())))*time.Millisecond
	u.position, u.stored = r.uint(), r.version()
	u.isDurable = r.bool()
	u.hasMore = r.bool()
	u.isRestored = r.bool()
	u.body = r.bytes()
	return u, !r.isBad
}

const maxIdle = 24 * time.Hour

// confirmation is a message of kind Confirm.
type confirmation struct {
	round         roundID
	number        uint64 // of the last update that was applied
	memory, disk  uint64 // positions
	term          uint64 // of the partition's line in the follower's table
	isDiskFailing bool
}

func (c *confirmation) append(b []byte) []byte {
	for _, n := range [...]uint64{c.round.OwnerTerm, c.round.Number, c.number, c.memory, c.disk, c.term} {
		b = protocol.AppendUint(b, n)
	}
	return protocol.AppendBool(b, c.isDiskFailing)
}

func parseConfirmation(b []byte) (c confirmation, ok bool) {
	r := reader{Cursor: protocol.NewCursor(b)}
	c = confirmation{
		round:         roundID{r.uint(), r.uint()},
		number:        r.uint(),
		memory:        r.uint(),
		disk:          r.uint(),
		term:          r.uint(),
		isDiskFailing: r.bool(),
	}
	return c, !r.isBad
}

// syncMessage is a message of kind Sync. One of its pointers is set.
type syncMessage struct {
	Round   roundID  `msgpack:"round"`
	Check   *check   `msgpack:"check"`
	Listing *listing `msgpack:"listing"`
	Wants   *wants   `msgpack:"wants"`
	Restart *restart `msgpack:"restart"`
}

// check begins a round.
type check struct {
	Term    uint64 `msgpack:"term"`    // of the partition's line. The follower waits until it has that table
	Entries []byte `msgpack:"entries"` // the entities in the owner's memory, see appendEntry
}

// listing names the entities in the owner's files whose keys are in a range.
type listing struct {
	After   string `msgpack:"after"`
	Until   string `msgpack:"until"` // the last key of the range; lastKey: it is the last range
	Entries []byte `msgpack:"entries"`
}

// lastKey sorts after all keys.
const lastKey = "\x7f"

// wants answers a check or a listing.
type wants struct {
	Keys  []byte `msgpack:"keys"`  // msgpack strings, one after the other
	Until string `msgpack:"until"` // for a listing: the last key that was compared
}

// restart asks for a new round.
type restart struct {
	IsReady bool `msgpack:"ready"` // a check came too early, and can be answered now. Otherwise an update is missing
}

func appendEntry(b []byte, key string, v store.Version) []byte {
	return protocol.AppendUint(protocol.AppendUint(protocol.AppendStr(b, key), v.Term), v.Count)
}

func parseEntries(b []byte) (entries map[string]store.Version, ok bool) {
	entries = make(map[string]store.Version, len(b)/32)
	r := reader{Cursor: protocol.NewCursor(b)}
	for len(r.Rest()) > 0 && !r.isBad {
		key := string(r.bytes())
		entries[key] = r.version()
	}
	return entries, !r.isBad
}

// reader is a Cursor that remembers whether anything was malformed.
type reader struct {
	protocol.Cursor
	isBad bool
}

func (r *reader) uint() uint64 {
	n, ok := r.Uint()
	r.isBad = r.isBad || !ok
	return n
}

func (r *reader) bool() bool {
	on, ok := r.Bool()
	r.isBad = r.isBad || !ok
	return on
}

func (r *reader) bytes() []byte {
	b, ok := r.Text()
	r.isBad = r.isBad || !ok
	return b
}

func (r *reader) version() store.Version { return store.Version{Term: r.uint(), Count: r.uint()} }

// sendSync sends a message of kind Sync. If it is lost, the owner starts another round after a while.
func (p *partition) sendSync(to envelope.NodeID, m *syncMessage) error {
	return p.all.opt.Send(to, &envelope.Envelope{Kind: envelope.Sync, Partition: p.number, Payload: envelope.Marshal(m)})
}

// outgoing has the envelopes of updates and confirmations, with the memory for their payloads.
var outgoing = sync.Pool{New: func() any { return new(envelope.Envelope) }}

// sendOutgoing sends an envelope of outgoing, and gives it back.
func (p *partition) sendOutgoing(to envelope.NodeID, e *envelope.Envelope) error {
	defer outgoing.Put(e)
	e.Partition = p.number
	err := p.all.opt.Send(to, e)
	e.Key = ""
	e.Payload = e.Payload[:0]
	return err
}
