package loadtest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report"
	"gamed/internal/part"
	"gamed/internal/wire"
)

// Verify retries at this interval until this timeout, because a Deliver message may still be in flight.
const (
	verifyEvery   = 500 * time.Millisecond
	verifyTimeout = 10 * time.Second
)

// verifyKey marks the context of a call that Verify makes.
type verifyKey struct{}

// verifyError is the error of a Verify that did not pass.
type verifyError struct{ error }

func (e verifyError) Unwrap() error { return e.error }

// Check records the result of a custom assertion, and returns hasPassed. A failure fails the run, and the report shows the first five
// messages. The player continues. Use few names, such as "bids rise", and put the values into the message.
func (p *Player) Check(name string, hasPassed bool, format string, args ...any) bool {
	if hasPassed {
		p.run.countCheck(report.Check{Name: name, Passed: 1})
	} else {
		p.Fail(p.run.countCheck(report.Check{Name: name, Failed: 1}), format, args...)
	}
	return hasPassed
}

// Skip records that the player could not make a [Player.Check] of this name, for example because a call has failed. The verdict says how
// often that happened. A check that was always skipped fails the run.
func (p *Player) Skip(name string) { p.run.countCheck(report.Check{Name: name, Unknown: 1}) }

// Fail fails the run like a Check, for a failure that has no passes to count. The player continues.
func (p *Player) Fail(name, format string, args ...any) {
	p.run.addViolation(check.Kind(name), "%s: %s", p.Name, fmt.Sprintf(format, args...))
}

// Verify checks the cluster's state: it makes a read-only call, and compares the reply with want. want is encoded like a payload. Extra
// keys in the reply are ignored. Verify retries for 10 s, and returns an error if the check has failed. Its calls count for
// --max-p99, except in the final checks.
//
// The run also fails if the result is unknown: the call has failed, or the reply differs after a call of the player, or to this room, has
// timed out, which the server may have executed. The report does not count that as wrong.
//
// --save-checks FILE writes the calls of Verify to a file, and "load verify FILE" repeats them later, for example after a restore. The
// player is in no room then.
func (p *Player) Verify(ctx context.Context, topic, event string, payload, want any) error {
	expected := report.Expectation{Player: p.Name, Role: p.Role, Topic: topic, Event: event}
	var err error
	if expected.Payload, err = encodeAsJSON(part.PayloadOf(payload)); err != nil {
		return fmt.Errorf("verify %s %s: payload: %w", topic, event, err)
	}
	if expected.Want, err = encodeAsJSON(part.PayloadOf(want)); err != nil {
		return fmt.Errorf("verify %s %s: want: %w", topic, event, err)
	}

	isInDoubt := false
	defer func() {
		if !isInDoubt { // a later run would call the difference wrong
			p.run.mu.Lock()
			defer p.run.mu.Unlock()
			p.run.expectations = append(p.run.expectations, expected)
		}
	}()

	gameName, _, _ := strings.Cut(topic, ":")
	name := "verify " + gameName + " " + event
	unknown := func(kind check.Kind, err error) error {
		p.run.countCheck(report.Check{Name: name, Unknown: 1})
		p.Fail(string(kind), "%v", err)
		return reportedError{verifyError{err}}
	}

	for end := time.Now().Add(verifyTimeout); ; {
		answer, err := p.Call(context.WithValue(ctx, verifyKey{}, true), topic, event, payload)
		if err != nil {
			return unknown(check.ResultUnread, err)
		}

		got, err := encodeAsJSON(answer)
		if err == nil && containsValue(decodeJSON(got), decodeJSON(expected.Want)) {
			p.Check(name, true, "")
			return nil
		}
		if time.Now().Before(end) && wait.Sleep(ctx, verifyEvery) {
			continue
		}

		err = fmt.Errorf("%s %s returned %s, want %s", topic, event, got, expected.Want)
		_, isRoomInDoubt := p.run.roomsInDoubt.Load(topic)
		isInDoubt = isRoomInDoubt || p.hasCallInDoubt.Load()
		if isInDoubt {
			return unknown(check.ResultInDoubt, fmt.Errorf("%w, after a call with an unknown outcome", err))
		}
		p.Check(name, false, "%v", err)
		return reportedError{verifyError{err}}
	}
}

func encodeAsJSON(payload client.Payload) (json.RawMessage, error) {
	msgpack, err := wire.Normalize(payload)
	if err != nil {
		return nil, err
	}
	return wire.AppendJSON(nil, msgpack)
}

// decodeJSON keeps numbers as they are written: a float would round a large balance.
func decodeJSON(text []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&value) // encodeAsJSON has written it
	return value
}

// containsValue reports whether got equals want. If both are maps, and want is not empty, got may have further keys at the top.
func containsValue(got, want any) bool {
	gotMap, _ := got.(map[string]any)
	wantMap, _ := want.(map[string]any)
	if len(wantMap) == 0 {
		return reflect.DeepEqual(got, want)
	}

	for key, value := range wantMap {
		if !reflect.DeepEqual(gotMap[key], value) {
			return false
		}
	}
	return true
}
