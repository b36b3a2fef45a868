package trivia

import (
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/protocol"
)

func with(rules Rules) Show {
	show := three
	show.Rules = rules
	return show
}

func (h hall) does(event, payload string) gametest.Value {
	h.t.Helper()
	return h.host.OK(friday, event, gametest.JSON(payload))
}

// has checks that the text of a value contains all the parts.
func (h hall) has(v fmt.Stringer, parts ...string) {
	h.t.Helper()
	for _, want := range parts {
		if !strings.Contains(v.String(), want) {
			h.t.Errorf("got %s\nwant it to contain %s", v, want)
		}
	}
}

func (h hall) me(player string, parts ...string) {
	h.t.Helper()
	h.has(h.Player(player).OK(friday, "me", nil), parts...)
}

func (h hall) status(parts ...string) { h.t.Helper(); h.has(h.does("status", "{}"), parts...) }

// last returns the newest push of an event.
func (h hall) last(player, event string) gametest.Push {
	h.t.Helper()
	for _, p := range slices.Backward(h.Player(player).Pushes()) {
		if p.Event == event {
			return p
		}
	}
	h.t.Fatalf("%s received no push %s", player, event)
	return gametest.Push{}
}

// exported reads all pages of the export, and returns its rows by player.
func (h hall) exported() map[string]string {
	h.t.Helper()
	var text strings.Builder
	for page := h.does("export", "{}"); ; page = h.host.OK(friday, "export", page.Value("next").Payload) {
		text.WriteString(page.Text("csv"))
		if !page.Has("next") {
			break
		}
	}

	records, err := csv.NewReader(strings.NewReader(text.String())).ReadAll()
	rows := map[string]string{}
	for _, r := range records {
		rows[r[0]] = strings.Join(r[1:], ",")
	}
	if err != nil || len(rows) != len(records) {
		h.t.Fatalf("the export has %d rows for %d players (error %v), want one row each", len(records), len(rows), err)
	}
	return rows
}

func TestPointsRanksAndExport(t *testing.T) {
	h := open(t, with(Rules{Kind: Points, Places: 2, HasExport: true}), "ann", "bob", "cat", "dan")
	h.Player("ann").OK(friday, "nick", nickname{" अनुष्का  शर्मा "})
	h.Player("bob").OK(friday, "nick", nickname{`=cmd("a",1);+1`})
	h.start()
	h.answer("ann", 1, 1)
	h.Advance(5 * time.Second)
	h.answer("bob", 1, 1)
	h.answer("dan", 1, 1)
	h.answer("cat", 1, 0)
	h.Advance(5*time.Second + crowd.NetworkAllowance)
	h.me("ann", `"points":1000,"gained":1000`, `"rank":1,"ranked":4`)
	h.me("dan", `"points":750`, `"rank":2`)
	h.me("cat", `"role":"playing"`, `"points":0`, `"rank":4`)
	h.Player("dan").End()
	h.join("late")
	h.pause()
	h.answer("late", 2, 0)
	h.answer("cat", 2, 0)
	h.answer("bob", 2, 0)
	h.Crash(part0("bob"))
	h.Crash(room0)
	h.result()
	h.has(h.Player("cat").OK(friday, "best", nil), `{"rank":1,"player":"bob"`,
		`{"rank":2,"player":"ann","nick":"अनुष्का शर्मा","points":1000}`,
		`{"rank":2,"player":"late"`)
	if got, want := h.exported()["dan"], ",playing,750,0,B,1,5000,750,,,,,,,,,0,0,0"; got != want {
		t.Errorf("during the show, dan's row = %s, want %s", got, want)
	}
	h.pause()
	h.Advance(2 * time.Second)
	h.answer("late", 3, 2)
	h.Advance(time.Minute)
	h.has(h.last("cat", "winners"), `{"count":2,"share":50,"names":["late","bob"]}`)
	h.holds("bob", 50)
	h.holds("ann", 0)

	rows := h.exported()
	for player, want := range map[string]string{
		"ann":  "अनुष्का शर्मा,placed,1000,0,B,1,0,1000,,,,,,,,,0,0,0",
		"bob":  `'=cmd("a",1);'+1,winner,1750,50,B,1,5000,750,A,1,0,1000,,,,,0,0,0`,
		"cat":  ",placed,1000,0,A,0,5000,0,A,1,0,1000,,,,,0,0,0",
		"dan":  ",placed,750,0,B,1,5000,750,,,,,,,,,0,0,0",
		"late": ",winner,1900,50,,,,,A,1,0,1000,C,1,2000,900,0,0,0",
	} {
		if rows[player] != want {
			t.Errorf("row of %s = %s\nwant %s", player, rows[player], want)
		}
	}
	h.Player("ann").Refused(protocol.CodeForbidden, friday, "export", nil)
}

