package trivia

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

var hosted = Rules{Kind: Points, HasPages: true, HasExport: true, HasLobby: true}

func (h hall) pushesOf(player, event string) (texts []string) {
	for _, p := range h.Player(player).Pushes() {
		if p.Event == event {
			texts = append(texts, p.String())
		}
	}
	return texts
}

func TestQuestion_OnlyTheAnswerChangesThePart(t *testing.T) {
	show := with(hosted)
	show.Questions = slices.Repeat(show.Questions[:1], 30)
	h := open(t, show, "ann", "idle")
	idle := h.State(part0("idle"))
	h.start()

	size := 0
	for q := int64(1); q < 30; q++ {
		h.answer("ann", q, 1)
		answered := h.State(part0("ann"))
		h.result()
		h.pause()
		if !bytes.Equal(h.State(part0("ann")), answered) || !bytes.Equal(h.State(part0("idle")), idle) {
			t.Fatalf("the result of question %d, or the next question, has changed a part", q)
		}
		if size = cmp.Or(size, len(answered)); len(answered) != size {
			t.Fatalf("the part has %d bytes after question %d, want %d", len(answered), q, size)
		}
	}
	h.me("ann", `"points":29000`, `"rank":1`)
}

func TestVerdict_RepeatedAfterResumeAndFailover(t *testing.T) {
	h := open(t, with(hosted), "ann")
	h.start()
	h.answer("ann", 1, 1)
	h.Player("ann").Drop()
	h.result()
	h.pause()
	h.result()

	want := []string{
		`- verdict {"topic":"trivia:friday","q":1,"correct":true,"alive":true}`,
		`- verdict {"topic":"trivia:friday","q":2,"correct":false,"alive":true}`,
	}
	h.Player("ann").Resume()
	if got := h.pushesOf("ann", "verdict"); !slices.Equal(got, want) {
		t.Errorf("verdicts after the resume = %q, want %q", got, want)
	}

	h.pause()
	h.answer("ann", 3, 2)
	h.Crash(part0("ann"))
	if got := h.pushesOf("ann", "verdict"); !slices.Equal(got, want[1:]) {
		t.Errorf("verdicts after the failover = %q, want %q", got, want[1:])
	}
}

func TestMe_PushedOnceWithEachResult(t *testing.T) {
	h := open(t, with(hosted), "ann", "bob")
	h.does("rename", `{"player":"bob","nick":"Robert"}`)
	h.has(h.last("bob", "me"), `"nick":"Robert"`)
	h.start()
	h.answer("bob", 1, 1)
	h.result()
	h.pause()
	if got := h.pushesOf("ann", "me"); len(got) != 1 || !strings.Contains(got[0], `"rank":2,"ranked":2`) {
		t.Errorf("ann got %q, want one push with rank 2", got)
	}

	h.Advance(time.Minute)
	h.has(h.last("bob", "me"), `"role":"winner"`, `"prize":100`, `"claim":`)
}

func TestExport_AvailableForAWeek(t *testing.T) {
	h := open(t, with(hosted), "ann", "bob", "peeker")
	h.Player("peeker").End()
	h.start()
	h.answer("ann", 1, 1)
	h.Player("bob").End()
	h.Advance(time.Minute)
	h.Player("ann").End()

	h.Advance(roomExpiry - time.Hour)
	h.Restart()
	if rows := h.exported(); len(rows) != 3 || rows["bob"] == "" {
		t.Errorf("rows = %v, want the header, ann and bob", rows)
	}
	h.Advance(24 * time.Hour)
	h.has(h.does("export", "{}"), `"incomplete":true`, "expired")
}

func TestAnswerSheet_RoundTrip(t *testing.T) {
	var sheet answerSheet
	largest := answer{choice: MaxChoices - 1, took: 120 * time.Second, arrival: 37 * time.Hour}
	sheet.set(2, 100, largest)
	sheet.set(70, 100, answer{took: -time.Second})
	if got, _ := sheet.get(2); got != largest {
		t.Errorf("get(2) = %+v, want %+v", got, largest)
	}
	if got, ok := sheet.get(70); !ok || got != (answer{}) || sheet.last() != 70 {
		t.Errorf("get(70) = %+v, %v and last = %d, want the first choice and 70", got, ok, sheet.last())
	}
	if sheet.has(1) || sheet.has(3) {
		t.Error("has = true for question 1 or 3, want false: only 2 and 70 were set")
	}
}

func TestExport_ClientsCannotChangeItAfterTheShow(t *testing.T) {
	h := open(t, with(hosted), "ann")
	h.Player("ann").OK(friday, "nick", nickname{"Ann"})
	h.start()
	h.answer("ann", 1, 1)
	h.Advance(time.Minute)
	want := h.exported()

	h.Player("ann").OK(friday, "nick", nickname{"Rude"})
	h.join("late")
	if got := h.exported(); !maps.Equal(got, want) {
		t.Errorf("export = %v, want %v", got, want)
	}
}

func TestVerdict_RevivalReachesClientThatWasAway(t *testing.T) {
	h := open(t, with(Rules{IsManual: true}), "ann")
	h.start()
	h.result()
	h.has(h.last("ann", "verdict"), `"alive":false`)
	h.Player("ann").Drop()
	h.does("correct", `{"q":1,"answers":[]}`)
	h.Player("ann").Resume()
	h.has(h.last("ann", "verdict"), `"alive":true`)
}
