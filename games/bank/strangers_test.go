package bank

import (
	"strconv"
	"testing"

	"gamed/game/gametest"
)

func TestAnAccountAtItsLimitPaysOnlyPlayersWhoExist(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	ann.OK(Topic, "deposit", amountOf(1000))
	for i := range MaxOpened + 5 {
		ann.OK(Topic, "transfer", give("p"+strconv.Itoa(i), 1))
	}
	w.Player("online")
	ann.OK(Topic, "transfer", give("online", 1))
	ann.OK(Topic, "transfer", give("p0", 1))
	w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
	ann.OK(Topic, "transfer", give("p1", 1))
	w.Faults(nil)
	w.Crash(account0("ann"))
	for name, want := range map[string]int64{"ann": 1000 - MaxOpened - 3, "online": 1, "p0": 2, "p1": 2, "p" + strconv.Itoa(MaxOpened): 0} {
		if got := w.Player(name).OK(Topic, "balance", nil).Int("balance"); got != want {
			t.Errorf("%s has %d, want %d", name, got, want)
		}
	}
}
