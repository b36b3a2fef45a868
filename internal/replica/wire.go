package replica

import (
	"sync"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/store"
	"gamed/internal/wire"
)

// This file defines the messages between an owner and its followers. Each is the payload of an envelope that names the partition. Updates
// and confirmations are on the path of every command, so they are encoded by hand. A later version may add fields at their ends.

// streamID identifies a replication stream: the numbered updates that a partition's owner sends to one other replica.
type streamID struct {
	OwnerTerm uint64 `msgpack:"term"`
	Number    uint64 `msgpack:"number"`
}

// action says what an update does.
type action uint8

const (
	edit         action = iota // body is a change of the entity
	whole                      // body is its whole state, or the first piece of it
	piece                      // body is the next piece
	evict                      // the owner has evicted the entity
	progressOnly               // nothing happens to an entity; only position, stored and isRestored count
	setAlarms                  // body has keys with their alarms, see alarmSet.encode
	actions
)

// update is a message of kind Replicate. Its envelope has the key.
type update struct {
	stream streamID
	number uint64 // counts the updates of the stream from 1
	action action

	key       string
	version   store.Version
	isDurable bool          // the entity may send nothing until this version is persisted
	hasMore   bool          // further pieces follow
	idle      time.Duration // since the entity's last change
	body      []byte

	position   uint64        // the follower now has all changes up to here; 0: it is catching up, so ignore the next two fields
	stored     store.Version // every change up to this one is persisted
	isRestored bool          // all entities with unfinished work are in memory, or have an alarm

	// storedBatch is the term and the serial of a batch of the database. If the database has that batch, it has everything up to stored.
	// It is zero with files, and from 0.5.0.
	storedBatch store.Version
}

func (u *update) appendEncoded(b []byte) []byte {
	for _, n := range [...]uint64{u.stream.OwnerTerm, u.stream.Number, u.number, uint64(u.action), u.version.Term, u.version.Count,
		uint64(max(u.idle.Milliseconds(), 0)), u.position, u.stored.Term, u.stored.Count} {
		b = wire.AppendUint(b, n)
	}
	b = wire.AppendBool(wire.AppendBool(wire.AppendBool(b, u.isDurable), u.hasMore), u.isRestored)
	b = wire.AppendBin(b, u.body)
	if u.storedBatch.IsZero() {
		return b
	}
	return wire.AppendUint(wire.AppendUint(b, u.storedBatch.Term), u.storedBatch.Count)
}

// parseUpdate decodes an update, whose key and body alias e.
func parseUpdate(e *envelope.Envelope) (u update, ok bool) {
	r := wireReader{Cursor: wire.NewCursor(e.Payload)}
	u.key = e.Key
	u.stream = streamID{r.readUint(), r.readUint()}
	u.number = r.readUint()
	u.action = action(min(r.readUint(), uint64(actions)))
	u.version = r.readVersion()
	u.idle = time.Duration(min(r.readUint(), uint64(maxIdle.Milliseconds()))) * time.Millisecond
	u.position = r.readUint()
	u.stored = r.readVersion()
	u.isDurable = r.readBool()
	u.hasMore = r.readBool()
	u.isRestored = r.readBool()
	u.body = r.readBytes()
	if len(r.Rest()) > 0 {
		u.storedBatch = r.readVersion()
	}
	return u, !r.isBad
}

const maxIdle = 24 * time.Hour

// confirmation is a message of kind Confirm.
type confirmation struct {
	stream        streamID
	number        uint64 // sequence number of the last applied update
	memory, disk  uint64 // the applied and the persisted position
	term          uint64 // of the partition's assignment in the follower's table
	isDiskFailing bool
}

func (c *confirmation) appendEncoded(b []byte) []byte {
	for _, n := range [...]uint64{c.stream.OwnerTerm, c.stream.Number, c.number, c.memory, c.disk, c.term} {
		b = wire.AppendUint(b, n)
	}
	return wire.AppendBool(b, c.isDiskFailing)
}

func parseConfirmation(b []byte) (c confirmation, ok bool) {
	r := wireReader{Cursor: wire.NewCursor(b)}
	c = confirmation{
		stream:        streamID{r.readUint(), r.readUint()},
		number:        r.readUint(),
		memory:        r.readUint(),
		disk:          r.readUint(),
		term:          r.readUint(),
		isDiskFailing: r.readBool(),
	}
	return c, !r.isBad
}

// syncMessage is a message of kind Sync. One of its pointers is set.
type syncMessage struct {
	Round   streamID         `msgpack:"round"`
	Check   *versionCheck    `msgpack:"check"`
	Listing *keyListing      `msgpack:"listing"`
	Wants   *snapshotRequest `msgpack:"wants"`
	Restart *restartRequest  `msgpack:"restart"`

	// Query and Answer do not belong to a replication stream. With them, Round.Number identifies the query.
	Query  *fileQuery  `msgpack:"query"`
	Answer *fileAnswer `msgpack:"answer"`
}

// fileQuery asks another replica for data from its on-disk store: a piece of one entity's state, or a page of the list of entities.
type fileQuery struct {
	Key    string `msgpack:"key"`    // of an entity; "": a page of the listing
	Offset int    `msgpack:"offset"` // in the entity's encoded state
	After  string `msgpack:"after"`  // the key before the page
}