func TestExport_ManyPages(t *testing.T) {
	show := with(Rules{HasExport: true})
	show.Questions = slices.Repeat(show.Questions[:1], 250)
	h := open(t, show)
	for i := range 3500 {
		h.join(fmt.Sprint("p", i))
	}

	h.start()
	h.does("abort", "{}")
	h.Advance(time.Second)
	all := cursor{Width: 1 << 50, Version: h.does("questions", "{}").Text("version")}
	if !h.host.OK(friday, "export", all).Has("next") {
		t.Error("all rows fit into one page, so the test proves nothing")
	}
	if rows := h.exported(); len(rows) != 3501 {
		t.Errorf("exported rows = %d, want 3501 including the header", len(rows))
	}
}

func TestRules_LivesPollsAndMultipleCorrectAnswers(t *testing.T) {
	show := with(Rules{Lives: 1, HasExport: true})
	show.Questions = append([]Question{
		{Text: "like it?", Choices: []string{"a", "b"}, IsPoll: true, Seconds: 10},
		{Text: "even?", Choices: []string{"1", "2", "4"}, Answers: []int{1, 2}, Seconds: 10, Explanation: "both"},
	}, three.Questions[:1]...)
	h := open(t, show, "ann", "bob", "cat")
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.has(h.last("cat", "result"), `{"q":1,"answer":-1,"counts":[0,1],"alive":3}`)
	h.join("late") // has missed nothing that counts
	h.pause()
	h.answer("ann", 2, 1)
	h.answer("late", 2, 2)
	h.answer("bob", 2, 0)
	h.result()
	h.has(h.last("cat", "result"), `"answer":1,"counts":[1,1,1],"alive":4,"answers":[1,2],"explanation":"both"`)
	h.me("bob", `"role":"playing"`, `"lives":0`)
	h.pause()
	h.answer("bob", 3, 1)
	h.Advance(time.Minute)
	h.me("cat", `"role":"eliminated"`)
	h.has(h.last("cat", "winners"), `{"count":3,"share":33,"names":["ann","bob","late"]}`)
	if row := h.exported()["ann"]; !strings.HasPrefix(row, ",winner,0,33,B,,") {
		t.Errorf("ann's row = %s, want a winner whose poll answer is neither correct nor wrong", row)
	}
}

func TestHost_LeadsShow(t *testing.T) {
	h := open(t, with(Rules{HasPages: true, IsManual: true}), "ann", "bob")
	for _, event := range []string{"next", "pause", "resume", "close", "skip", "correct", "ban", "approve", "abort", "status"} {
		h.Player("ann").Refused(protocol.CodeForbidden, friday, event, nil)
	}

	h.status(`"phase":"lobby"`, `"next":{"text":"one?"`)
	h.start()
	h.answer("ann", 1, 1)
	h.answer("bob", 1, 0)
	h.Advance(time.Second)

	if stage := h.Player("eve").OK(friday, "stage", nil); stage.Int("answered") != 2 || strings.Contains(stage.String(), `"answer"`) {
		t.Errorf("public stage = %s, want 2 answered and the correct answer hidden", stage)
	}

	h.does("close", `{"q":1}`)
	h.Advance(time.Hour)
	h.has(h.last("bob", "stage"), `"phase":"result"`, `"alive":1`)
	h.does("correct", `{"q":1,"answers":[0]}`)
	h.has(h.last("bob", "verdict"), `"correct":true,"alive":true`)
	h.me("ann", `"role":"eliminated"`)
	h.does("correct", `{"q":1,"answers":[]}`)
	h.has(h.last("bob", "result"), `"answer":-1,"counts":[1,1,0],"alive":2`)
	h.host.Refused(protocol.CodeConflict, friday, "skip", gametest.JSON(`{"q":1}`)) // a late press
	h.does("skip", `{"q":2}`)
	h.host.Refused(protocol.CodeConflict, friday, "skip", gametest.JSON(`{"q":2}`)) // a second press
	h.Crash(room0)
	h.does("next", `{"q":2}`)
	h.has(h.last("bob", "question"), `"q":3`)
	h.answer("ann", 3, 0)
	h.does("skip", `{"q":3}`)
	h.Advance(crowd.NetworkAllowance)
	h.refused(protocol.CodeTooLate, "bob", 3, 2)
	h.host.Refused(protocol.CodeTooLate, friday, "correct", gametest.JSON(`{"q":1,"answers":[1]}`))
	h.does("next", "{}")
	h.Advance(time.Second)
	h.has(h.Player("bob").OK(friday, "join", nil), `"winners":{"count":2,"share":50`)
	h.me("bob", `"role":"winner"`, `"prize":50`)
}

