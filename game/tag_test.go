package game

import "testing"

func TestTag_KeepsSpellingOfFirstRelease(t *testing.T) {
	const stored = "OnAnswer price\x00\x07"
	hook := OnReply("price", func(*None, *RoomContext, int, int, error) {})

	if got := encodeTag(hook.id, Encode(7)); got != stored {
		t.Errorf("encodeTag = %q, want %q", got, stored)
	}
	if got, _ := parseTag(stored); got != hook.id {
		t.Errorf("parseTag = %v, want %v", got, hook.id)
	}
}