// fileAnswer is the reply to a fileQuery.
type fileAnswer struct {
	IsReady      bool `msgpack:"ready"`      // false: the node does not have the term yet, or cannot read now. Nothing else is set then
	IsIncomplete bool `msgpack:"incomplete"` // the files have lost data that they cannot identify

	Entries []byte `msgpack:"entries"` // each entity's key and version, and whether it is deleted or damaged
	Until   string `msgpack:"until"`   // the last key of the listed range; lastKey: it is the last range

	IsDamaged bool   `msgpack:"damaged"`
	Term      uint64 `msgpack:"term"` // these two are the entity's version
	Count     uint64 `msgpack:"count"`
	Size      int    `msgpack:"size"` // of the whole encoded state; 0: the files know nothing of the entity
	Piece     []byte `msgpack:"piece"`
}

// versionCheck begins a replication stream: the owner lists the versions of its entities, and the other replica compares them with its own.
type versionCheck struct {
	Term    uint64 `msgpack:"term"`    // of the partition's assignment. The follower waits until it has that table
	Entries []byte `msgpack:"entries"` // the entities in the owner's memory, see appendEntry
	// Renewed lists the entities to which the owner has given a new version without changing their state, with their previous versions. See
	// renewVersion.
	Renewed []byte `msgpack:"renewed"`
	Alarms  uint64 `msgpack:"alarms"` // a digest of the alarms, so that equal sets need no transfer
}

// keyListing names the entities in the owner's files whose keys are in a range.
type keyListing struct {
	After   string `msgpack:"after"`
	Until   string `msgpack:"until"` // the last key of the range; lastKey: it is the last range
	Entries []byte `msgpack:"entries"`
	Digest  uint64 `msgpack:"digest"` // if not 0, it replaces the entries. After a restart, most ranges do not differ
}

// lastKey sorts after all keys.
const lastKey = "\x7f"

// snapshotRequest is a replica's reply to a versionCheck or a keyListing. It asks the owner for the whole state of the entities that
// differ.
type snapshotRequest struct {
	Keys         []byte `msgpack:"keys"`          // msgpack strings, one after the other
	Until        string `msgpack:"until"`         // for a listing: the last key that was compared
	NeedsEntries bool   `msgpack:"needs_entries"` // for a listing: its digest differs, so nothing was compared
	NeedsAlarms  bool   `msgpack:"needs_alarms"`  // for a check: the digest of the alarms differs
}

// restartRequest asks a partition's owner to begin a new replication stream.
type restartRequest struct {
	IsReady bool `msgpack:"ready"` // a check came too early, and can be handled now. Otherwise an update is missing
}

func appendEntry(b []byte, key string, v store.Version) []byte {
	return wire.AppendUint(wire.AppendUint(wire.AppendStr(b, key), v.Term), v.Count)
}

func parseEntries(b []byte) (entries map[string]store.Version, ok bool) {
	entries = make(map[string]store.Version, len(b)/32)
	r := wireReader{Cursor: wire.NewCursor(b)}
	for len(r.Rest()) > 0 && !r.isBad {
		key := string(r.readBytes())
		entries[key] = r.readVersion()
	}
	return entries, !r.isBad
}

func appendFileEntry(b []byte, e store.Entry) []byte {
	return wire.AppendBool(wire.AppendBool(appendEntry(b, e.Key, e.Version), e.IsDeleted), e.IsDamaged)
}

func parseFileEntries(b []byte) (entries []store.Entry, ok bool) {
	r := wireReader{Cursor: wire.NewCursor(b)}
	for len(r.Rest()) > 0 && !r.isBad {
		e := store.Entry{Key: string(r.readBytes()), Version: r.readVersion(), IsDeleted: r.readBool(), IsDamaged: r.readBool()}
		entries = append(entries, e)
	}
	return entries, !r.isBad
}

// wireReader is a Cursor that remembers whether anything was malformed.
type wireReader struct {
	wire.Cursor
	isBad bool
}

func (r *wireReader) readUint() uint64 {
	n, ok := r.Uint()
	r.isBad = r.isBad || !ok
	return n
}

func (r *wireReader) readBool() bool {
	on, ok := r.Bool()
	r.isBad = r.isBad || !ok
	return on
}

func (r *wireReader) readBytes() []byte {
	b, ok := r.Text()
	r.isBad = r.isBad || !ok
	return b
}

func (r *wireReader) readVersion() store.Version {
	return store.Version{Term: r.readUint(), Count: r.readUint()}
}

// sendSyncMessage sends a message of kind Sync. If it is lost, the owner starts another stream after a while.
func (p *partition) sendSyncMessage(to envelope.NodeID, m *syncMessage) error {
	return p.parent.opt.Send(to, &envelope.Envelope{Kind: envelope.Sync, Partition: p.number, Payload: envelope.Marshal(m)})
}

// envelopePool recycles the envelopes of updates and confirmations, with their payload buffers.
var envelopePool = sync.Pool{New: func() any { return new(envelope.Envelope) }}

// sendPooledEnvelope sends an envelope from envelopePool, and returns it to the pool.
func (p *partition) sendPooledEnvelope(to envelope.NodeID, e *envelope.Envelope) error {
	defer envelopePool.Put(e)
	e.Partition = p.number
	err := p.parent.opt.Send(to, e)
	e.Key = ""
	e.Payload = e.Payload[:0]
	return err
}
