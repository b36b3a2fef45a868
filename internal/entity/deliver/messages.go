package deliver

import (
	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/protocol"
)

// Batch has messages to execute once, oldest first. The answer is Outcomes. A batch without messages only confirms outcomes.
type Batch struct {
	Sender     string    `msgpack:"sender"` // its key
	Messages   []message `msgpack:"messages"`
	AckedBelow uint64    `msgpack:"acked_below"` // the receiver may forget outcomes with lower numbers
}

// Kind implements envelope.Message.
func (*Batch) Kind() envelope.Kind { return envelope.Deliver }

// Outcomes answers a Batch.
type Outcomes struct {
	Receiver      string    `msgpack:"receiver"` // its key
	List          []outcome `msgpack:"list"`
	RenumberAbove uint64    `msgpack:"renumber_above"` // not 0: nothing was executed, because the messages need numbers above this one
}

// Kind implements envelope.Message.
func (*Outcomes) Kind() envelope.Kind { return envelope.Delivered }

// message is a sent message that has no outcome yet. It is also a section of the sender's state.
type message struct {
	Number    uint64 `msgpack:"number"`
	ID        uint64 `msgpack:"id"`
	FromTopic string `msgpack:"from"` // the topic of the part that sent it
	Player    string `msgpack:"player"`
	Topic     string `msgpack:"topic"`
	Event     string `msgpack:"event"`
	Payload   []byte `msgpack:"payload"`
	IsDurable bool   `msgpack:"durable,omitempty"` // the change that sent it was, so the receiver's must be
}

func (m *message) to() part.Address { return part.Address{Player: m.Player, Topic: m.Topic} }

// outcome says how a message has ended. The receiver's state has lists of them.
type outcome struct {
	Number uint64        `msgpack:"number"`
	ID     uint64        `msgpack:"id"`
	Code   protocol.Code `msgpack:"code"`
	Text   string        `msgpack:"text"`
}
