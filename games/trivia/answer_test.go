package trivia

import (
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/internal/part"
	"gamed/protocol"
)

func TestAnswer_OrderOfRejections(t *testing.T) {
	h := open(t, three, "ann", "bob")
	h.Player("zoe").Refused(protocol.CodeForbidden, friday, "answer", nil)
	h.refused(protocol.CodeForbidden, "zoe", 1, 99) // "not a member" is checked first
	h.refused(protocol.CodeTooLate, "ann", 1, 99)   // no question is open
	h.start()
	h.join("late")
	h.refused(protocol.CodeInvalid, "late", 1, 3) // "no such choice" is checked before "out"
	h.refused(protocol.CodeInvalid, "ann", 1, -1)
	h.refused(protocol.CodeInvalid, "ann", 7, 3)  // "no such choice" is checked before "another question"
	h.refused(protocol.CodeOut, "late", 1, 0)     // only watching
	h.refused(protocol.CodeOut, "late", 7, 0)     // "out" is checked before "another question"
	h.refused(protocol.CodeTooLate, "ann", 0, 0)  // another question
	h.refused(protocol.CodeTooLate, "ann", -5, 0) // a negative question number
	h.refused(protocol.CodeTooLate, "ann", 3, 0)  // a later question
	h.answer("ann", 1, 1)                         // rejected answers do not count, so this one is accepted
	h.refused(protocol.CodeInvalid, "ann", 1, 3)  // "no such choice" is checked before the repeat

	for _, again := range []int64{0, 1, 2} {
		if got := h.Player("ann").OK(friday, "answer", reply(1, again)).String(); got != `{"q":1,"choice":1}` {
			t.Errorf("second answer %d: %s, want the first one's reply", again, got)
		}
	}

	h.answer("bob", 1, 0)
	h.result()
	if got := h.Player("bob").Push("result").Ints("counts"); got[0] != 1 || got[1] != 1 || got[2] != 0 {
		t.Errorf("counts = %v, want [1 1 0]: only a player's first answer counts", got)
	}

	h.answer("bob", 1, 0) // the repeat is checked before "out"
	h.refused(protocol.CodeOut, "bob", 2, 0)
	h.pause()
	h.refused(protocol.CodeOut, "bob", 2, 0)
	h.answer("ann", 1, 1) // gets the reply of the first answer
	h.answer("ann", 2, 1)
}

func TestAnswer_RejectedAfterClose(t *testing.T) {
	h := open(t, three, "ann", "bob", "cat")
	h.start()
	h.Advance(10*time.Second + crowd.NetworkAllowance - time.Millisecond)
	h.answer("ann", 1, 1)
	h.Advance(time.Millisecond)
	h.refused(protocol.CodeOut, "bob", 1, 1)
	h.refused(protocol.CodeTooLate, "ann", 2, 99) // no question is open, so the choice is not checked
	h.answer("ann", 1, 1)                         // a repeat gets its reply at any time
	h.refused(protocol.CodeTooLate, "ann", 2, 0)  // not asked yet

	if got := h.Player("cat").Push("result").String(); got != `trivia:friday result {"q":1,"answer":1,"counts":[0,1,0],"alive":1}` {
		t.Errorf("result = %s, want only ann counted and alive", got)
	}
}

func TestJoin_ReturnsOpenQuestionAndOwnAnswer(t *testing.T) {
	h := open(t, three, "ann", "bob")
	h.joinSees("ann", `{"phase":"lobby","players":2,"alive":true,"offset":0}`)
	h.start()
	h.answer("ann", 1, 2)
	h.Advance(4 * time.Second)
	question := `"question":{"q":1,"of":3,"text":"one?","choices":["a","b","c"],"closes_in_ms":6000}`
	h.joinSees("ann", `{"phase":"question","players":2,"alive":true,"offset":1,`+question+`,"answer":2}`)
	h.joinSees("bob", `{"phase":"question","players":2,"alive":true,"offset":1,`+question+`}`)
	h.joinSees("late", `{"phase":"question","players":3,"alive":false,"offset":1,`+question+`}`)
	h.Advance(6*time.Second + crowd.NetworkAllowance)
	h.joinSees("ann", `{"phase":"result","players":3,"alive":false,"offset":2}`)
	h.Player("bob").End()
	h.joinSees("ann", `{"phase":"result","players":2,"alive":false,"offset":2}`)
}

func TestJoin_LatePlayersOnlyWatch(t *testing.T) {
	h := open(t, three, "ann")
	h.start()
	h.join("late")
	h.refused(protocol.CodeOut, "late", 1, 1)
	h.answer("ann", 1, 1)
	h.result()
	h.sees("late", `trivia:friday result {"q":1,"answer":1,"counts":[0,1,0],"alive":1}`) // no verdict comes
	h.pause()
	h.refused(protocol.CodeOut, "late", 2, 0)
	h.sees("late", `trivia:friday question {"q":2,"of":3,"text":"two?","choices":["a","b"],"closes_in_ms":10000}`)
}

