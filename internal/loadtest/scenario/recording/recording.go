// Package recording records the calls of real clients in a file, and reads such files for `gamed load replay`.
//
//	err := recording.Record(ctx, listener, "127.0.0.1:7300", file) // clients connect to the listener instead of the node
//	sessions, err := recording.ReadFile("sessions.jsonl")
//
// The file has one [Call] in each line, as JSON. You can also write it by hand, or from your own logs:
//
//	{"session":"ann","at_ms":0,"topic":"chat:lobby","event":"join"}
//	{"session":"ann","at_ms":250,"topic":"chat:lobby","event":"say","payload":{"text":"I am $player"},"expect":"ok"}
//
// In topics and payloads, $player stands for the name of the player that replays the session.
package recording

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"

	"gamed/protocol"
)

// Call is one line of a recording.
type Call struct {
	Session string          `json:"session"`
	AtMS    float64         `json:"at_ms"` // milliseconds since the recording began
	Topic   string          `json:"topic"`
	Event   string          `json:"event"`
	Payload json.RawMessage `json:"payload,omitempty"` // default {}
	Cast    bool            `json:"cast,omitempty"`    // the client wanted no reply
	Expect  string          `json:"expect,omitempty"`  // the status that the reply must have; "": ok
}

// Session has the calls of one client in chronological order, at least one.
type Session []Call

// ReadFile returns the sessions of a file, at least one. An error names the line that is wrong.
func ReadFile(name string) ([]Session, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}

	var sessions []Session
	index := map[string]int{}
	for n, line := range bytes.Split(text, []byte("\n")) {
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		c, err := parseCall(line)
		if err != nil {
			const example = `{"session":"ann","at_ms":250,"topic":"bank:","event":"deposit","payload":{"amount":5}}`
			return nil, fmt.Errorf("%s, line %d: %w; want a call such as %s", name, n+1, err, example)
		}
		i, known := index[c.Session]
		if !known {
			i = len(sessions)
			index[c.Session] = i
			sessions = append(sessions, nil)
		}
		sessions[i] = append(sessions[i], c)
	}

	if len(sessions) == 0 {
		return nil, fmt.Errorf("%s has no calls: record some with gamed load record", name)
	}
	for _, s := range sessions {
		slices.SortStableFunc(s, func(a, b Call) int { return cmp.Compare(a.AtMS, b.AtMS) })
	}
	return sessions, nil
}

func parseCall(line []byte) (Call, error) {
	c := Call{Payload: json.RawMessage("{}")}
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	if err := d.Decode(&c); err != nil {
		return c, err
	}
	if c.Event == "" || c.AtMS < 0 {
		return c, errors.New("the recorded call has no event, or a negative time")
	}

	_, err := protocol.AppendFromJSON(nil, c.Payload)
	return c, err
}
