package bank

import (
	"strconv"
	"testing"
	"time"

	"gamed/game/gametest"
	"gamed/protocol"
)

func TestAccount_AtLimitPaysOnlyExistingPlayers(t *testing.T) {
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
			t.Errorf("balance of %s = %d, want %d", name, got, want)
		}
	}
}

func TestTransfer_CannotLeaveIsland(t *testing.T) {
	w := gametest.New(t, Game())
	w.SetCluster("east")
	ann := w.Player("ann")
	ann.OK(Topic, "deposit", amountOf(10))
	ann.Refused(protocol.CodeNotFound, Topic, "transfer", give("bob", 1).Text("id", "t"))

	if w.State(account0("bob")) != nil {
		t.Error("a player of another island has an account here")
	}

	bob := w.Player("bob")
	for range 2 {
		if got := ann.OK(Topic, "transfer", give("bob", 1).Text("id", "t")).Int("balance"); got != 9 {
			t.Errorf("balance in the reply = %d, want 9", got)
		}
	}

	ann.Refused(protocol.CodeInvalid, Topic, "transfer", give("bob", 10))
	bob.End()
	ann.OK(Topic, "transfer", give("bob", 2))
	if got := balance(w.Player("bob")); got != 3 {
		t.Errorf("bob's balance = %d, want 3", got)
	}
}

// A transfer on an island waits for its receiver's reply. Whatever happens meanwhile, the money moves only if the sender is told so.
func TestTransfer_InterruptedOnIsland(t *testing.T) {
	for name, fault := range map[string]struct {
		fate                 gametest.Fate
		stopsStore, hasCrash bool
		want                 protocol.Code
	}{
		"the store fails":     {fate: gametest.Deliver, stopsStore: true, want: protocol.CodeOK},
		"the sender crashes":  {fate: gametest.LoseAnswer, hasCrash: true, want: protocol.CodeOK},
		"it is late":          {fate: gametest.Late, want: protocol.CodeOK},
		"it is lost for good": {fate: gametest.Lose, want: protocol.CodeAborted},
		"it is doubled":       {fate: gametest.Twice, want: protocol.CodeOK},
	} {
		t.Run(name, func(t *testing.T) {
			w := gametest.New(t, Game())
			w.SetCluster("east")
			ann := w.Player("ann")
			bob := w.Player("bob")
			ann.OK(Topic, "deposit", amountOf(10))
			w.Faults(func(gametest.Delivery) gametest.Fate { w.StoreDown(fault.stopsStore); return fault.fate })
			call := ann.Start(Topic, "transfer", give("bob", 1))
			if fault.fate != gametest.Lose {
				w.Faults(nil)
			}

			if fault.hasCrash {
				w.Crash(account0("ann"))
			}

			w.Advance(time.Minute)
			w.StoreDown(false)
			w.Advance(time.Minute)
			code, _ := call.Wait()
			if code != fault.want {
				t.Errorf("transfer = %s, want %s", code, fault.want)
			}
			if moved := balance(bob); (moved == 1) != (code == protocol.CodeOK) || moved+balance(ann) != 10 {
				t.Errorf("transfer = %s, ann has %d, bob has %d; want a total of 10, and 1 moved exactly if ok", code, balance(ann), moved)
			}
		})
	}
}
