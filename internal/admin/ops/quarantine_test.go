package ops

import (
	"slices"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/shard/poison"
)

func TestMarksRequest_HoldsAllMarksOfNode(t *testing.T) {
	mark := poison.Mark{Site: poison.Site{Handler: "h", Entity: "e"}, Phase: poison.Suspect, Releases: 1, Version: 1, Strikes: 1,
		Node: "n", Build: "b", Cause: "c", Source: "s"}
	want := slices.Repeat([]poison.Mark{mark}, 256)

	var received marksRequest
	if err := envelope.Unmarshal(envelope.Marshal(marksRequest{Marks: want}), &received); err != nil {
		t.Fatal(err)
	}
	if got := received.Marks; !slices.Equal(got, want) {
		t.Errorf("the request has %d marks, want the %d that were sent", len(got), len(want))
	}
}
