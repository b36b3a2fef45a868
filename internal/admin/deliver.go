package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"gamed/protocol"
)

// Message is what a studio's backend sends to a handler of game.OnDeliver or game.OnAsk.
type Message struct {
	Player  string          `json:"player,omitempty"` // "": the message is for the room of the topic
	Topic   string          `json:"topic"`
	Event   string          `json:"event"`
	Payload json.RawMessage `json:"payload,omitempty"`
}

// Outcome is what the handler did with a Message.
type Outcome struct {
	Status string          `json:"status"`           // "ok", or the code with which it was rejected
	Reason string          `json:"reason,omitempty"` // the human-readable reason for a rejection
	Reply  json.RawMessage `json:"reply,omitempty"`  // what an OnAsk has returned
}

const (
	deliverPath  = "/api/v1/deliver"
	askPath      = "/api/v1/ask"
	keyHeader    = "Idempotency-Key"
	maxNameBytes = 255 // bytes of an idempotency key, and of an event
)

func (s *Server) serveBackendMessage(w http.ResponseWriter, r *http.Request) {
	key := strings.Trim(r.Header.Get(keyHeader), `"`)
	m, err := readMessage(r)
	if key == "" || len(key) > maxNameBytes || !utf8.ValidString(key) { // as JSON, two keys that are not UTF-8 would become one
		err = fmt.Errorf("the header %s must have 1 to %d bytes of UTF-8", keyHeader, maxNameBytes)
	}
	if err != nil {
		const hint = `send the header Idempotency-Key, and {"player", "topic", "event", "payload"}`
		writeError(w, hintedError{error: fmt.Errorf("%w: %w", ErrInvalid, err), hint: hint})
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), responseTimeout-time.Second)
	defer cancel()

	out, err := s.opt.Source.Deliver(ctx, key, m)
	r.SetPathValue("id", strings.TrimSpace(m.Player+" "+m.Topic))
	s.writeAuditLog(r, "admin change", "deliver", err, "event", m.Event, "key", key, "status", out.Status)

	switch {
	case errors.Is(err, ErrConflict):
		writeError(w, hintedError{err, "use a unique key for each message, and name one player"})
	case errors.Is(err, ErrUnavailable):
		writeError(w, hintedError{err, "retry the same request with the same key, on any node"})
	default:
		writeOutcome(w, out, err)
	}
}

func (s *Server) serveAsk(w http.ResponseWriter, r *http.Request) {
	m, err := readMessage(r)
	if err != nil {
		writeError(w, hintedError{error: fmt.Errorf("%w: %w", ErrInvalid, err), hint: `send {"player", "topic", "event", "payload"}`})
		return
	}

	out, err := s.opt.Source.Ask(r.Context(), m)
	r.SetPathValue("id", strings.TrimSpace(m.Player+" "+m.Topic))
	s.writeAuditLog(r, "admin read", "ask", err, "event", m.Event, "status", out.Status)
	writeOutcome(w, out, err)
}

// writeOutcome responds with 422 if the handler has rejected the message, so that a backend which only looks at the status does not
// mistake it for a success.
func writeOutcome(w http.ResponseWriter, out Outcome, err error) {
	switch {
	case err != nil:
		writeError(w, err)
	case out.Status == string(protocol.CodeOK):
		writeJSON(w, http.StatusOK, out)
	default:
		writeJSON(w, http.StatusUnprocessableEntity, out)
	}
}

func readMessage(r *http.Request) (m Message, err error) {
	in := json.NewDecoder(r.Body)
	in.DisallowUnknownFields() // with a misspelt "player", the message would go to the room
	err = in.Decode(&m)
	switch {
	case err != nil:
		return m, fmt.Errorf("the body: %w", err)
	case m.Topic == "" || !protocol.ValidTopic(m.Topic):
		return m, fmt.Errorf("topic %.80q: want GAME:ID, such as shop:main", m.Topic)
	case m.Event == "" || len(m.Event) > maxNameBytes || m.Event[0] == '.': // events with a dot are reserved for the server
		return m, fmt.Errorf("event %.80q: want the name of a handler, without a leading dot", m.Event)
	case len(m.Payload) > 0:
		m.Payload, err = sortKeys(m.Payload)
	}
	return m, err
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
