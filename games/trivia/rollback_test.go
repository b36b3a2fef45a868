package trivia

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// withHubBackup plays the same steps in two archipelagos. restore replaces the hub of the first with that of the second.
func withHubBackup(t *testing.T, islands int, play func(*archipelago) []fan) (a *archipelago, fans []fan, restore func()) {
	backup := newArchipelago(t, 2, islands)
	play(backup)
	a = newArchipelago(t, 2, islands)
	return a, play(a), func() {
		backup.hub.Advance(a.hub.Now().Sub(backup.hub.Now()))
		a.hub = backup.hub
		a.host = backup.host
		for _, s := range a.islands {
			s.pumps = nil
			a.addBridge(s)
		}
		a.pass(5 * time.Second)
	}
}

func (a *archipelago) openOneQuestion() {
	show := with(Rules{HasExport: true})
	show.Questions = show.Questions[:1]
	a.pass(time.Second)
	a.host.OK(a.topic, "open", show.Payload())
	a.pass(time.Second)
}

func (a *archipelago) fillLobby() []fan {
	a.openOneQuestion()
	return []fan{a.join(a.islands[0].World, "ann"), a.join(a.islands[0].World, "bob")}
}

func (a *archipelago) winOneQuestion(fans []fan) []fan {
	a.ask("start")
	answerAll(1, 1, fans)
	a.await("over")
	return fans
}

func (a *archipelago) exportHasGap(want bool) {
	a.t.Helper()
	if file := a.exported(); strings.Contains(file, ",unreachable,") != want {
		a.t.Errorf("export =\n%s\nwant a row for missing players: %v", file, want)
	}
}

func TestHubRollback_IslandPlaysEarlierRun(t *testing.T) {
	for _, hasAnswers := range []bool{false, true} {
		a, fans, restore := withHubBackup(t, 1, (*archipelago).fillLobby)
		a.openOneQuestion()
		if hasAnswers {
			a.ask("start")
			answerAll(1, 0, fans)
		}
		restore()
		a.exportHasGap(hasAnswers)
		a.eachHolds(50, a.winOneQuestion(fans)...)
		a.exportHasGap(false)
	}
}

func TestHubRollback_PaysNoRunTwice(t *testing.T) {
	a, fans, restore := withHubBackup(t, 1, (*archipelago).fillLobby)
	a.winOneQuestion(fans)
	a.openOneQuestion()
	restore()
	a.has(fans[0].me(), `"role":"watching"`)
	a.reach("start", "over")
	a.eachHolds(50, fans...)
}

func TestHubRollback_NewcomerWinsNoPaidPrize(t *testing.T) {
	for _, laterShows := range []int{0, 1} {
		a, fans, restore := withHubBackup(t, 1, (*archipelago).fillLobby)
		a.winOneQuestion(fans)
		for range laterShows {
			a.openOneQuestion()
			a.winOneQuestion(fans)
		}
		for _, f := range fans {
			a.islands[0].Erase(f.Name()) // so that no player part knows of the payment
		}
		a.openOneQuestion()
		restore()

		newcomer := []fan{a.join(a.hub, "eve")}
		a.eachHolds(0, a.winOneQuestion(newcomer)...)
		a.has(a.does("status", "{}"), `"already_paid":100`)
		a.openOneQuestion()
		a.eachHolds(100, a.winOneQuestion(newcomer)...)
	}
}

func TestHubRollback_RepeatsOnlyTheSameApproval(t *testing.T) {
	for _, removesPaidWinner := range []bool{false, true} {
		a, fans, restore := withHubBackup(t, 3, func(a *archipelago) []fan {
			fans := slices.Concat(a.toLastResult(Rules{NeedsApproval: true})...)
			a.reach("next", "approval")
			return fans
		})
		a.islands[0].isCut = true
		a.reach("approve", "over")
		restore()
		a.islands[0].isCut = false
		a.pass(5 * time.Second)

		want := int64(8)
		if removesPaidWinner {
			a.does("ban", `{"player":"b0"}`)
			a.does("ban", `{"player":"b1"}`)
			want = 0
		}
		a.reach("approve", "over")
		a.eachHolds(want, fans[:4]...)
		a.eachHolds(8, fans[4:]...)
	}
}

func TestHubRollback_RecountStaysWithinPrize(t *testing.T) {
	a, fans, restore := withHubBackup(t, 3, func(a *archipelago) []fan {
		fans := slices.Concat(a.toLastResult(Rules{})...)
		a.islands[0].isCut = true
		a.reach("next", "approval")
		return fans
	})
	a.reach("approve", "over")
	restore()
	a.islands[0].isCut = false
	a.pass(5 * time.Second)
	a.reach("approve", "over")
	a.eachHolds(12, fans[4:]...)
	a.eachHolds(1, fans[:4]...)
}

func TestExport_ReportsRowsThatALostRunHasReplaced(t *testing.T) {
	a, fans, restore := withHubBackup(t, 1, func(a *archipelago) []fan { return a.winOneQuestion(a.fillLobby()) })
	for _, f := range fans {
		f.End() // the next run deletes the part, so only the room can tell that a row is missing
	}
	a.exportHasGap(false)
	a.openOneQuestion()
	restore()
	a.exportHasGap(true)
}

func TestExport_IsCompleteWithoutErasedPlayer(t *testing.T) {
	a := newArchipelago(t, 2, 1)
	a.winOneQuestion(a.fillLobby())
	a.islands[0].Erase("ann")
	a.pass(time.Second)
	a.exportHasGap(false)
}
