package trivia

import (
	"testing"
	"time"
)

// toLastResult plays a show that all fans survive.
func (a *archipelago) toLastResult(rules Rules) [][]fan {
	a.t.Helper()
	fans := a.begin(rules)
	answerAll(1, 1, fans...)
	a.await("result")
	a.playOn(fans...)
	return fans
}

// reach calls an event of the host, and waits for a phase.
func (a *archipelago) reach(event, phase string) {
	a.t.Helper()
	a.does(event, "{}")
	a.await(phase)
}

func (a *archipelago) eachHolds(want int64, fans ...fan) {
	a.t.Helper()
	for _, f := range fans {
		if got := f.balance(); got != want {
			a.t.Errorf("balance of %s = %d, want %d", f.Name(), got, want)
		}
	}
}

func TestBan_ByOperatorWinsNothing(t *testing.T) {
	a := newArchipelago(t, 2, 1)
	fans := a.toLastResult(Rules{NeedsApproval: true})[0]
	island := a.islands[0]
	island.Ban("a0", "before the count", 0)
	island.Ban("a2", "expires in time", time.Second)
	a.pass(3 * time.Second)
	a.reach("next", "approval")
	island.Ban("a1", "after the count", 0)
	a.reach("approve", "over")

	a.has(fans[3].Push("winners"), `"count":3,"share":33`, `"unpaid":1`)
	island.Unban("a0")
	island.Unban("a1")
	a.pass(time.Minute)
	a.eachHolds(0, fans[:2]...)
	a.eachHolds(33, fans[2:]...)
}

func TestErase_DuringEachStepOfTheFinale(t *testing.T) {
	a := newArchipelago(t, 2, 3)
	fans := a.toLastResult(Rules{NeedsApproval: true})
	island := a.islands[0]
	a.islands[1].isCut = true // so the count waits
	a.does("next", "{}")
	a.pass(2 * time.Second)
	island.Erase("a0")
	a.pass(time.Second)
	a.islands[1].isCut = false
	a.await("approval")

	island.Erase("a1")
	a.pass(time.Second)
	a.has(a.does("status", "{}"), `"count":10,"share":10`, `"banned":[]`)

	island.isCut = true
	a.reach("approve", "over")
	island.Erase("a2")
	island.isCut = false
	a.pass(3 * time.Second)
	a.has(a.stage(), `"count":10,"share":10`, `"unpaid":1`)
	a.eachHolds(10, fans[0][3], fans[1][0])
}
