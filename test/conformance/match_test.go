//go:build integration

package conformance

import (
	"encoding/json"
	"math/big"
	"strings"
)

// names stores the values of "$name" during one play: refs that the client chose, and the addresses $A and $B.
type names map[string]any

// match compares a value with a pattern of a transcript:
//
//   - A map must have the keys of the pattern and may have others. A key whose pattern is null must be missing.
//   - An array may be longer than its pattern, because later versions of the protocol may add elements.
//   - "_" matches anything.
//   - "…text" matches any string that contains text.
//   - "$name" matches anything the first time, and later only the same value.
func (n names) match(pattern, value any) bool {
	switch p := pattern.(type) {
	case string:
		if p == "_" {
			return true
		}
		if strings.HasPrefix(p, "$") {
			if known, ok := n[p]; ok {
				return n.match(known, value)
			}
			n[p] = value
			return true
		}
		v, ok := value.(string)
		if part, isPart := strings.CutPrefix(p, "…"); isPart {
			return ok && strings.Contains(v, part)
		}
		return ok && v == p
	case json.Number:
		v, ok := value.(json.Number)
		return ok && sameNumber(p, v)
	case []any:
		v, ok := value.([]any)
		if !ok || len(v) < len(p) {
			return false
		}
		for i := range p {
			if !n.match(p[i], v[i]) {
				return false
			}
		}
		return true
	case map[string]any:
		v, ok := value.(map[string]any)
		if !ok {
			return false
		}
		for key, want := range p {
			got, has := v[key]
			if want == nil && !has {
				continue
			}
			if !has || !n.match(want, got) {
				return false
			}
		}
		return true
	}
	return pattern == value
}

// sameNumber treats 17 and 17.0 as equal, as the server does. Some languages write all numbers as floats.
func sameNumber(a, b json.Number) bool {
	x, okA := new(big.Rat).SetString(a.String())
	y, okB := new(big.Rat).SetString(b.String())
	return okA && okB && x.Cmp(y) == 0
}

// fill replaces "$name" in a value that the server or the app is to send.
func (n names) fill(v any) any {
	switch v := v.(type) {
	case string:
		if known, ok := n[v]; ok {
			return known
		}
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = n.fill(v[i])
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for key := range v {
			out[key] = n.fill(v[key])
		}
		return out
	}
	return v
}
