package tasks

import "gamed/internal/envelope"

// Start asks the pool of the entity's node to run a task. The result is a Reply to Ref.
type Start struct {
	Key   string `msgpack:"key"` // of the entity
	Ref   uint64 `msgpack:"ref"`
	Topic string `msgpack:"topic"`
	Name  string `msgpack:"name"`
	Arg   []byte `msgpack:"arg"`
}

// Kind implements envelope.Message.
func (*Start) Kind() envelope.Kind { return envelope.StartTask }

// Stop cancels a task. The entity gets no reply.
type Stop struct {
	Key string `msgpack:"key"`
	Ref uint64 `msgpack:"ref"`
}

// Kind implements envelope.Message.
func (*Stop) Kind() envelope.Kind { return envelope.StopTask }
