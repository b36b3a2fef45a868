//go:build integration

package conformance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Script is a transcript in memory.
type Script struct {
	Name  string // the file's name without its extension
	Steps []Step
}

// Step is one line of a transcript.
type Step struct {
	Line int
	Verb string
	Arg  any // JSON value with numbers as json.Number; nil if the step has none
}

// verbs maps each keyword that begins a step to whether it needs a value.
var verbs = map[string]bool{
	"do": true, "see": true, "many": true, // what the app does and sees
	"C": true, "S": true, "welcome": true, // frames
	// what the network does
	"at": true, "cut": false, "end": false, "part": true, "drip": true, "garbage": false, "hang": false, "quiet": true,
	"refuse": false, "stream": true,
	"within": true, // the timeout of the next step
}

// Load reads a transcript.
func Load(file string) (Script, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return Script{}, err
	}

	s := Script{Name: strings.TrimSuffix(filepath.Base(file), ".txt")}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}

		verb, rest, _ := strings.Cut(line, " ")
		step := Step{Line: i + 1, Verb: verb}
		needsValue, known := verbs[verb]
		if !known {
			return s, fmt.Errorf("%s:%d: unknown step %q", file, i+1, verb)
		}

		if needsValue {
			if step.Arg, err = decode([]byte(rest)); err != nil {
				return s, fmt.Errorf("%s:%d: %w", file, i+1, err)
			}
		}
		s.Steps = append(s.Steps, step)
	}
	return s, nil
}

// decode reads one JSON value and keeps all digits of its numbers.
func decode(text []byte) (any, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	if _, err := d.Token(); err != io.EOF {
		return nil, fmt.Errorf("trailing data after the value: %s", text)
	}
	return v, nil
}

func encode(v any) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return fmt.Sprint(v)
	}
	return strings.TrimSpace(b.String())
}
