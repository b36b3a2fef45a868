package trivia

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game/gametest"
	"gamed/protocol"
)

var hallRules = Rules{Kind: Points, IsManual: true, HasPages: true, HasLobby: true, HasFilter: true, HasExport: true}

func (h hall) arrive(player, nick string) {
	h.t.Helper()
	h.join(player)
	h.Player(player).OK(friday, "nick", nickname{nick})
	h.Advance(time.Second)
}

func (h hall) lacks(v fmt.Stringer, part string) {
	h.t.Helper()
	if strings.Contains(v.String(), part) {
		h.t.Errorf("got %s\nwant it not to contain %s", v, part)
	}
}

func TestLobby_ListsNewestNames(t *testing.T) {
	h := open(t, with(hallRules))
	h.Advance(time.Hour)
	for i := range 110 {
		h.arrive(fmt.Sprint("p", i), fmt.Sprint("N", i))
	}
	h.Advance(11 * time.Minute) // longer than an unused round lasts
	h.Crash(room0)
	h.has(h.does("stage", "{}"), `"names":[{"player":"p109","nick":"N109"},`, `"N70"}]`)
	h.status(`"N10"}]`)

	h.does("ban", `{"player":"p109"}`)
	h.Player("p108").OK(friday, "leave", nil)
	h.does("rename", `{"player":"p107","nick":"Kind"}`)
	h.has(h.Player("p107").OK(friday, "nick", nickname{"Rude"}), "Kind")
	h.Advance(time.Second)
	h.has(h.does("stage", "{}"), `"players":108`, `"names":[{"player":"p107","nick":"Kind"},`)
	h.lacks(h.last("p0", "stage"), "names")

	h.start()
	h.arrive("late", "Late")
	h.status(`"names":[{"player":"late"`)
	h.answer("p0", 1, 1)
	h.result()
	h.does("rename", `{"player":"p0","nick":"First"}`)
	h.has(h.does("stage", "{}"), `"rank":1,"player":"p0","nick":"First"`)
	h.me("p0", `"nick":"First"`, `"rank":1`)

	h.does("abort", "{}")
	h.Advance(time.Second)
	h.host.OK(friday, "open", with(hallRules).Payload())
	h.me("p109", `"nick":""`)
}

func TestLobby_ModerationDoesNotWaitForSlowPoll(t *testing.T) {
	h := open(t, with(hallRules))
	for i := range 1000 { // the slow poll takes 2.5 s
		h.join(fmt.Sprint("p", i))
	}
	h.arrive("ann", "Rude")
	h.start()
	h.Advance(time.Second)

	for range 4 {
		h.does("rename", `{"player":"ann","nick":"Kind"}`)
		h.Advance(peekEvery / 2)
	}
	h.status(`"nick":"Kind"`)
	h.Advance(time.Second)
	h.does("ban", `{"player":"ann"}`)
	h.Advance(time.Second)
	h.lacks(h.does("status", "{}"), "Kind")
	h.does("unban", `{"player":"ann"}`)
	h.Advance(time.Second)
	h.status(`"nick":"Kind"`)

	h.arrive("late", "Late")
	h.Advance(2 * time.Second)
	h.status(`"nick":"Late"`)
}

func TestNickname_DuplicatesGetTags(t *testing.T) {
	h := open(t, with(hallRules))
	namesakes := []string{"Ann", "ann.", "\u0410nn", "A\u200bnn", "Ａｎｎ", "Ann " + playerTag("p0")}
	for i, nick := range namesakes {
		h.arrive(fmt.Sprint("p", i), nick)
	}
	h.arrive("bob", "Bob")

	for range 2 { // in the lobby, and on the leaderboard
		for i := range namesakes {
			h.has(h.does("stage", "{}"), " "+playerTag(fmt.Sprint("p", i))+`"`, `"nick":"Bob"`)
		}
		h.host.Call(friday, "start", nil)
		h.result()
	}
	h.me("p0", `"nick":"Ann"`, playerTag("p0"))
}

func TestNickname_InvisibleIsRejected(t *testing.T) {
	h := open(t, three, "ann")
	for _, nick := range []string{"\u3164", "\u2800\u2800", "\u115f\u1160", "\uffa0\u200d", "\U0001d159", "a" + strings.Repeat("\u0301", 9)} {
		h.Player("ann").Refused(protocol.CodeInvalid, friday, "nick", nickname{nick})
	}
}

