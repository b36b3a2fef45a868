package odds

import (
	"fmt"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

const final = "odds:final"

// kickOff begins a match that ann follows. feed sends the next event, a second later.
func kickOff(t *testing.T) (w *gametest.World, ann *gametest.Player, feed func(kind string)) {
	w = gametest.New(t, Game())
	seq := 0
	feed = func(kind string) {
		seq++
		w.Advance(time.Second)
		for range 2 { // a feed may send duplicates
			w.Player("feed").OK(final, "event", Event{Seq: seq, Kind: kind})
		}
	}

	ann = w.Player("ann")
	ann.SetRole("")
	ann.Refused(protocol.CodeNotFound, final, "join", nil)
	ann.Refused(protocol.CodeForbidden, final, "event", Event{Seq: 1, Kind: "goal"})
	feed("clock")
	ann.OK(final, "join", nil)
	return w, ann, feed
}

func wantChips(t *testing.T, p *gametest.Player, want int64) {
	t.Helper()
	if got := p.OK(final, "slip", nil).Int("chips"); got != want {
		t.Errorf("chips = %d, want %d", got, want)
	}
}

func TestBet_UsesOddsWhenPlaced(t *testing.T) {
	w, ann, feed := kickOff(t)
	bet := Bet{Stake: 100, Version: 1}
	feed("goal")
	ann.Refused(protocol.CodeTooLate, final, "bet", bet)
	feed("goal")
	ann.SetLag(500 * time.Millisecond) // between the goals: only the match knows that this is too late
	ann.OK(final, "bet", bet)

	if ann.Push("verdict").Text("refused") == "" {
		t.Error("a bet after the goal was accepted, want it rejected")
	}

	ann.SetLag(1500 * time.Millisecond) // before both goals
	ann.OK(final, "bet", bet)
	w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
	ann.OK(final, "bet", bet) // arrives after the match
	feed("end")
	w.Crash(game.Address{Topic: final})
	w.Faults(nil)
	w.Advance(time.Minute)
	ann.OK(final, "bet", Bet{Stake: 100, Version: 4}) // a bet on the known result must not pay
	wantChips(t, ann, Chips-200+2*computeOdds([2]int{}, 0)[0])
}

func TestOdds_OnlyPaymentsWaitForStore(t *testing.T) {
	w, ann, feed := kickOff(t)
	w.StoreDown(true)
	ann.OK(final, "bet", Bet{Outcome: 1, Stake: 100, Version: 1})
	ann.Push("verdict")
	feed("end")
	w.Advance(time.Minute)
	ann.Push("odds")
	wantChips(t, ann, Chips-100)
	w.StoreDown(false)
	w.Advance(time.Minute)
	wantChips(t, ann, Chips-100+computeOdds([2]int{}, 0)[1])
}

func TestEvents_BurstIsOnePush(t *testing.T) {
	w, ann, _ := kickOff(t)
	for minute := range 81 {
		w.Player("feed").OK(final, "event", Event{Seq: 2 + minute, Kind: "clock", Minute: minute})
	}
	w.Advance(5 * publishEvery)
	if got := ann.Pushes(); len(got) != 1 || got[0].Int("minute") != 80 || got[0].Ints("odds")[1] > 150 {
		t.Errorf("pushes = %v, want one for minute 80 with odds[1] at most 150", got)
	}
}

func TestPayout_ReachesPlayersBeyondFirstBatch(t *testing.T) {
	w, _, feed := kickOff(t)
	var bettors []*gametest.Player
	for i := range payoutBatchSize + 2 {
		p := w.Player(fmt.Sprint("bettor", i))
		p.OK(final, "join", nil)
		p.OK(final, "bet", Bet{Stake: 100, Version: 1})
		bettors = append(bettors, p)
	}

	feed("goal")
	feed("end")
	w.Advance(time.Minute)
	for _, p := range bettors {
		wantChips(t, p, Chips-100+computeOdds([2]int{}, 0)[0])
	}
}