func TestLeave_ForfeitsNothing(t *testing.T) {
	h := open(t, three, "ann", "bob", "cat")
	h.Player("cat").OK(friday, "leave", nil)
	h.join("cat") // in the lobby players may come and go
	h.start()

	for _, name := range []string{"ann", "bob", "cat"} {
		h.answer(name, 1, 1)
	}
	if got := h.Player("bob").OK(friday, "leave", nil).String(); got != "{}" {
		t.Errorf("leave = %s, want {}", got)
	}

	h.Player("cat").End()
	h.Player("bob").Refused(protocol.CodeForbidden, friday, "leave", nil)
	h.refused(protocol.CodeForbidden, "bob", 1, 1)
	h.forget("bob", "cat")
	h.result()

	if got := h.Player("ann").Push("result").String(); got != `trivia:friday result {"q":1,"answer":1,"counts":[0,3,0],"alive":3}` {
		t.Errorf("result = %s, want all three players counted and alive", got)
	}

	h.joinSees("bob", `{"phase":"result","players":2,"alive":true,"offset":2}`)
	h.pause()
	h.answer("bob", 2, 0)
	h.result()
	h.sees("cat")
	h.joinSees("cat", `{"phase":"result","players":3,"alive":false,"offset":4}`) // a missing answer also eliminates a non-member
}

func TestMalformedPayloads(t *testing.T) {
	h := open(t, three, "ann")
	h.start()
	ann := h.Player("ann")
	for _, bad := range []string{`{"q":1}`, `{"choice":1}`, `{"q":"1","choice":1}`, `{"q":1,"choice":1.5}`, `[1,1]`} {
		ann.Refused(protocol.CodeInvalid, friday, "answer", gametest.JSON(bad))
	}

	ann.Refused(protocol.CodeInvalid, friday, "answer", nil)
	ann.Refused(protocol.CodeInvalid, friday, "join", gametest.JSON(`7`))
	ann.Refused(protocol.CodeInvalid, friday, "leave", gametest.JSON(`7`))
	ann.Refused(protocol.CodeNotFound, friday, "cheat", nil)
	ann.Refused(protocol.CodeNotFound, "trivia:", "join", nil)
	ann.OK(friday, "answer", gametest.JSON(`{"q":1,"choice":1,"sure":true}`))
}

// A part that has missed the standing of the new show must not reply with its answer from the previous show.
func TestAnswer_AheadOfNextShow(t *testing.T) {
	h := open(t, Show{Questions: three.Questions[:1]}, "ann", "bob")
	h.start()
	h.answer("ann", 1, 0)
	h.answer("bob", 1, 2)
	h.result()
	h.LoseStandings(func(player string) bool { return player == "ann" })
	h.host.OK(friday, "open", three.Payload())
	h.start()
	h.answer("ann", 1, 1)
}

func TestTextCommands(t *testing.T) {
	h := open(t, three, "ann")
	ann := h.Player("ann")
	if code, _ := ann.Type("join " + friday); code != protocol.CodeOK {
		t.Fatalf("join = %s, want ok", code)
	}

	for _, bad := range []string{"answer", "answer x", "answer 0", "answer 1"} { // no question was asked yet
		if code, _ := ann.Type(bad); code != protocol.CodeInvalid {
			t.Errorf("Type(%q) = %s, want invalid", bad, code)
		}
	}

	h.start()
	if code, p := ann.Type("answer 2"); code != protocol.CodeOK || string(p) != string(game.Encode(reply(1, 1))) {
		t.Errorf("answer 2: %s % x, want the second choice of question 1", code, p)
	}

	h.Player("late").Type("join " + friday)
	if code, _ := h.Player("late").Type("answer 1"); code != protocol.CodeOut { // word mode knows the question from the reply to join
		t.Errorf("answer of a late joiner = %s, want out", code)
	}
}

func TestShow_RejectsUnauthorizedCallers(t *testing.T) {
	h := open(t, three, "ann")
	for _, event := range []string{"standing", "credit", part.StandingEvent} {
		h.Player("ann").Refused(protocol.CodeNotFound, friday, event, nil)
	}

	for _, from := range []game.Address{{Topic: "chat:x"}, {Player: "ann", Topic: "trivia:other"}} {
		for _, event := range []string{"join", "leave", part.StandingEvent, "open", "start"} {
			if code, _ := h.Call(from, room0, event, nil); code != protocol.CodeForbidden {
				t.Errorf("Call from %v: %s = %s, want forbidden", from, event, code)
			}
		}
	}

	if code, _ := h.Call(room0, part0("ann"), "answer", reply(1, 1)); code != protocol.CodeForbidden {
		t.Errorf("answer sent by the room = %s, want forbidden", code)
	}
}

