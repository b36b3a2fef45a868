package trivia

import (
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/protocol"
)

func TestErase_TakesNameOffTheResults(t *testing.T) {
	show := three
	show.Kind = Points
	h := open(t, show, "annabel", "bob")
	h.Player("annabel").OK(friday, "nick", nickname{"Annabel"})
	h.start()
	h.answer("annabel", 1, 1)
	h.answer("bob", 1, 0)
	h.Advance(time.Minute)
	h.holds("annabel", 100)

	h.Erase("annabel")
	h.Advance(5 * time.Second)
	for _, shown := range []string{
		h.host.OK(friday, "status", nil).String(),
		h.Player("bob").OK(friday, "stage", nil).String(),
		h.Player("bob").OK(friday, "best", nil).String(),
	} {
		if strings.Contains(shown, "nnabel") || !strings.Contains(shown, erasedName) {
			t.Errorf("reply after the erasure = %s, want %q in place of the name", shown, erasedName)
		}
	}
}

func TestErase_OfFinalistDoesNotHoldThePayout(t *testing.T) {
	show := three
	show.Questions = show.Questions[:1]
	show.NeedsApproval = true
	h := open(t, show, "ann", "bob")
	h.start()
	h.answer("ann", 1, 1)
	h.answer("bob", 1, 1)
	h.Advance(time.Minute)

	h.Erase("ann")
	h.host.OK(friday, "approve", nil)
	h.Advance(5 * time.Second)
	h.Player("bob").Push("winners")
	h.holds("bob", 100)
}

func TestErase_LeavesNoRoomBehind(t *testing.T) {
	h := open(t, three)
	h.Player("ann").OK("trivia:never-opened", "join", nil)
	h.Player("ann").OK("trivia:never-opened", "nick", nickname{"Ann"})
	if code := h.Erase("ann"); code != protocol.CodeOK || h.State(game.Address{Topic: "trivia:never-opened"}) != nil {
		t.Errorf("Erase = %s, room state = %q; want ok and no state", code, h.State(game.Address{Topic: "trivia:never-opened"}))
	}
}
