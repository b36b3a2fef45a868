package typed

import "testing"

// The wanted tags are those that 0.4.0 has stored.
func TestTag_KeepsSpellingOfFirstRelease(t *testing.T) {
	for stored, id := range map[string]HandlerID{
		"OnAnswer price\x00\x07": {Kind: "game.OnReply", Name: "price"},
		"OnResult fetch\x00\x07": {Kind: "game.OnResult", Name: "fetch"},
		"OnFound \x00\x07":       {Kind: "monitor.OnFound"},
	} {
		if got := EncodeTag(id, []byte{7}); got != stored {
			t.Errorf("EncodeTag(%v) = %q, want %q", id, got, stored)
		}
		if got, sent := ParseTag(stored); got != id || string(sent) != "\x07" {
			t.Errorf("ParseTag(%q) = %v, %q, want %v and the payload", stored, got, sent, id)
		}
	}
}
