package protocol

import (
	"fmt"
	"strings"
	"testing"
)

func TestPlayerNames(t *testing.T) {
	for name, want := range map[string]bool{
		"a": true, "ann": true, "A.b-c_9": true, strings.Repeat("x", 64): true, "-": true, "...": true, ".a": true, "a.": true, ".": false,
		"..": false,
		"":   false, strings.Repeat("x", 65): false, "a b": false, "a:b": false, "a/b": false, "é": false, "a\x00": false, "a\n": false,
		"a@b": false,
	} {
		if ValidPlayer(name) != want || ValidPlayer([]byte(name)) != want {
			t.Errorf("ValidPlayer(%q) is wrong for string or []byte, want %v", name, want)
		}
	}
}

func TestTopics(t *testing.T) {
	for _, tc := range []struct {
		topic, game, id string
		ok              bool
	}{
		{"trivia:friday", "trivia", "friday", true},
		{"echo:", "echo", "", true},
		{"a-9:A.b_c-", "a-9", "A.b_c-", true},
		{strings.Repeat("g", 32) + ":" + strings.Repeat("I", 64), strings.Repeat("g", 32), strings.Repeat("I", 64), true},
		{topic: ""}, {topic: ":"}, {topic: ":id"}, {topic: "game"}, {topic: "Game:id"}, {topic: "ga_me:id"}, {topic: "g:a:b"},
		{topic: "g:é"}, {topic: "g:a b"}, {topic: strings.Repeat("g", 33) + ":x"}, {topic: "g:" + strings.Repeat("i", 65)},
	} {
		game, id, ok := SplitTopic(tc.topic)
		if ok != tc.ok || ok && (game != tc.game || id != tc.id) {
			t.Errorf("SplitTopic(%q) = %q, %q, %v; want %q, %q, %v", tc.topic, game, id, ok, tc.game, tc.id, tc.ok)
		}
		if _, _, ok := SplitTopic([]byte(tc.topic)); ok != tc.ok {
			t.Errorf("SplitTopic([]byte(%q)): ok = %v, want %v", tc.topic, ok, tc.ok)
		}
		if got, want := ValidTopic(tc.topic), tc.ok || tc.topic == ""; got != want {
			t.Errorf("ValidTopic(%q) = %v, want %v", tc.topic, got, want)
		}
		if tc.ok && !ValidGame(tc.game) {
			t.Errorf("ValidGame(%q) = false, want true", tc.game)
		}
	}

	if ValidGame("") || ValidGame("A") || ValidGame(strings.Repeat("g", 33)) {
		t.Error("ValidGame accepted an empty, upper-case or too long name")
	}
}

func TestCodes(t *testing.T) {
	want := map[Class]string{
		ClassRetry: "busy unavailable moved degraded rate_limited draining shutdown slow_consumer hello_timeout idle internal",
		ClassFix:   "not_found forbidden invalid too_late out stale_ref conflict session_lost aborted",
		ClassEnd:   "bad_frame frame_too_large bad_version bad_name bad_token expired_token hello_required replaced kicked banned",
	}

	n := 0
	for class, codes := range want {
		for c := range strings.FieldsSeq(codes) {
			n++
			if got := Code(c).Class(); got != class {
				t.Errorf("Class of %s = %s, want %s", c, got, class)
			}
			if Code(c).Advice() == "" {
				t.Errorf("Advice of %s is empty", c)
			}
		}
	}

	codes := Codes()
	seen := map[Code]bool{}
	for _, c := range codes {
		seen[c] = true
	}
	if len(codes) != n || len(seen) != n {
		t.Errorf("Codes returned %d codes, %d distinct; want %d", len(codes), len(seen), n)
	}

	codes[0] = "changed"
	if Codes()[0] == "changed" {
		t.Error("Codes returned its internal slice, want a copy")
	}
	if CodeOK.Class() != ClassOK || Code("from_the_future").Class() != ClassFix || Code("from_the_future").Advice() != "" {
		t.Error("wrong Class or Advice: want ClassOK for ok, and ClassFix without advice for an unknown code")
	}

	for class, name := range map[Class]string{ClassOK: "ok", ClassRetry: "retry", ClassFix: "fix", ClassEnd: "end", 9: "unknown"} {
		if class.String() != name {
			t.Errorf("Class(%d).String = %q, want %q", class, class, name)
		}
	}
}

func TestSplitBranch(t *testing.T) {
	for topic, want := range map[string]string{
		"q:a..1": "q:a..1 1 -1", "q:a..64": "q:a..64 64 -1", "q:a..8.0": "q:a..8 8 0", "q:a..8.7": "q:a..8 8 7",
		"q:a": "", "q:..8": "", "q:a..0": "", "q:a..08": "", "q:a..65": "", "q:a..99": "", "q:a..8.8": "",
	} {
		got := ""
		if room, branches, branch, ok := SplitBranch(topic); ok {
			got = fmt.Sprint(room, " ", branches, branch)
		}
		if got != want {
			t.Errorf("SplitBranch(%s) = %q, want %q", topic, got, want)
		}
	}
}
