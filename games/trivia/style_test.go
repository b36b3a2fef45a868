package trivia

import (
	"strings"
	"testing"

	"gamed/protocol"
)

func TestStyle_HidesRanksUntilPodium(t *testing.T) {
	show := three
	show.Rules = Rules{Kind: Points, HasPages: true, IsManual: true}
	h := open(t, show, "ann")
	wantRanks := func(want bool) {
		t.Helper()
		for _, event := range []string{"stage", "me", "best"} {
			if got := h.Player("ann").OK(friday, event, nil).String(); strings.Contains(got, `"rank":1`) != want {
				t.Errorf("%s = %s, want ranks: %v", event, got, want)
			}
		}
	}
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.host.Refused(protocol.CodeInvalid, friday, "style", Style{Color: "url(x)", HidesLeaderboard: true})
	h.Player("ann").Refused(protocol.CodeForbidden, friday, "style", Style{HidesLeaderboard: true})
	wantRanks(true)

	h.host.OK(friday, "style", Style{HidesLeaderboard: true})
	wantRanks(false)
	h.host.OK(friday, "finish", nil)
	h.pause()
	wantRanks(true)
}
