package trivia

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game/gametest"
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

func TestRecount_IncludesIslandThatMissedTheLastCount(t *testing.T) {
	for _, islands := range []int{1, 3} {
		for _, absence := range []time.Duration{time.Second, 80 * time.Second} { // after the longer one, the island gets a snapshot
			a := newArchipelago(t, 2, islands)
			fans := slices.Concat(a.toLastResult(Rules{})...)
			a.islands[0].isCut = true
			a.does("next", "{}")
			a.pass(5 * time.Second)
			if islands == 1 { // the only island never times out
				a.does("give_up", `{"island":"a"}`)
			}
			a.await("approval")
			a.does("ban", `{"player":"a0"}`)
			a.pass(absence)

			a.islands[0].isCut = false
			a.pass(3 * time.Second)
			a.reach("approve", "over")
			a.eachHolds(0, fans[0])
			a.eachHolds(int64(100/(len(fans)-1)), fans[1:]...)
		}
	}
}

func TestRecount_KeepsSharesOfIslandThatIsLostSince(t *testing.T) {
	a := newArchipelago(t, 1, 4)
	fans := a.toLastResult(Rules{})
	a.islands[0].isCut = true
	a.reach("next", "approval")
	a.islands[1].isCut = true
	a.pass(5 * time.Second)
	a.islands[0].isCut = false
	a.pass(30 * time.Second)
	a.reach("approve", "over")
	a.islands[1].isCut = false
	a.pass(3 * time.Second)
	a.eachHolds(0, fans[0]...)
	a.eachHolds(100/12, slices.Concat(fans[1:]...)...)
}

func TestRecount_FindsWinnersBeyondTheBestHundred(t *testing.T) {
	for kind, erased := range map[string][2]int{Elimination: {100, 101}, Points: {0, 100}} {
		var names []string
		for i := range 102 {
			names = append(names, fmt.Sprintf("p%03d", i))
		}
		show := with(Rules{Kind: kind, NeedsApproval: true})
		show.Questions = show.Questions[:1]
		show.Prize = 10_100
		h := open(t, show, names...)
		h.start()
		for _, name := range names {
			h.answer(name, 1, 1)
		}
		h.Advance(time.Minute)

		for _, name := range names[erased[0]:erased[1]] {
			h.Erase(name)
		}
		h.Advance(time.Second)
		h.host.OK(friday, "approve", nil)
		h.Advance(5 * time.Second)
		h.holds("p101", show.Prize/int64(len(names)-erased[1]+erased[0]))
	}
}

func TestIsland_ExcusesOnlyThoseWhoJoinedBeforeTheResult(t *testing.T) {
	for _, knowsRun := range []bool{false, true} {
		a := newArchipelago(t, 2, 3)
		lost := a.islands[0]
		a.pass(time.Second)
		lost.isCut = !knowsRun
		a.host.OK(a.topic, "open", with(Rules{IsManual: true}).Payload())
		a.pass(time.Second)
		lost.isCut = true
		early := a.join(lost.World, "early")
		other := a.join(a.hub, "other")
		a.ask("start")
		other.answer(1, 1)
		a.await("result")
		a.pass(time.Second)
		late := a.join(lost.World, "late")
		a.pass(10 * time.Second)

		lost.isCut = false
		a.pass(3 * time.Second)
		a.has(late.me(), `"role":"watching"`)
		a.playOn([]fan{early, other})
		a.reach("next", "over")
		a.eachHolds(50, early, other)
	}
}

func TestRecount_IncludesPartitionOrBranchThatReturns(t *testing.T) {
	for _, lost := range []string{"partition", "partition in a branch", "branch"} {
		t.Run(lost, func(t *testing.T) {
			a := newArchipelago(t, 3, 0)
			if lost == "partition" {
				a.topic = friday
			}
			show := with(Rules{IsManual: true})
			show.Questions = show.Questions[:1]
			a.host.OK(a.topic, "open", show.Payload())
			var fans []fan
			for i := range 10 {
				fans = append(fans, a.join(a.hub, fmt.Sprint("p", i)))
			}
			a.pass(3 * time.Second)
			a.ask("start")
			answerAll(1, 1, fans)
			a.await("result")

			if lost == "branch" {
				a.hub.Faults(func(d gametest.Delivery) gametest.Fate {
					if d.To.Topic == fans[0].topic || d.From.Topic == fans[0].topic {
						return gametest.Lose
					}
					return gametest.Deliver
				})
			} else {
				a.hub.Silence("p0")
			}
			a.reach("next", "approval")
			a.pass(time.Minute)
			a.has(a.does("status", "{}").Value("winners"), `"uncounted":`)

			a.hub.Faults(nil)
			a.hub.Silence()
			a.pass(15 * time.Second)
			a.reach("approve", "over")
			a.eachHolds(10, fans...)
		})
	}
}
