package deliver

import (
	"cmp"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// Batch has messages to execute once, oldest first. The reply is Outcomes. A batch without messages only acknowledges outcomes.
type Batch struct {
	Sender     string    `msgpack:"sender"` // the sender's key
	Messages   []message `msgpack:"messages"`
	AckedBelow uint64    `msgpack:"acked_below"`       // the receiver may forget outcomes with lower numbers
	IsClosing  bool      `msgpack:"closing,omitempty"` // a part of the sender waits for outcomes before it is deleted
}

// Kind implements envelope.Message.
func (*Batch) Kind() envelope.Kind { return envelope.Deliver }

// Outcomes is the reply to a Batch.
type Outcomes struct {
	Receiver      string    `msgpack:"receiver"` // the receiver's key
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
	Terms

	RedirectedTo string `msgpack:"redirected,omitempty"` // the player who gets the message, because Player is a linked account
	IsRecalled   bool   `msgpack:"recalled,omitempty"`   // an operator has canceled it: the receiver rejects it, unless it has executed it
}

// Terms record what the sending version of the game expected of a message. During an upgrade, another version may have to handle the
// message or its outcome.
type Terms struct {
	IsDurable           bool `msgpack:"durable,omitempty"`  // sent in a durable change: it is executed and reported durably too
	MayWait             bool `msgpack:"may_wait,omitempty"` // the sending version can handle it, so it may wait for an upgrade
	LacksOutcomeHandler bool `msgpack:"unheard,omitempty"`  // the sending version has no outcome handler. Also marks a dead letter
	IsOfGuests          bool `msgpack:"guests,omitempty"`   // the sender is a guest, or a room that only guests have changed

	// The number of payload keys that the sending version's message handler and outcome handler ignore. A version that ignores more keys would
	// lose data.
	ReceiverIgnores int `msgpack:"receiver_ignores,omitempty"`
	SenderIgnores   int `msgpack:"sender_ignores,omitempty"`
}

// parkedMessage is a sent message together with its outcome, which none of the sender's handlers has processed: the outcome is postponed,
// or the message is a dead letter. It is a section of the sender's state.
type parkedMessage struct {
	Message message       `msgpack:"message"`
	Code    protocol.Code `msgpack:"code"`
	Text    string        `msgpack:"text"`
}

func (m *message) receiverAddress() part.Address {
	return part.Address{Player: m.Player, Topic: m.Topic}
}

func (m *message) receiverKey() string {
	return envelope.KeyOf(part.Address{Player: cmp.Or(m.RedirectedTo, m.Player), Topic: m.Topic})
}

// outcome is the result of a message. The receiver's state has lists of them.
type outcome struct {
	Number uint64        `msgpack:"number"`
	ID     uint64        `msgpack:"id"`
	Code   protocol.Code `msgpack:"code"`
	Text   string        `msgpack:"text"`
}

// CodeUnknown is the outcome of a message that has to wait for another version of its receiver. Only senders see it.
const CodeUnknown protocol.Code = "unknown"

// CodeRedirect is the outcome of a message to an account that is linked to another player. Its text names that player, to whom the sender
// sends the message instead.
const CodeRedirect protocol.Code = ".redirect"

// isFinal reports whether the outcome is final. Otherwise nothing was changed, and the sender retries.
func (o *outcome) isFinal() bool {
	return o.Code == protocol.CodeInternal || o.Code != CodeUnknown && o.Code.Class() != protocol.ClassRetry
}
