//go:build integration

package formats

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// describeExamples returns the encoded examples in the packages' own golden files. They pin the formats that are encoded by hand.
func describeExamples(t *testing.T, dir string) schema {
	s := schema{}
	example := regexp.MustCompile(`(?m)^(.+?) (".*")$`)
	for name, text := range readFiles(t, dir, `internal/.*/testdata/formats\.(golden|jsonl)|(protocol|internal/wire)/testdata/golden/.*`) {
		owner := path.Base(path.Dir(path.Dir(name)))
		switch path.Ext(name) {
		case ".golden":
			for _, match := range example.FindAllStringSubmatch(text, -1) {
				encoded, err := strconv.Unquote(match[2])
				testkit.Must(t, err)
				s.add(formatID{role: "example", goName: owner + " " + match[1]}, encoded)
			}
		case ".jsonl":
			for line := range strings.Lines(text) {
				var value any
				testkit.Must(t, json.Unmarshal([]byte(line), &value))
				s.add(formatID{role: "example", goName: owner}, string(envelope.Marshal(value)))
			}
		default:
			_, dump, _ := strings.Cut(text, "\n")
			frame, err := hex.DecodeString(strings.Join(strings.Fields(dump), ""))
			testkit.Must(t, err)
			s.add(formatID{role: "frame", goName: path.Base(name)}, string(frame))
		}
	}
	return s
}

func compareExamples(was, is []string) (breaks []string) {
	for _, old := range was {
		if !slices.ContainsFunc(is, func(current string) bool { return extends([]byte(old), []byte(current)) }) {
			breaks = append(breaks, fmt.Sprintf("lost %+q", old))
		}
	}
	return breaks
}

// extends reports whether is differs from was only by new keys in maps, and by new values at the ends of lists and records.
func extends(was, is any) bool {
	switch was := was.(type) {
	case []byte:
		is, ok := is.([]byte)
		values := decodeRecord(was)
		return ok && (bytes.HasPrefix(is, was) || values != nil && extends(values, decodeRecord(is)))
	case []any:
		is, ok := is.([]any)
		return ok && len(is) >= len(was) && slices.EqualFunc(was, is[:len(was)], extends)
	case map[string]any:
		is, ok := is.(map[string]any)
		for key, value := range was {
			ok = ok && extends(value, is[key])
		}
		return ok
	}
	return reflect.DeepEqual(was, is)
}

// decodeRecord decodes a sequence of msgpack values, which may follow a frame's length. It returns nil for anything else.
func decodeRecord(b []byte) (values []any) {
	if len(b) > wire.LengthSize && int(binary.BigEndian.Uint32(b)) == len(b)-wire.LengthSize {
		b = b[wire.LengthSize:]
	}
	for count := range len(b) + 1 { // a record does not say how many values it has
		if envelope.Unmarshal(append(wire.AppendArray(nil, count), b...), &values) == nil {
			return values
		}
	}
	return nil
}

func TestExamples_OnlyGrow(t *testing.T) {
	report(t, describeExamples(t, testkit.PredecessorSource(t, root)).breaksIn(describeExamples(t, root), compareExamples))
}

func TestExamples_AcceptOnlyAdditions(t *testing.T) {
	const was = "\x81\xa1a\x01\x91\x02" // {a: 1} [2]
	for is, want := range map[string]bool{
		was + "\x03":                     true,
		"\x82\xa1b\x05\xa1a\x01\x91\x02": true,
		"\x81\xa1a\x01\x92\x02\x03":      true,
		"\x81\xa1b\x01\x91\x02":          false,
		"\x81\xa1a\x01\x92\x03\x02":      false,
		"\x81\xa1a\x01":                  false,
	} {
		if got := extends([]byte(was), []byte(is)); got != want {
			t.Errorf("extends(%q, %q) = %t, want %t", was, is, got, want)
		}
	}
}
