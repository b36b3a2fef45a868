package shard

import "gamed/internal/envelope"

// newMoved wraps an envelope that came to a node which does not own its key, to return it to the sending node. That node routes it again.
func newMoved(e *envelope.Envelope) *envelope.Envelope {
	return &envelope.Envelope{Kind: envelope.Moved, Payload: e.Append(nil)}
}

// Returned tells an entity that one attempt of its request was not delivered, because the receiver's owner could not be reached.
type Returned struct {
	Attempt uint64 `msgpack:"attempt"`
}

// Kind implements envelope.Message.
func (*Returned) Kind() envelope.Kind { return envelope.Returned }
