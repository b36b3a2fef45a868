package branch

import (
	"bytes"
	_ "embed"
	"testing"

	"gamed/internal/part"
	"gamed/protocol"
)

//go:embed testdata/formats.jsonl
var formats []byte

// A hub and its islands run different versions for a while. A key that is renamed here breaks that.
func TestTheFormatsStay(t *testing.T) {
	b := []byte("b")
	for _, got := range []part.Payload{
		encode(&cue{1, 2, b, []step{{&push{"e", b, &audience{"p", "g", "x", 1, "k"}}, &push{"e", b, nil}, b,
			&request{3, "r", true, []string{"i"}}, &question{4, "i", part.Address{Player: "p", Topic: "t"}, "e", b}}}, true}),
		encode(&report{Members: 1, Answer: &answer{2, protocol.CodeOK, b}, Letter: &letter{part.Address{}, "e", b, true, 3},
			Sum: &sum{Tally: part.Tally{Best: []part.Scored{{}}}, Missing: part.Uncounted{Islands: "i", Holes: []part.Hole{{}}}}}),
		encode(&batch{position{1, "i", 2}, 3, []chunk{{b, true}}, true}),
	} {
		if text, err := protocol.AppendJSON(nil, got); err != nil || !bytes.Contains(formats, text) {
			t.Errorf("testdata/formats.jsonl lacks %s (%v)", text, err)
		}
	}
}

func TestPlaces(t *testing.T) {
	for topic, want := range map[string]Place{
		"quiz:friday..8": {"quiz:friday..8", 8, -1}, "quiz:a..b..64.63": {"quiz:a..b..64", 64, 63},
		"quiz:friday": {}, "quiz:..8": {}, "quiz:a..0": {}, "quiz:a..08": {}, "quiz:a..65": {}, "quiz:a..8.8": {}, "quiz:a..8.01": {},
	} {
		if got, ok := PlaceOf(topic); ok != (want != Place{}) || ok && got != want {
			t.Errorf("%s: %+v, %v", topic, got, ok)
		}
	}
}
