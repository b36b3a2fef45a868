package trivia

import (
	"fmt"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/games/bank"
	"gamed/internal/part"
	"gamed/protocol"
)

// toWinners plays a show of one question, which all players answer correctly, until just before the prizes.
func toWinners(t *testing.T, prize int64, players ...string) hall {
	t.Helper()
	h := open(t, Show{Pace: three.Pace, Questions: three.Questions[:1], Prize: prize, Pause: 3}, players...)
	h.join("watcher")
	h.start()
	for _, name := range players {
		h.answer(name, 1, 1)
	}
	h.result()
	h.forget("watcher")
	return h
}

func (h hall) winners() string {
	h.t.Helper()
	for _, p := range h.Player("watcher").Pushes() {
		if p.Event == "winners" {
			return p.Value.String()
		}
	}
	return ""
}

func (h hall) noWinnersYet() {
	h.t.Helper()
	if got := h.winners(); got != "" {
		h.t.Errorf("winners = %s, want none yet", got)
	}
}

func TestPayout_RoundsDown(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob", "cat")
	h.pause()
	h.Advance(payoutPollMin)
	if got := h.winners(); got != `{"count":3,"share":33,"names":["ann","bob","cat"]}` {
		t.Errorf("winners = %s, want ann, bob and cat with 33 each", got)
	}

	for _, name := range []string{"ann", "bob", "cat"} {
		h.holds(name, 33)
		if left := h.Timers(part0(name)); len(left) != 0 {
			t.Errorf("timers of %s = %v, want none", name, left)
		}
	}
	h.holds("watcher", 0)
}

func TestPayout_NothingToShare(t *testing.T) {
	for _, prize := range []int64{0, 1} {
		h := toWinners(t, prize, "ann", "bob")
		h.pause()
		if got := h.winners(); got != `{"count":2,"share":0,"names":["ann","bob"]}` {
			t.Errorf("winners = %s, want ann and bob with 0 each", got)
		}
		h.Advance(time.Minute)
		if left := h.Timers(part0("ann")); len(left) != 0 {
			t.Errorf("ann's timers = %v, want none", left)
		}
		h.holds("ann", 0)
	}
}

func TestPayout_FirstTwentyNames(t *testing.T) {
	var all []string
	for i := range 30 {
		all = append(all, fmt.Sprint("p", i))
	}

	h := toWinners(t, 3000, all...)
	h.pause()
	h.Advance(payoutPollMin)

	if p := h.Player("watcher").Push("winners"); p.Int("count") != 30 || p.Int("share") != 100 || len(p.Texts("names")) != 20 {
		t.Errorf("push = %s, want 30 winners with 100 each, and 20 names", p)
	}
}

func TestWinners_AnnouncedWhenAllCredited(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob")
	lost := true
	h.Faults(func(d gametest.Delivery) gametest.Fate {
		if lost && d.Event == "credit" && d.To.Player == "bob" {
			return gametest.Lose
		}
		return gametest.Deliver
	})

	h.pause()
	h.Advance(payoutTimeout - 15*time.Second)
	h.noWinnersYet()
	h.holds("ann", 50)
	h.holds("bob", 0)
	h.host.Refused(protocol.CodeConflict, friday, "open", three.Payload())
	lost = false
	h.Advance(8*time.Second + payoutPollMax) // Deliver retries after 8 s at most
	h.holds("bob", 50)

	if got := h.winners(); got != `{"count":2,"share":50,"names":["ann","bob"]}` {
		t.Errorf("winners = %s, want ann and bob with 50 each", got)
	}
}

func TestWinners_AnnouncedAfterPayoutTimeout(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob")
	h.Faults(func(d gametest.Delivery) gametest.Fate {
		if d.Event == "credit" && d.To.Player == "bob" {
			return gametest.Lose
		}
		return gametest.Deliver
	})

	h.pause()
	h.Advance(payoutTimeout + payoutPollMax)
	if got := h.winners(); got != `{"count":2,"share":50,"names":["ann","bob"],"unpaid":1}` {
		t.Errorf("winners = %s, want ann and bob with 50 each, and 1 unpaid", got)
	}

	h.host.OK(friday, "open", three.Payload())
	h.holds("bob", 0)
	h.Faults(nil)
	h.Advance(time.Minute)
	h.holds("bob", 50)
}

func TestPayout_CreditsOnce(t *testing.T) {
	for _, fate := range []gametest.Fate{gametest.LoseAnswer, gametest.Twice, gametest.Late} {
		h := toWinners(t, 100, "ann", "bob")
		h.Faults(func(gametest.Delivery) gametest.Fate { return fate })
		h.pause()
		for range 20 {
			h.Advance(5 * time.Second / 3)
			h.Crash(part0("ann"))
		}
		h.Faults(nil)
		h.Advance(time.Minute)
		if got := h.winners(); got == "" {
			t.Errorf("fate %d: the winners were not announced", fate)
		}
		h.holds("ann", 50)
		h.holds("bob", 50)
	}
}

