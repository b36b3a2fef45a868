package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"gamed/protocol"
)

// Message is what a studio's backend sends to a handler of game.OnDeliver or game.OnAsk.
type Message struct {
	Player  string          `json:"player,omitempty"`      // "": the message is for the room of the topic
	Topic   string          `json:"topic" required:"true"` // such as shop:
	Event   string          `json:"event" required:"true"` // the name of the game.OnDeliver or game.OnAsk
	Payload json.RawMessage `json:"payload,omitempty"`     // the handler's argument. The whole body is limited to 64 KiB
}

// Outcome is what the handler did with a Message.
type Outcome struct {
	Status string          `json:"status"`           // "ok", or the code with which it was rejected
	Reason string          `json:"reason,omitempty"` // the human-readable reason for a rejection
	Reply  json.RawMessage `json:"reply,omitempty"`  // what an OnAsk has returned
}

// isRejection selects an error status, so that a backend which only looks at the status does not mistake a rejection for a success.
func (o Outcome) isRejection() bool { return o.Status != string(protocol.CodeOK) }

const maxNameBytes = 255 // bytes of an idempotency key, and of an event

// DeliverRequest is the request of [Deliver].
type DeliverRequest struct {
	Key  string  `header:"Idempotency-Key" required:"true" doc:"A unique key of up to 255 bytes, such as the id of a payment."`
	Body Message `hint:"send the header Idempotency-Key, and {\"player\", \"topic\", \"event\", \"payload\"}"`
}

func (r *DeliverRequest) validate() error {
	r.Key = strings.Trim(r.Key, `"`)
	if r.Key == "" || len(r.Key) > maxNameBytes || !utf8.ValidString(r.Key) { // as JSON, two keys that are not UTF-8 would become one
		return fmt.Errorf("the header Idempotency-Key must have 1 to %d bytes of UTF-8", maxNameBytes)
	}
	return r.Body.validate()
}

func (r DeliverRequest) describeForAudit(out Outcome) (target string, details []any) {
	return r.Body.receiver(), []any{"event", r.Body.Event, "key", r.Key, "status", out.Status}
}

// AskRequest is the request of [Ask].
type AskRequest struct {
	Body Message `hint:"send {\"player\", \"topic\", \"event\", \"payload\"}"`
}

func (r *AskRequest) validate() error { return r.Body.validate() }

func (r AskRequest) describeForAudit(out Outcome) (target string, details []any) {
	return r.Body.receiver(), []any{"event", r.Body.Event, "status", out.Status}
}

var (
	_, _ validator               = &DeliverRequest{}, &AskRequest{}
	_, _ auditedRequest[Outcome] = DeliverRequest{}, AskRequest{}
)

func (m *Message) receiver() string { return strings.TrimSpace(m.Player + " " + m.Topic) }

func (m *Message) validate() (err error) {
	switch {
	case m.Topic == "" || !protocol.ValidTopic(m.Topic):
		return fmt.Errorf("topic %.80q: want GAME:ID, such as shop:main", m.Topic)
	case m.Event == "" || len(m.Event) > maxNameBytes || m.Event[0] == '.': // events with a dot are reserved for the server
		return fmt.Errorf("event %.80q: want the name of a handler, without a leading dot", m.Event)
	case len(m.Payload) > 0:
		m.Payload, err = sortKeys(m.Payload)
	}
	return err
}

// sortKeys canonicalizes JSON, so that equal values have the same encoding. Many backends write the keys of a map in a different order each
// time.
func sortKeys(text []byte) ([]byte, error) {
	var value any
	in := json.NewDecoder(bytes.NewReader(text))
	in.UseNumber()
	if err := in.Decode(&value); err != nil {
		return nil, err
	}
	return json.Marshal(value)
}