// A client may get the push of a question before its player part gets the standing.
func TestAnswer_AheadOfStanding(t *testing.T) {
	h := open(t, three, "ann", "bob")
	deaf := func(player string) bool { return player == "ann" }
	h.LoseStandings(deaf)
	h.start()
	h.answer("ann", 1, 1)
	h.answer("bob", 1, 1)
	h.LoseStandings(func(player string) bool {
		return player == "ann" && len(h.Timers(room0)) > 0 && h.Timers(room0)[0] == "next"
	})
	h.result()
	h.Advance(time.Second) // the room has to resend the question's standing; ann's part then misses that of the result
	h.LoseStandings(deaf)
	h.pause()
	h.forget("ann")
	h.refused(protocol.CodeInvalid, "ann", 2, 5)
	h.sees("ann", `- verdict {"topic":"trivia:friday","q":1,"correct":true,"alive":true}`)
	h.answer("ann", 2, 0)
	h.LoseStandings(nil)
	h.result()
	h.Advance(time.Second)

	if got := h.Player("bob").Push("result"); got.Int("alive") != 2 {
		t.Errorf("first result = %s, want 2 alive", got)
	}
	if got := h.Player("bob").Push("result").String(); got != `trivia:friday result {"q":2,"answer":0,"counts":[1,0],"alive":1}` {
		t.Errorf("second result = %s, want only ann counted and alive", got)
	}
}

// A part that has missed the opening of a question learns of it later, when the room resends its standing or when the part
// catches up. The delay must neither reject a timely answer nor give more points.
func TestQuestion_UnsavedKeepsItsClock(t *testing.T) {
	for _, isRepeated := range []bool{true, false} {
		h := open(t, with(Rules{Kind: Points}), "ann", "bob", "cat", "dan")
		h.LoseStandings(func(string) bool { return true }) // as if the parts had crashed
		h.start()
		h.Advance(5 * time.Second)

		if isRepeated {
			h.LoseStandings(func(player string) bool { return player == "dan" })
			h.Crash(room0)
		}

		h.answer("ann", 1, 1)
		h.Advance(5*time.Second + crowd.NetworkAllowance/2) // bob got the question later than the room sent it
		h.answer("bob", 1, 1)
		h.LoseStandings(nil)
		h.Advance(2 * time.Second)
		h.refused(protocol.CodeTooLate, "cat", 1, 1)
		h.me("ann", `"points":750`)
		h.me("bob", `"points":500`)
	}
}

// A client retries join when the reply was lost. That neither makes a player late, nor lets a latecomer in.
func TestJoin_IsIdempotent(t *testing.T) {
	h := open(t, three, "ann", "bob", "cat")
	h.Player("cat").OK(friday, "leave", nil)
	h.start()
	h.Player("bob").OK(friday, "leave", nil)
	h.join("ann", "bob", "bob", "late", "late")
	h.answer("ann", 1, 1)
	h.answer("bob", 1, 1)
	h.refused(protocol.CodeOut, "late", 1, 1)
	h.result()
	h.pause()
	h.join("cat")
	h.sees("cat") // no verdict comes
	h.refused(protocol.CodeOut, "cat", 2, 0)
}

// A member who reconnects gets the questions again. Each reports how long it is still open now, 0 when it is closed.
func TestQuestion_ReplayedWithRemainingTime(t *testing.T) {
	h := open(t, three, "ann", "bob")
	h.Player("bob").Drop()
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.pause()
	h.Advance(4 * time.Second)
	h.Player("bob").Resume()

	for _, want := range []string{
		`{"q":1,"of":3,"text":"one?","choices":["a","b","c"],"closes_in_ms":0}`,
		`{"q":2,"of":3,"text":"two?","choices":["a","b"],"closes_in_ms":6000}`,
	} {
		if got := h.Player("bob").Push("question").Value.String(); got != want {
			t.Errorf("replayed question = %s, want %s", got, want)
		}
	}
}

// The finale leaves out a player who has never answered. A first press that arrives just then is late, like anybody else's.
func TestAnswer_FirstPressAfterLastQuestionIsTooLate(t *testing.T) {
	for _, rules := range []Rules{{Kind: Points}, {Lives: 1}} {
		show := with(rules)
		show.Questions = show.Questions[:1]
		h := open(t, show, "ann", "bob")
		h.start()
		h.answer("ann", 1, 1)
		h.result()
		h.refused(protocol.CodeTooLate, "bob", 1, 1)
		h.pause()
		h.me("bob", `"role":"watching"`)
		h.refused(protocol.CodeTooLate, "bob", 1, 1)
	}
}
