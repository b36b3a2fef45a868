package envelope

import (
	"gamed/internal/part"
)

// Mark identifies a range of bytes in a batch of frames as one push that has no offset in a topic's stream. If the client does not read,
// its gateway may drop or replace such a push, according to its class. A Mark of part.ClassKept names the topic of a reply instead.
type Mark struct {
	Start, End int // the bytes
	Class      part.Class
	Topic, Key string // of part.ClassLatest: a newer push with the same topic and key replaces this one
}

// SetClass sets whether the gateway may drop or replace a Push that has no offset in a topic's stream. See PushClass.
func (e *Envelope) SetClass(class part.Class, key string) {
	e.Class = class
	e.Event = key
}

// PushClass returns how a Push may be treated when its client does not read. key is set for part.ClassLatest. Pushes that belong to a
// stream, and classes that this version does not know, are part.ClassKept.
func (e *Envelope) PushClass() (class part.Class, key string) {
	switch {
	case e.Kind != Push || e.Offset != 0:
	case e.Class == part.ClassDroppable:
		return part.ClassDroppable, ""
	case e.Class == part.ClassLatest && len(e.Event) <= part.MaxLatestKey:
		return part.ClassLatest, e.Event
	}
	return part.ClassKept, ""
}

// IsCorked reports whether a Push may wait for each socket's next write.
func (e *Envelope) IsCorked() bool { return e.Class == part.ClassCorked }

// Member returns the name of the player in an Attach or Detach. In a Push it is the member who does not get it, or "".
func (e *Envelope) Member() string { return e.From }

// SetReceivers limits a Push outside the stream to some members. names are separated by spaces.
func (e *Envelope) SetReceivers(names string) { e.FromTopic = names }

// Receivers returns the names of SetReceivers; "": the Push is for all members.
func (e *Envelope) Receivers() string { return e.FromTopic }
