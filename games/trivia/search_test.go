package trivia

import (
	"fmt"
	"strings"
	"testing"

	"gamed/protocol"
)

func TestSearch_FindsAllPlayers(t *testing.T) {
	h := open(t, three, "zed", "troll")
	for i := range 120 {
		h.join(fmt.Sprint("fan", i))
	}
	h.Player("zed").OK(friday, "nick", nickname{Nick: "Big Zoë"})
	h.host.OK(friday, "ban", map[string]string{"player": "troll"})

	totals := map[string]int64{"ZOE": 1, "zed": 1, playerTag("zed"): 1, "fan": 120, "troll": 0, "?": 0, strings.Repeat("\ufdfa", 40): 0}
	for text, want := range totals {
		if got := h.host.OK(friday, "search", searchRequest{Text: text}).Int("total"); got != want {
			t.Errorf("%q finds %d players, want %d", text, got, want)
		}
	}
	h.Player("zed").Refused(protocol.CodeForbidden, friday, "search", searchRequest{Text: "fan"})

	const branched = "trivia:large..2"
	h.host.OK(branched, "open", three.Payload())
	h.pause()
	h.host.OK(branched, "search", searchRequest{Text: "fan"})
}
