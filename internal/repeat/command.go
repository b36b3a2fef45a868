package repeat

import (
	"encoding/binary"
	"slices"
	"strconv"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/protocol"
)

// Command is a message of a client or another entity that changed the entity.
type Command struct {
	envelope.Envelope             // the message as the entity got it, without the fields that belong to one connection or one table
	First             part.Answer // the first answer; its Code is "" if there was none yet
	Sent              []Message   // the messages that the command sent to other entities

	record []byte // the encoded command, as a log has it
}

// Message is what a command sent to another entity.
type Message struct {
	To, Event string // the receiver's key, and the event
	Payload   []byte
}

// Whole reports whether this stands for a whole state that does not count, because its commands could not be compared: see Join. Payload
// has the state of its game parts then.
func (c *Command) Whole() bool { return c.Event == "" }

// identity returns the same string for the same command on both sides of a split. A call that was under way when the link broke may have
// been executed on both. A message without a session or ref has only its content as identity.
func (c *Command) identity() string {
	if c.Kind == envelope.Deliver {
		return c.From + "\x00" + strconv.FormatUint(c.Ref, 36)
	}
	if c.Session != "" && c.Ref != 0 {
		return c.From + "\x00" + c.Session + "\x00" + strconv.FormatUint(c.Ref, 36)
	}
	return string(c.Envelope.Append(nil))
}

// maxAnswer is the longest payload of a first answer that is kept, in bytes. The answer to join in a large room has a thousand names, and
// is not kept.
const maxAnswer = 512

// recordHead is the length of a record's head, in bytes. The head is that of a binary value whose length takes four bytes, so that the
// length can be filled in afterwards.
const recordHead = 5

// appendRecord encodes a command: its envelope, the first answer, then receiver, event and payload of each message that it sent.
func appendRecord(b []byte, e *envelope.Envelope, first *part.Answer, effects []part.Effect) []byte {
	kept := *e
	kept.Part, kept.Term, kept.Conn, kept.Hops, kept.TTL, kept.Key = 0, 0, 0, 0, 0, ""
	start := len(b)
	b = append(b, 0xc6, 0, 0, 0, 0)
	inner := len(b)
	b = append(b, 0xc6, 0, 0, 0, 0)
	b = kept.Append(b)
	binary.BigEndian.PutUint32(b[inner+1:], uint32(len(b)-inner-recordHead)) //nolint:gosec // far below 4 GiB
	b = protocol.AppendStr(b, string(first.Code))
	if first.Code == "" || len(first.Payload) > maxAnswer {
		b = protocol.AppendBin(b, nil)
	} else {
		b = protocol.AppendBin(b, envelope.AnswerPayload(*first))
	}
	for i := range effects {
		if f := &effects[i]; f.Kind == part.EffectDeliver || f.Kind == part.EffectCall || f.Kind == part.EffectCast {
			b = protocol.AppendStr(protocol.AppendStr(b, envelope.KeyOf(f.Address)), f.Event)
			b = protocol.AppendBin(b, f.Payload)
		}
	}
	binary.BigEndian.PutUint32(b[start+1:], uint32(len(b)-start-recordHead)) //nolint:gosec // far below 4 GiB
	return b
}

// parseRecords reads records up to the first damage. The result aliases b.
func parseRecords(b []byte) (list []Command) {
	list = slices.Grow(list, len(b)/100) // about the length of a record
	for cur := protocol.NewCursor(b); len(cur.Rest()) > 0; {
		rest := cur.Rest()
		record, ok := cur.Text()
		if !ok {
			break
		}
		c, ok := parseRecord(record)
		if !ok {
			break
		}
		c.record = rest[:len(rest)-len(cur.Rest())]
		list = append(list, c)
	}
	return list
}

func parseRecord(b []byte) (c Command, ok bool) {
	cur := protocol.NewCursor(b)
	e, ok1 := cur.Text()
	code, ok2 := cur.Text()
	answer, ok3 := cur.Text()
	if !ok1 || !ok2 || !ok3 || c.Decode(e) != nil {
		return c, false
	}
	if len(code) > 0 {
		c.First = envelope.AnswerOf(string(code), answer)
	}
	for len(cur.Rest()) > 0 {
		to, ok1 := cur.Text()
		event, ok2 := cur.Text()
		payload, ok3 := cur.Text()
		if !ok1 || !ok2 || !ok3 {
			return c, false
		}
		c.Sent = append(c.Sent, Message{string(to), string(event), payload})
	}
	return c, true
}
