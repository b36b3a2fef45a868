package branch

import (
	"bytes"
	_ "embed"
	"testing"

	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

//go:embed testdata/formats.jsonl
var formats []byte

// A hub and its islands run different versions for a while. A key that is renamed here breaks that.
func TestFormats_AreStable(t *testing.T) {
	b := []byte("b")
	for _, got := range []part.Payload{
		encode(&logEntry{1, 2, b, []step{{&push{"e", b, &pushOptions{"p", "g", "x", 1, "k"}, 0}, true, b,
			&sumRequest{3, "r", true, 0, []string{"i"}, 0, nil},
			&islandCall{4, "i", part.Address{Player: "p", Topic: "t"}, "e", b}, nil, nil, false}}, true, false, nil, 0}),
		encode(&report{Members: 1, Answer: &islandReply{2, protocol.CodeOK, b}, Message: &forwardedMessage{part.Address{}, "e", b, true, 3},
			Sum: &roundSum{Tally: part.Tally{Best: []part.Scored{{}}}, Missing: part.Uncounted{Islands: "i", Holes: []part.Hole{{}}}}}),
		encode(&chunkBatch{logPosition{1, "i", 2, nil}, 3, []chunk{{b, true}}, true, 0, nil}),
		encode(&chunkBatch{Until: 1, Received: new(int64(0))}),
	} {
		if text, err := wire.AppendJSON(nil, got); err != nil || !bytes.Contains(formats, text) {
			t.Errorf("testdata/formats.jsonl is missing %s (%v)", text, err)
		}
	}
}

func TestSumRequest_OfVersion02(t *testing.T) {
	query := part.Query{Event: "the best", Arg: "\x80"}
	scan := part.Query{Event: "rows", Arg: "\x80", From: 16, To: 255}
	for want, stored := range map[part.TallyRequest]sumRequest{
		part.FinalTally("q1"):                 {Round: "q1"},
		{Kind: part.TallyPeek, Round: "q1"}:   {Round: "q1", IsPeek: true},
		{Kind: part.TallyQuery, Query: query}: {Round: `.query 0 0 "the best" gA`, IsPeek: true},
		{Kind: part.TallyScan, Query: scan}:   {Round: `.query 10 ff "rows" gA`, IsPeek: true},
	} {
		if got := stored.tallyRequest(); got != want {
			t.Errorf("%+v is read as %+v, want %+v", stored, got, want)
		}
	}
}

func TestParseTopic(t *testing.T) {
	for topic, want := range map[string]Location{
		"quiz:friday..8": {"quiz:friday..8", 8, -1}, "quiz:a..b..64.63": {"quiz:a..b..64", 64, 63},
		"quiz:friday": {}, "quiz:..8": {}, "quiz:a..0": {}, "quiz:a..08": {}, "quiz:a..65": {}, "quiz:a..8.8": {}, "quiz:a..8.01": {},
	} {
		if got, ok := ParseTopic(topic); ok != (want != Location{}) || ok && got != want {
			t.Errorf("ParseTopic(%q) = %+v, %v, want %+v", topic, got, ok, want)
		}
	}
}