func TestPauseAndAbort(t *testing.T) {
	h := open(t, three, "ann")
	h.start()
	h.does("pause", "{}")
	h.answer("ann", 1, 1)
	h.Advance(time.Hour)
	h.status(`"phase":"result","q":1`, `"paused":true`)
	h.does("resume", "{}")
	h.pause()
	h.does("abort", "{}")
	h.refused(protocol.CodeOut, "ann", 2, 0)
	h.Advance(time.Hour)
	h.has(h.last("ann", "winners"), `{"count":0,"share":0,"names":[],"aborted":true}`)
	h.holds("ann", 0)
}

func TestPrize_WaitsForHost(t *testing.T) {
	show := with(Rules{Kind: Points, NeedsApproval: true})
	show.Questions = show.Questions[:1]
	h := open(t, show, "cheat", "ann", "bob", "troll")
	h.does("ban", `{"player":"troll"}`)
	h.start()
	h.refused(protocol.CodeOut, "troll", 1, 1)

	for _, name := range []string{"cheat", "ann", "bob"} {
		h.answer(name, 1, 1)
		h.Advance(time.Second)
	}

	h.Advance(time.Minute)
	h.Player("ann").End()
	h.Advance(4 * time.Hour)
	h.status(`"phase":"approval"`, `"names":["cheat"]`)
	h.holds("cheat", 0)
	h.does("ban", `{"player":"cheat"}`)
	h.me("bob", `"rank":2,"ranked":2`)
	h.does("approve", `{"prize":120}`)
	h.Advance(5*time.Second + payoutPollMax)
	h.has(h.last("bob", "winners"), `{"count":1,"share":120,"names":["ann"]}`)
	h.holds("ann", 120)
	h.holds("cheat", 0)
	h.holds("bob", 0)
}

func TestVideoDelay(t *testing.T) {
	h := open(t, with(Rules{Kind: Points, Delay: 20, RewardsSpeed: true}), "hall", "far", "liar")
	h.start()
	h.has(h.last("far", "question"), fmt.Sprintf(`"closes_in_ms":10000,"at":%d`, h.Now().UnixMilli()))
	h.Advance(2 * time.Second)
	h.answer("hall", 1, 1)
	h.Advance(20 * time.Second)
	h.Player("far").OK(friday, "answer", choice{Q: 1, Choice: 1, Delay: 20 * time.Second})
	h.Player("liar").OK(friday, "answer", choice{Q: 1, Choice: 1, Delay: time.Hour})
	h.Advance(8*time.Second + crowd.NetworkAllowance - time.Millisecond)
	h.sees("far") // the correct answer is still secret
	h.Advance(time.Millisecond)

	for _, name := range []string{"hall", "far", "liar"} {
		h.me(name, `"points":900`)
	}
}

func TestVideoDelay_DisablesSpeedPoints(t *testing.T) {
	h := open(t, with(Rules{Kind: Points, Delay: 20}), "slow")
	h.start()
	h.Advance(29 * time.Second)
	h.answer("slow", 1, 1)
	h.Advance(2 * time.Second)
	h.me("slow", `"points":1000`)
}

