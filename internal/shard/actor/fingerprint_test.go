package actor

import (
	"testing"

	"gamed/internal/wire"
)

// The fingerprint of a call does not depend on its encoding. Different calls have different fingerprints.
func TestFingerprint(t *testing.T) {
	of := func(json string) uint64 {
		b, err := wire.AppendFromJSON(nil, []byte(json))
		if err != nil {
			t.Fatalf("AppendFromJSON(%s): %v", json, err)
		}
		h := Fingerprint("bank:", "deposit", b)
		if text := Fingerprint([]byte("bank:"), []byte("deposit"), wire.AppendTaggedJSON(nil, []byte(json))); text != h {
			t.Errorf("Fingerprint(%s) = %x as msgpack and %x as JSON, want equal", json, h, text)
		}
		return h
	}

	same := [][]string{
		{`{"amount":5,"id":"x"}`, `{ "id" : "x", "amount" : 5.0 }`, `{"id":"\u0078","amount":5}`},
		{`{}`, `null`},
		{`{"a":{"b":1,"c":[1,2]}}`, `{"a":{"c":[1,2],"b":1}}`},
	}

	other := []string{`{"amount":6,"id":"x"}`, `{"amount":5}`, `{"amount":"5","id":"x"}`, `{"amount":5.5,"id":"x"}`, `{"amount":-5,"id":"x"}`,
		`[]`, `[{}]`, `0`, `false`, `true`,
		`""`, `[null]`, `{"a":{"b":1,"c":[2,1]}}`, `{"a":1,"b":2}`, `{"a":2,"b":1}`, `{"x":5,"id":"amount"}`, `[1,2]`, `[[1],2]`, `[1,[2]]`}
	seen := map[uint64]string{}
	for _, group := range same {
		first := of(group[0])
		for _, json := range group {
			if of(json) != first {
				t.Errorf("fingerprints of %s and %s differ, want equal", group[0], json)
			}
		}
		other = append(other, group[0])
	}

	for _, json := range other {
		h := of(json)
		if seen[h] != "" || h == 0 {
			t.Errorf("%s and %s have fingerprint %x, want distinct, non-zero values", json, seen[h], h)
		}
		seen[h] = json
	}

	if Fingerprint("bank:", "deposit", nil) == Fingerprint("bank:d", "eposit", nil) ||
		Fingerprint("a", "b", nil) == Fingerprint("b", "a", nil) {
		t.Error("Fingerprint ignores the boundary or the order of topic and event")
	}
	if Fingerprint("a", "b", []byte{0x92, 0x01}) == 0 {
		t.Error("Fingerprint of a malformed payload = 0, want non-zero")
	}
}