func TestPayout_WinnerLeavesDuringPayment(t *testing.T) {
	for _, leave := range []func(p *gametest.Player){
		func(p *gametest.Player) { p.End() },
		func(p *gametest.Player) { p.OK(friday, "leave", nil) },
	} {
		h := toWinners(t, 100, "ann", "bob")
		h.Faults(func(d gametest.Delivery) gametest.Fate {
			if d.Event == "credit" {
				return gametest.Lose
			}
			return gametest.Deliver
		})

		h.pause()
		leave(h.Player("bob"))
		h.Faults(nil)
		h.Advance(time.Minute)
		h.holds("ann", 50)
		h.holds("bob", 50)

		if got := h.winners(); got != `{"count":2,"share":50,"names":["ann","bob"]}` {
			t.Errorf("winners = %s, want ann and bob with 50 each", got)
		}
	}
}

func TestPayout_WinnerLeavesBeforePayment(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob")
	h.Player("bob").End()
	h.pause()
	h.Advance(payoutPollMin)

	if got := h.winners(); got != `{"count":2,"share":50,"names":["ann","bob"]}` {
		t.Errorf("winners = %s, want ann and bob with 50 each", got)
	}
	h.holds("bob", 50)
}

// A client that sends its join as a cast must not keep the show from ending.
func TestPayout_NotBlockedByCastJoin(t *testing.T) {
	h := toWinners(t, 100, "ann")
	h.Player("quiet").Cast(friday, "join", nil)
	h.pause()
	h.Player("quieter").Cast(friday, "join", nil)
	h.Advance(payoutPollMax)

	if got := h.winners(); got != `{"count":1,"share":100,"names":["ann"]}` {
		t.Errorf("winners = %s, want ann with 100", got)
	}
	h.me("quiet", `"role":"watching"`)
}

func TestPayout_NotBlockedByFullAccount(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob")
	h.Player("bob").SetRole(bank.Role)
	h.Player("bob").OK("bank:", "deposit", part.NewMap().Int("amount", bank.Max))
	h.pause()
	h.Advance(payoutPollMin)
	if got := h.winners(); got != `{"count":2,"share":50,"names":["ann","bob"],"unpaid":1}` {
		t.Errorf("winners = %s, want ann and bob with 50 each, and 1 unpaid", got)
	}
	h.holds("ann", 50)
	h.holds("bob", bank.Max)
}

func TestPayout_TwoShowsAddUp(t *testing.T) {
	h := toWinners(t, 100, "ann")
	h.pause()
	h.Advance(payoutPollMin)
	h.host.OK(friday, "open", Show{Pace: three.Pace, Questions: three.Questions[:1], Prize: 7}.Payload())
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.Advance(payoutPollMin)
	h.holds("ann", 107)
}

func TestPayout_DuringStoreOutage(t *testing.T) {
	h := toWinners(t, 100, "ann")
	h.StoreDown(true)
	h.pause()
	h.Advance(time.Minute)
	h.noWinnersYet()
	h.StoreDown(false)
	h.Advance(5*time.Second + payoutPollMax)
	h.holds("ann", 100)

	if h.winners() == "" {
		t.Error("the winners were not announced after the store recovered")
	}
}

func TestPayout_RecoversFromLostStanding(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob", "cat")
	notices := 0
	h.LoseStandings(func(player string) bool {
		if player == "ann" {
			notices++
		}
		return notices > 1 && player != "cat" // every part still gets the first standing
	})

	h.pause()
	h.Player("bob").End() // the part goes on following the show
	h.Advance(time.Second)
	h.holds("ann", 0)
	h.holds("cat", 33)
	h.noWinnersYet()
	h.LoseStandings(nil)
	h.Advance(5 * time.Second)
	h.holds("ann", 33)
	h.holds("bob", 33)

	if h.winners() == "" {
		t.Error("the winners were not announced after all were paid")
	}
}

// A node dies while the winners are counted. One of its players gets the standing after the round has closed. The next attempt must
// count that player.
func TestWinners_RecountedAfterNodeFailure(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob", "cat")
	lost := true
	attempts := 0
	h.LoseStandings(func(player string) bool { return lost && player == "bob" })

	h.InVain(func(string) (func(string) bool, bool) {
		lost = false
		attempts++
		return func(player string) bool { return player == "bob" }, attempts <= 2
	})

	h.pause()
	h.Advance(5 * time.Second)
	if got := h.winners(); got != `{"count":3,"share":33,"names":["ann","bob","cat"]}` {
		t.Errorf("winners = %s, want ann, bob and cat with 33 each", got)
	}
	for _, name := range []string{"ann", "bob", "cat"} {
		h.holds(name, 33)
	}
}

// From the last question on, a part saves durably whatever determines its share.
func TestPrize_DurableFromLastQuestion(t *testing.T) {
	show := with(Rules{})
	show.Questions = show.Questions[:2]
	h := open(t, show, "ann")
	h.start()

	for q, right := range []int64{1, 0} {
		h.answer("ann", int64(q+1), right)
		stored := game.Payload(h.State(room0)).Fields()
		r := room{Prize: stored.Int("prize"), Q: int(stored.Int("q")), Of: int(stored.Int("of"))}
		if r.isPrizeAtStake() != (q == 1) {
			t.Errorf("question %d: isPrizeAtStake = %v, want %v", q+1, q != 1, q == 1)
		}
		h.result()
		h.pause()
	}
}

func TestPrize_DurableWhenShowEndsEarly(t *testing.T) {
	h := open(t, with(Rules{IsManual: true}), "ann")
	h.start()
	h.result()
	h.StoreDown(true)
	h.host.Refused(protocol.CodeUnavailable, friday, "next", nil)
	h.host.Refused(protocol.CodeUnavailable, friday, "abort", nil)
}
