package trivia

import (
	"testing"
	"time"

	"gamed/protocol"
)

func TestUnban_RestoresPoints(t *testing.T) {
	h := open(t, with(hallRules), "joann")
	h.arrive("ann", "Annie")
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.does("ban", `{"player":"joann"}`)
	h.does("ban", `{"player":"ann"}`)
	h.has(h.does("banned", "{}"), `"nick":"Annie"`, `"total":2`)
	h.does("next", "{}")
	h.refused(protocol.CodeOut, "ann", 2, 0)

	h.does("unban", `{"player":"ann"}`)
	h.has(h.last("ann", "me"), `"role":"playing"`, `"points":1000`)
	h.answer("ann", 2, 0)
	h.status(`"banned":["joann"]`)
}

func TestUnban_RevivesNobody(t *testing.T) {
	h := open(t, three, "ann", "bob")
	h.start()
	h.join("late")
	h.answer("ann", 1, 1)
	h.result()
	for player, role := range map[string]string{"ann": "playing", "bob": "eliminated", "late": "watching"} {
		h.does("ban", `{"player":"`+player+`"}`)
		h.does("unban", `{"player":"`+player+`"}`)
		h.me(player, role)
	}
}

func TestUnban_DuringApprovalRestoresPrize(t *testing.T) {
	for _, isBannedBeforeCount := range []bool{true, false} {
		rules := hallRules
		rules.NeedsApproval = true
		h := open(t, with(rules), "ann", "bob")
		h.start()
		h.answer("ann", 1, 1)
		h.Advance(5 * time.Second)
		h.answer("bob", 1, 1)
		h.result()
		if isBannedBeforeCount {
			h.does("ban", `{"player":"ann"}`)
		}
		h.does("finish", "{}")
		h.Advance(time.Second)
		for _, event := range []string{"ban", "unban"} { // in between, there is no winner
			h.does(event, `{"player":"bob"}`)
			h.does(event, `{"player":"ann"}`)
			h.Advance(time.Second)
		}

		h.does("approve", "{}")
		h.Advance(5 * time.Second)
		h.status(`"phase":"over"`)
		h.holds("ann", 100)
		h.holds("bob", 0)
	}
}

func TestUnban_AndNextNeedNotWaitForRanks(t *testing.T) {
	a := newArchipelago(t, 2, 2)
	a.pass(time.Second)
	a.host.OK(a.topic, "open", with(hallRules).Payload())
	a.pass(time.Second)
	ann := a.join(a.islands[0].World, "ann")
	a.does("start", "{}")
	a.await("result")

	a.does("ban", `{"player":"ann"}`)
	a.does("unban", `{"player":"ann"}`)
	a.does("next", "{}")
	a.await("question")
	a.pass(time.Second)
	ann.answer(2, 0)
}

func TestUnban_OfOnlyFinalistWhoWasRemovedBeforeTheCount(t *testing.T) {
	rules := hallRules
	rules.NeedsApproval = true
	h := open(t, with(rules), "ann")
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.does("ban", `{"player":"ann"}`)
	h.does("finish", "{}")
	h.Advance(time.Second)

	h.does("unban", `{"player":"ann"}`)
	h.Advance(time.Second)
	h.does("approve", "{}")
	h.Advance(5 * time.Second)
	h.holds("ann", 100)
}
