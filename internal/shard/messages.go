package shard

import "gamed/internal/envelope"

// newMoved sends an envelope back that came to a node which does not own its key. The first node routes it again.
func newMoved(e *envelope.Envelope) *envelope.Envelope {
	return &envelope.Envelope{Kind: envelope.Moved, Payload: e.Append(nil)}
}

// Returned tells a player that nobody got a call of its client, because the room's owner could not be reached.
type Returned struct {
	Session string `msgpack:"session"`
	Ref     uint64 `msgpack:"ref"`
	Term    uint64 `msgpack:"term"` // of the room's partition, by which the call was sent
}

// Kind implements envelope.Message.
func (*Returned) Kind() envelope.Kind { return envelope.Returned }
