package outcome

import "gamed/internal/envelope"

// AskAck asks a caller to acknowledge the outcomes that it has safely received. The reply is Ack.
type AskAck struct {
	Receiver  string   `msgpack:"receiver"` // the key of the entity that asks
	Session   string   `msgpack:"session"`  // the session of a client's call; "" for the call of a part
	Refs      []uint64 `msgpack:"refs"`
	IsDurable bool     `msgpack:"durable"` // one of them is durable, so the caller's store must have them
}

// Kind implements envelope.Message.
func (*AskAck) Kind() envelope.Kind { return envelope.AskAck }

// Ack names calls that the entity From will never retry.
type Ack struct {
	Session string   `msgpack:"session"`
	Refs    []uint64 `msgpack:"refs"`
}

// Kind implements envelope.Message.
func (*Ack) Kind() envelope.Kind { return envelope.Ack }
