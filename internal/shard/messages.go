package shard

import "gamed/internal/envelope"

// newMoved sends an envelope back that came to a node which does not own its key. The first node routes it again.
func newMoved(e *envelope.Envelope) *envelope.Envelope {
	return &envelope.Envelope{Kind: envelope.Moved, Payload: e.Append(nil)}
}

// Returned tells an entity that one attempt of its request was not delivered, because the receiver's owner could not be reached.
type Returned struct {
	Attempt uint64 `msgpack:"attempt"`
}

// Kind implements envelope.Message.
func (*Returned) Kind() envelope.Kind { return envelope.Returned }
