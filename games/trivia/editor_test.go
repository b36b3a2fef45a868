package trivia

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

func TestEditor_OnlyUpcomingQuestions(t *testing.T) {
	h := open(t, with(Rules{Kind: Points, HasExport: true}), "ann")
	added := game.Encode(Question{Text: "four?", Choices: []string{"a", "b"}, Seconds: 10})
	edit := func(q int, question game.Payload) questionEdit {
		return questionEdit{Version: h.does("questions", "{}").Text("version"), Q: q, Question: question}
	}

	h.start()
	h.Player("ann").Refused(protocol.CodeForbidden, friday, "questions", nil)
	h.host.Refused(protocol.CodeTooLate, friday, "edit", edit(1, added))
	h.host.Refused(protocol.CodeInvalid, friday, "edit", edit(5, added))
	huge := game.Encode(Question{Text: strings.Repeat("?", 40_000), Choices: []string{"a", "b"}, Seconds: 10})
	h.host.OK(friday, "edit", edit(4, huge))
	h.host.Refused(protocol.CodeConflict, friday, "edit", edit(5, huge))
	h.host.OK(friday, "edit", edit(5, added))
	removal := edit(4, nil)
	h.host.OK(friday, "edit", removal)
	h.host.Refused(protocol.CodeConflict, friday, "edit", removal)

	for range 3 {
		h.result()
		h.pause()
	}
	h.has(h.last("ann", "question"), `"q":4,"of":4,"text":"four?"`)
	h.answer("ann", 4, 0)
	h.Advance(time.Minute)
	if row := h.exported()["ann"]; !strings.Contains(row, ",A,1,") {
		t.Errorf("ann's row = %s, want her answer to the added question", row)
	}
}

func TestUpload_HasOwnerAndQuota(t *testing.T) {
	for _, topic := range []string{friday, "trivia:large..2"} {
		picture := func(n int) Chunk {
			return Chunk{File: fmt.Sprintf("%032x", n), Count: 16, Data: "AAAA", IsPicture: true}
		}
		h := open(t, three, "ann")
		const fitting = maxUploadedBytes / MaxPictureBytes
		for n := range fitting {
			h.host.OK(topic, "upload", picture(n))
		}
		h.host.Refused(protocol.CodeConflict, topic, "upload", picture(fitting))
		h.host.Refused(protocol.CodeForbidden, "trivia:other", "upload", picture(0))
		h.Player("ann").Refused(protocol.CodeForbidden, topic, "upload", picture(0))
		if topic != friday { // a lead has timers, which make it slow to advance the clock by 12 hours
			continue
		}

		question := three.Questions[0]
		question.Picture = "../pictures/" + picture(0).File
		h.host.OK(topic, "open", Show{Questions: []Question{question}}.Payload())
		h.Advance(draftExpiry + time.Second)
		h.host.OK(topic, "upload", picture(fitting))
		if len(h.State(fileAddress(picture(0).File))) == 0 || len(h.State(fileAddress(picture(1).File))) > 0 {
			t.Error("the question's picture was deleted, or an unused picture was not")
		}
	}
}

func TestPIN_IsPerShow(t *testing.T) {
	w := gametest.New(t, New(Options{HasPINs: true}))
	host := w.Player("host")
	host.SetRole("host")
	openWithSeed := func(topic string, seed uint64) string {
		w.Seed(seed)
		host.OK(topic, "open", with(Rules{HasPages: true}).Payload())
		w.Advance(time.Second)
		return host.OK(topic, "stage", nil).Text("pin")
	}

	first := openWithSeed(friday, 1)
	if other := openWithSeed("trivia:large..2", 1); other == first {
		t.Errorf("two shows have the PIN %s", first)
	}
	if next := openWithSeed(friday, 2); next != first {
		t.Errorf("the PIN has changed from %s to %s", first, next)
	}
}
