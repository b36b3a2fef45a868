package chat

import (
	"math"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

// longestWindow is the budget window of one second plus its maximum jitter.
const longestWindow = 1100 * time.Millisecond

// hosted returns a room with these rules, its host, and two members who have no pushes yet.
func hosted(t *testing.T, rules string) (w *gametest.World, host, ann, bob *gametest.Player) {
	w = gametest.New(t, Game())
	host, ann, bob = w.Player("host"), w.Player("ann"), w.Player("bob")
	host.SetRole("host")
	host.OK(lobby, "rules", gametest.JSON(rules))
	ann.OK(lobby, "join", nil)
	bob.OK(lobby, "join", nil)
	ann.Pushes()
	return w, host, ann, bob
}

func says(p *gametest.Player, texts ...string) (answers []string) {
	for _, s := range texts {
		answers = append(answers, p.OK(lobby, "say", text(s)).String())
	}
	return answers
}

const dropped = `{"offset":0,"dropped":true}`

func TestBudget_DropsExcessLines(t *testing.T) {
	w, host, ann, bob := hosted(t, `{"lines":2,"bytes":10}`)
	want(t, says(ann, "123456", "12345", "1234", "1"), []string{`{"offset":1}`, dropped, `{"offset":2}`, dropped})
	w.Advance(999 * time.Millisecond)
	w.Crash(game.Address{Topic: lobby})
	want(t, says(bob, "x"), []string{dropped})
	w.Advance(longestWindow)
	want(t, says(bob, "a", "b", "c"), []string{`{"offset":3}`, `{"offset":4}`, dropped})

	if got := len(bob.Pushes()); got != 4 {
		t.Errorf("%d pushes, want 4", got)
	}

	host.OK(lobby, "rules", nil)
	want(t, says(bob, "d"), []string{`{"offset":5}`})
}

func TestBudget_DefaultOnlyInHugeRooms(t *testing.T) {
	for _, c := range []struct {
		rules                 *rules
		members, lines, bytes int
	}{
		{nil, MaxUnsampled, math.MaxInt, math.MaxInt},
		{&rules{SlowSeconds: 5}, MaxUnsampled, math.MaxInt, math.MaxInt},
		{nil, MaxUnsampled + 1, defaultLines, defaultBytes},
		{&rules{Lines: 50}, MaxUnsampled + 1, 50, defaultBytes},
	} {
		if lines, bytes := (&room{Rules: c.rules}).budgetPerWindow(c.members); lines != c.lines || bytes != c.bytes {
			t.Errorf("budgetPerWindow = %d lines, %d bytes; want those of %+v", lines, bytes, c)
		}
	}
}

func TestRules_SetOnlyByHost(t *testing.T) {
	_, host, ann, _ := hosted(t, `{}`)
	ann.SetRole("")
	ann.Refused(protocol.CodeForbidden, lobby, "rules", nil)
	ann.Refused(protocol.CodeForbidden, lobby, "mute", muting{"bob", 5})
	for _, bad := range []string{`{"lines":-1}`, `{"words":[""]}`, `{"words":[" ! "]}`, `{"words":["` + strings.Repeat("x", 65) + `"]}`} {
		host.Refused(protocol.CodeInvalid, lobby, "rules", gametest.JSON(bad))
	}
}

func TestSlowModeAndMute_SurviveRejoin(t *testing.T) {
	w, host, ann, bob := hosted(t, `{"slow_seconds":5}`)
	says(ann, "hi")
	host.OK(lobby, "mute", muting{"bob", 60})
	for _, p := range []*gametest.Player{ann, bob} {
		p.OK(lobby, "leave", nil)
	}

	w.Advance(4999 * time.Millisecond)
	for _, p := range []*gametest.Player{ann, bob} {
		p.OK(lobby, "join", nil)
		p.Refused(protocol.CodeForbidden, lobby, "say", text("hi"))
	}

	w.Advance(time.Millisecond)
	says(ann, "hi")
	bob.Refused(protocol.CodeForbidden, lobby, "say", text("hi"))
	host.OK(lobby, "mute", muting{"bob", 0})
	says(bob, "hi")
}

func TestWordFilter(t *testing.T) {
	_, _, ann, _ := hosted(t, `{"words":["Spam"," ass ","笨蛋"]}`)
	for _, bad := range []string{"SPAMMER", "sp\u200bam", "ass", "you,Ass!", "你是笨蛋吗"} {
		ann.Refused(protocol.CodeInvalid, lobby, "say", text(bad))
	}
	says(ann, "first class", "spa m")
}

func TestRules_ExpireAfterLastMemberLeaves(t *testing.T) {
	w, _, ann, bob := hosted(t, `{"reactions":true}`)
	room := game.Address{Topic: lobby}
	ann.End()
	bob.End()
	w.Advance(hostedRoomExpiry - time.Minute)

	if w.State(room) == nil {
		t.Fatal("the rules were deleted before their expiry")
	}

	w.Advance(2 * time.Minute)
	if w.State(room) != nil {
		t.Error("the rules were not deleted after their expiry")
	}
}

func TestReactions_AreSummed(t *testing.T) {
	w, host, ann, bob := hosted(t, `{}`)
	ann.Refused(protocol.CodeForbidden, lobby, "react", reaction{0})
	host.OK(lobby, "rules", gametest.JSON(`{"reactions":true}`))
	host.Refused(protocol.CodeForbidden, lobby, "react", reaction{0})
	ann.Refused(protocol.CodeInvalid, lobby, "react", reaction{reactionKinds})
	ann.OK(lobby, "react", reaction{0})
	bob.OK(lobby, "react", reaction{0})
	bob.Cast(lobby, "react", reaction{reactionKinds - 1})
	w.Crash(game.Address{Topic: lobby})
	w.Advance(5 * time.Second)
	want(t, events(ann.Pushes()), []string{`0 reactions {"counts":[2,0,0,0,0,0,0,1]}`})

	ann.OK(lobby, "leave", nil)
	bob.OK(lobby, "leave", nil)
	w.Advance(5 * time.Second)
	ann.OK(lobby, "join", nil)
	ann.Pushes()
	ann.OK(lobby, "react", reaction{1})
	w.Advance(time.Second)
	want(t, events(ann.Pushes()), []string{`0 reactions {"counts":[2,1,0,0,0,0,0,1]}`})

	host.OK(lobby, "rules", nil)
	ann.Refused(protocol.CodeForbidden, lobby, "react", reaction{0})
	w.Advance(5 * time.Second)
	if timers := w.Timers(game.Address{Topic: lobby}); len(timers) > 0 {
		t.Errorf("Timers = %q, want none", timers)
	}
}