func TestLobby_WordFilter(t *testing.T) {
	h := open(t, three)
	h.arrive("ann", "Troll")
	rules := hallRules
	rules.BlockedWords = "troll, Mr Smith,*spam*"
	h.host.OK(friday, "open", with(rules).Payload())
	h.me("ann", `"nick":""`)

	for _, nick := range []string{"xxFUCKxx", "s h i t", "Sh1t", "BigAss", "shit99", "sh\u200bit", "a$$", "Scheiße", "Cabrón", "enculé",
		"a troll", "mr. smith", "Spammer", "Mr Smith", "f u c k e r", "Ass Hole", "xB1tches", "Big Ass", "\u0430ss"} {
		h.Player("ann").Refused(protocol.CodeForbidden, friday, "nick", nickname{nick})
	}
	for _, nick := range []string{"Anushka", "Yamashita", "Nazir", "Dickens", "Scunthorpe", "Monique", "Cassie", "Trolley", "Player 455",
		"Ana L", "Ana1", "Ana L.", "Anu S", "Sami Erdal", "sami erdal", "SamiErdal", "Sami-Erdal", "Mari Conti", "Wan K.", "José", "李明"} {
		h.Player("ann").OK(friday, "nick", nickname{nick})
	}
}

func TestLobby_LockRejectsOnlyNewPlayers(t *testing.T) {
	h := open(t, with(hallRules), "ann")
	h.does("lock", `{"locked":true}`)
	h.Player("ann").End()
	h.join("ann")
	h.arrive("eve", "Evelyn")
	h.Player("eve").OK(friday, "leave", nil)
	h.arrive("eve", "Evelyn")
	h.lacks(h.does("status", "{}"), "Evelyn")

	h.start()
	h.answer("ann", 1, 1)
	h.refused(protocol.CodeForbidden, "eve", 1, 1)
	h.me("eve", `"after_lock":true`)
	h.does("lock", `{"locked":false}`)
	h.answer("eve", 1, 1)
}

func TestClaimCode_VisibleOnlyToWinnerAndHost(t *testing.T) {
	h := open(t, with(hallRules), "ann", "bob")
	win := func() string {
		h.start()
		h.answer("ann", 1, 1)
		h.answer("bob", 1, 0)
		h.result()
		h.does("finish", "{}")
		h.Advance(5 * time.Second)
		return h.Player("ann").OK(friday, "me", nil).Text("claim")
	}

	code := win()
	h.status(`"claims":[{"player":"ann","nick":"ann","claim":"` + code + `"}]`)
	for _, event := range []string{"me", "stage", "join", "best"} {
		h.lacks(h.Player("bob").OK(friday, event, nil), "claim")
	}

	h.host.OK(friday, "open", with(hallRules).Payload())
	h.me("ann", code)
	if win() == code {
		t.Error("two shows have the same claim code")
	}
}

func TestLobbyAndPaceOnIslands(t *testing.T) {
	a := newArchipelago(t, 2, 2)
	a.pass(time.Second)
	a.host.OK(a.topic, "open", paced(Pace{Reading: 3, ClosesWhenDone: true}).Payload())
	a.pass(time.Second)
	ann := a.join(a.islands[0].World, "ann")
	bob := a.join(a.islands[1].World, "bob")
	for _, f := range []fan{ann, bob} {
		f.OK(f.topic, "nick", nickname{"Sam"})
	}
	a.does("lock", `{"locked":true}`)
	a.pass(5 * time.Second)
	a.has(ann.OK(a.topic, "stage", gametest.JSON("{}")), "Sam "+playerTag("ann"), "Sam "+playerTag("bob"))
	a.has(a.join(a.islands[0].World, "eve").me(), "after_lock")

	a.does("rename", `{"player":"bob","nick":"Bob"}`)
	a.does("start", "{}")
	a.await("question")
	ann.answer(1, 1)
	a.pass(3 * time.Second)
	bob.answer(1, 1)
	if took := a.await("result"); took > 3*time.Second {
		t.Errorf("the result came %v after the last answer, want at most 3s", took)
	}

	a.does("next", "{}")
	a.await("question")
	a.does("close", "{}")
	a.await("result")
	a.does("next", "{}")
	a.does("skip", `{"q":3}`) // during the reading time
	if took := a.await("result"); took > 3*time.Second {
		t.Errorf("skip took %v, want at most 3s", took)
	}

	a.does("finish", "{}")
	a.await("over")
	a.has(a.does("status", "{}"), `"nick":"Bob"`, `"claim":"`+ann.me().Text("claim")+`"`)
}