// The show waits once for players who cannot be reached. It does not eliminate them, and never pays more than the prize.
func TestShow_ToleratesUnreachablePlayers(t *testing.T) {
	h := open(t, three, "ann", "bob", "gone")
	h.Silence("gone")
	h.start()
	h.answer("ann", 1, 1)
	h.answer("bob", 1, 1)
	h.result()
	h.Advance(tallyTimeout - time.Second)
	h.status(`"phase":"question"`) // the clock was stopped for tallyTimeout
	h.Advance(2 * time.Second)
	h.has(h.last("ann", "result"), `"counts":[0,2,0],"alive":2,"uncounted":1`)
	h.pause()
	h.answer("ann", 2, 0)
	h.answer("bob", 2, 0)
	h.result()
	h.has(h.last("ann", "result"), `"q":2`, `"uncounted":1`)
	h.Silence()
	h.pause()

	for _, name := range []string{"ann", "bob", "gone"} {
		h.answer(name, 3, 2)
	}

	h.result()
	h.Silence("bob")
	h.Advance(time.Minute)
	h.holds("ann", 0) // a finalist is uncounted, so the host decides
	h.does("approve", "{}")
	h.Advance(time.Minute)
	h.has(h.last("ann", "winners"), `{"count":2,"share":50,"names":["ann","gone"],"uncounted":1}`)
	h.Silence()
	h.join("bob")
	h.holds("gone", 50)
	h.holds("bob", 0)
}

func TestPayout_UnreachableWinnerPaidAfterNextShow(t *testing.T) {
	h := open(t, Show{Questions: three.Questions[:1], Prize: 100, NeedsApproval: true}, "ann", "gone")
	h.start()
	h.answer("ann", 1, 1)
	h.answer("gone", 1, 1)
	h.result()
	h.Silence("gone")
	h.does("approve", "{}")
	h.Advance(time.Minute)
	h.holds("gone", 0)
	h.host.OK(friday, "open", three.Payload())
	h.Silence()
	h.start()
	h.holds("gone", 50)
	h.holds("ann", 50)
}

func TestExport_ReportsIncomplete(t *testing.T) {
	h := open(t, Show{Questions: three.Questions[:1], Prize: 100, NeedsApproval: true, HasExport: true}, "ann", "gone")
	h.start()
	h.answer("ann", 1, 1)
	h.answer("gone", 1, 1)
	h.Advance(time.Minute)
	h.Silence("gone")
	h.does("approve", "{}")
	h.Advance(10 * time.Minute)
	h.has(h.last("ann", "winners"), `"count":2`)
	h.has(h.does("export", "{}"), `"incomplete":true`, "(players whose nodes did not reply),,unreachable")
	h.Silence()
	h.Advance(time.Minute)
	h.holds("gone", 50)

	if row := h.exported()["gone"]; !strings.HasPrefix(row, ",winner,0,50,") {
		t.Errorf("exported row = %s, want a winner with a prize of 50", row)
	}
}

func TestHost_LateJoinMakesNobodyElseLate(t *testing.T) {
	h := open(t, three, "ann")
	h.start()
	h.host.OK(friday, "join", nil)
	h.does("ban", `{"player":"troll"}`)
	h.answer("ann", 1, 1)
}

func TestLeader_WinsWhileAbsentAtEnd(t *testing.T) {
	h := open(t, Show{Questions: three.Questions[:1], Prize: 100, Pause: 3, Kind: Points}, "ann", "idle")
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.Player("ann").End()
	h.Advance(time.Minute)
	h.holds("ann", 100)
	h.join("ann")
	h.me("ann", `"role":"winner"`, `"rank":1`)
}

func TestNicknames(t *testing.T) {
	h := open(t, three, "ann")
	for _, bad := range []string{"", " ", "\u200b", "a\u202eb", "a\x00", strings.Repeat("x", 31)} {
		h.Player("ann").Refused(protocol.CodeInvalid, friday, "nick", nickname{bad})
	}
	for _, good := range []string{"🦊", "李小龍", "علی\u200cرضا", "Ann"} {
		h.has(h.Player("ann").OK(friday, "nick", nickname{good}), good[:3])
	}
	h.start()
	h.answer("ann", 1, 1)
	h.has(h.Player("ann").OK(friday, "nick", nickname{"other"}), "Ann")
}

// The part of an eliminated player commits nothing for later questions. It must still be out after a crash and a correction.
func TestEliminatedPlayer_StaysOutAfterCrash(t *testing.T) {
	h := open(t, three, "ann", "out")
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.pause()
	h.answer("ann", 2, 0)
	h.result()
	h.Crash(part0("out"))
	h.forget("out")
	h.does("correct", `{"q":2,"answers":[0,1]}`)
	h.pause()
	h.refused(protocol.CodeOut, "out", 3, 2)

	for _, p := range h.Player("out").Pushes() {
		if p.Event == "verdict" {
			t.Errorf("the eliminated player received a second verdict: %s", p)
		}
	}
}
