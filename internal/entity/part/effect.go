package part

import (
	"time"

	"gamed/protocol"
)

// EffectKind says which action an Effect is.
type EffectKind uint8

// The kinds of effects. Each comment lists the fields of Effect that the kind uses.
const (
	EffectAnswer        EffectKind = iota + 1 // To, Answer: answer a deferred message
	EffectPush                                // Event, Payload: push to the player's own stream
	EffectCall                                // Address, Event, Payload, Name (tag)
	EffectCast                                // Address, Event, Payload
	EffectBroadcast                           // Event, Payload: push to the room's stream
	EffectAnnounce                            // Event, Payload, Name (except), Class, Key, Group, Address (the only receiver): push with offset 0
	EffectNotify                              // Event, Payload: send to the player parts of all members
	EffectTimer                               // Name, After
	EffectCancel                              // Name
	EffectCollect                             // Name (round)
	EffectJoined                              // Name: Roster.Join has added the member; the effect marks its place among the pushes
	EffectLeft                                // Name: the same for Roster.Remove
	EffectMonitor                             // Ref, Address; or Name (node)
	EffectMonitorWorker                       // Ref, Name (node), Worker
	EffectDemonitor                           // Ref
	EffectGo                                  // Event (task), Payload, Name (tag)
	EffectExpire                              // After; 0 or less: never
	EffectStop                                // Name (tag)
	EffectDeliver                             // Address, Event, Payload
	EffectGroup                               // Name: the member is in another group
	EffectEvery                               // After; 0 or less: no ticks
	EffectShare                               // Payload
	EffectClose                               // delete the room after this handler
)

// Class says what may happen to a push outside the stream while its client does not read.
type Class uint8

// The classes. Pushes of a stream, replies and pushes to a single player are always ClassKept.
const (
	ClassKept      Class = iota // it waits; if too much waits, the server closes the connection (slow_consumer), and the client may resume
	ClassDroppable              // the server drops it first
	ClassLatest                 // a newer push with the same key replaces it
)

// MaxLatestKey is the longest key of Latest, in bytes.
const MaxLatestKey = 64

// Effect is one action that a handler asked for. Which fields are set depends on Kind.
type Effect struct {
	Kind    EffectKind
	Event   string
	Name    string
	Address Address
	Payload Payload
	To      ReplyTo
	Answer  Answer
	After   time.Duration
	Class   Class
	Key     string
	Group   string
	Ref     uint64
	Worker  int
}

// Outcome is everything that a handler asked for.
type Outcome struct {
	Answer       Answer
	Deferred     bool
	Forward      bool
	CatchUp      bool // with Forward: the room gets BriefEvent instead of the call
	Changed      bool
	Durable      bool
	Undo         bool // the answer refuses the message, and everything that the handler did has to be undone
	HasDelivered bool // an effect is EffectDeliver
	Effects      []Effect
}

// Undone reports whether the runtime has to undo everything that the handler did, and only send its answer. m is the message; nil: there is
// none. The reasons are:
//
//   - The handler of a typed game returned an error.
//   - The message was sent with Deliver and is refused. Its sender takes back what it sent, or sends the message again.
//   - The code is of class retry, which promises the client that nothing was changed. The client sends the same call again. If the change
//     stayed, it would happen again each time.
func (o *Outcome) Undone(m *Message) bool {
	a := &o.Answer
	return a.Set && a.Code != protocol.CodeOK && (o.Undo || m != nil && m.Once || a.Code.Class() == protocol.ClassRetry)
}
