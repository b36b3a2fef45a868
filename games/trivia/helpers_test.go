package trivia

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/games/bank"
	"gamed/protocol"
)

const friday = "trivia:friday"

// three is a show of three questions with the correct answers 1, 0 and 2. Each is open for 10 s, with the minimum grace period.
var three = Show{Prize: 100, Pause: 3, Grace: 0.3, Questions: []Question{
	{Text: "one?", Choices: []string{"a", "b", "c"}, Answer: 1, Seconds: 10},
	{Text: "two?", Choices: []string{"a", "b"}, Answer: 0, Seconds: 10},
	{Text: "three?", Choices: []string{"a", "b", "c", "d"}, Answer: 2, Seconds: 10},
}}

// hall is a World with a show, its host and its players.
type hall struct {
	*gametest.World
	t    *testing.T
	host *gametest.Player
}

// open opens a show and lets the players join.
func open(t *testing.T, show Show, players ...string) hall {
	t.Helper()
	h := hall{World: gametest.New(t, Game(), bank.Game()), t: t}
	h.host = h.Player("host")
	h.host.SetRole("host")
	h.host.OK(friday, "open", show.Payload())
	h.join(players...)
	return h
}

func (h hall) join(players ...string) {
	h.t.Helper()
	for _, name := range players {
		h.Player(name).SetRole("")
		h.Player(name).OK(friday, "join", nil)
	}
}

func (h hall) start() { h.t.Helper(); h.host.OK(friday, "start", nil) }

func (h hall) answer(player string, q, choice int64) {
	h.t.Helper()
	want := fmt.Sprintf(`{"q":%d,"choice":%d}`, q, choice)
	if got := h.Player(player).OK(friday, "answer", reply(q, choice)).String(); got != want {
		h.t.Errorf("reply to the answer of %s = %s, want %s", player, got, want)
	}
}

func (h hall) refused(code protocol.Code, player string, q, choice int64) {
	h.t.Helper()
	h.Player(player).Refused(code, friday, "answer", reply(q, choice))
}

// result moves the clock until the open question has its result.
func (h hall) result() { h.Advance(10*time.Second + crowd.NetworkAllowance) }

func (h hall) pause() { h.Advance(3 * time.Second) }

// sees compares the pushes that a player got since the last check.
func (h hall) sees(player string, want ...string) {
	h.t.Helper()
	var got []string
	for _, p := range h.Player(player).Pushes() {
		got = append(got, p.String())
	}
	if !slices.Equal(got, want) {
		h.t.Errorf("pushes of %s =\n%q, want\n%q", player, got, want)
	}
}

// forget drops the pushes so far, so that the next check starts here.
func (h hall) forget(players ...string) {
	for _, name := range players {
		h.Player(name).Pushes()
	}
}

func (h hall) holds(player string, want int64) {
	h.t.Helper()
	if got := h.Player(player).OK("bank:", "balance", nil).Int("balance"); got != want {
		h.t.Errorf("balance of %s = %d, want %d", player, got, want)
	}
}

// joinSees checks the reply to join.
func (h hall) joinSees(player, want string) {
	h.t.Helper()
	if got := h.Player(player).OK(friday, "join", nil).String(); got != want {
		h.t.Errorf("join by %s = %s\nwant %s", player, got, want)
	}
}

func reply(q, chosen int64) choice { return choice{Q: int(q), Choice: int(chosen)} }

func part0(player string) game.Address { return game.Address{Player: player, Topic: friday} }

var room0 = game.Address{Topic: friday}
