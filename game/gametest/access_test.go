package gametest_test

import (
	"math"
	"strings"
	"testing"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/protocol"
)

func doorGame(name string, guests ...string) game.Game {
	knock := func(*game.None, *game.RoomContext, game.None) (game.None, error) { return game.None{}, nil }
	give := func(_ *game.None, c *game.RoomContext, in struct{ Prize int64 }) (game.None, error) {
		return game.None{}, c.CheckPrize(in.Prize)
	}
	return crowd.Branched(game.Game{Name: name, Guests: guests, Room: game.RoomOf(
		game.On("knock", knock, game.Anyone), game.On("kick", knock, game.Anyone), game.On("give", give, game.Role("host")))})
}

func TestGuest_LimitedToAllowedEvents(t *testing.T) {
	w := gametest.New(t, doorGame("closed"), doorGame("ajar", "join", "knock"), doorGame("open", "*"))
	guest := w.Player("guest-1")
	guest.SetRole("guest")

	for _, event := range []string{"join", "leave", "knock"} {
		code, answer := guest.Call("closed:a", event, nil)
		if code != protocol.CodeForbidden || !strings.Contains(string(answer), "field Guests") {
			t.Errorf("%s = %s %q, want forbidden with a hint at the field Guests", event, code, answer)
		}
		guest.OK("ajar:a", event, nil)
	}

	guest.Refused(protocol.CodeForbidden, "ajar:a", "kick", nil)
	guest.OK("open:a", "kick", nil)
	guest.Refused(protocol.CodeForbidden, "open:a", "give", map[string]int{"prize": 1})
	guest.Refused(protocol.CodeNotFound, "other:a", "knock", nil)
}

func TestToken_ValidOnlyInScope(t *testing.T) {
	w := gametest.New(t, doorGame("door"), doorGame("gate"))
	host := w.Player("ann")
	host.SetRole("host")
	host.SetScope(100, "door:a", "door:big..2", "gate:x*")

	host.OK("door:a", "give", map[string]int{"prize": 100})
	host.Refused(protocol.CodeForbidden, "door:a", "give", map[string]int{"prize": 101})
	host.OK("gate:xy", "knock", nil)
	host.OK(host.OK("door:big..2", "branch", nil).Text("topic"), "join", nil)
	for _, topic := range []string{"door:ab", "door:", "gate:a", "door:big..3"} {
		host.Refused(protocol.CodeForbidden, topic, "knock", nil)
	}
}

func TestToken_ScopedCannotResumeWiderSession(t *testing.T) {
	w := gametest.New(t, doorGame("door"))
	ann := w.Player("ann")
	ann.OK("door:private", "join", nil)
	ann.Drop()

	ann.SetScope(math.MaxInt64, "door:public")
	ann.Resume()
	ann.SetScope(math.MaxInt64)
	ann.Refused(protocol.CodeForbidden, "door:private", "leave", nil) // the new session is not a member
}
