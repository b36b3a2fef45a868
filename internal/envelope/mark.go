package envelope

import (
	"time"

	"gamed/internal/entity/part"
)

// Mark marks some bytes among frames as one push outside a stream. If the client does not read, its gateway may drop or replace such a
// push, according to its class.
type Mark struct {
	Start, End int // the bytes
	Class      part.Class
	Topic, Key string // set for part.ClassLatest: a newer push with the same topic and key replaces this one
}

// SetClass sets the class of a Push outside the stream.
func (e *Envelope) SetClass(class part.Class, key string) { e.Ref, e.Event = uint64(class), key }

// Class returns how a Push may be treated when its client does not read. key is set for part.ClassLatest. Pushes that belong to a stream,
// and classes that this version does not know, are part.ClassKept.
func (e *Envelope) Class() (class part.Class, key string) {
	switch {
	case e.Kind != Push || e.Offset != 0 || e.Flags != 0:
	case e.Ref == uint64(part.ClassDroppable):
		return part.ClassDroppable, ""
	case e.Ref == uint64(part.ClassLatest) && len(e.Event) <= part.MaxLatestKey:
		return part.ClassLatest, e.Event
	}
	return part.ClassKept, ""
}

// SetReceivers limits a Push outside the stream to some members. names are separated by spaces.
func (e *Envelope) SetReceivers(names string) { e.FromTopic = names }

// Receivers returns the names of SetReceivers; "": the Push is for all members.
func (e *Envelope) Receivers() string { return e.FromTopic }

// FlagShared marks a Notify whose Payload is the value of part.Context.Share. Ref is the term of the room's owner.
const FlagShared = FlagResync

// FlagManyTopics marks a client's Call, Cast or Seen to a room, if the session is in many rooms. One client could otherwise fill the histories of all
// of them, with 64 KiB each.
const FlagManyTopics = FlagText

// ShareEvery is how often a room sends its shared value again.
const ShareEvery = 10 * time.Second
