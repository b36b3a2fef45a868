package game_test

import (
	"strings"
	"testing"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

func TestValues_RoundTrip(t *testing.T) {
	type slot struct {
		Data  []byte `limit:"0..3"`
		Short []float32
		Long  []float64
	}
	w := gametest.New(t, game.Game{Name: "slot", Room: game.RoomOf(
		game.Sync(func(s slot, _ *game.RoomContext) slot { return s }),
		game.On("save", func(s *slot, _ *game.RoomContext, in slot) (slot, error) {
			*s = in
			return in, nil
		}))})
	ann := w.Player("ann")
	ann.OK("slot:a", "join", nil)

	const saved = `{"data":"AQLI","short":[0.1,3.4028235e+38],"long":[0.10000000149011612,4095.9375,1073741824.0]}`
	if got := ann.OK("slot:a", "save", gametest.JSON(saved)).String(); got != saved {
		t.Errorf("reply = %s, want %s", got, saved)
	}
	for want := range strings.SplitSeq(strings.Trim(saved, "{}"), `,"`) {
		if got := ann.State("slot:a").String(); !strings.Contains(got, want) {
			t.Errorf("synchronized state = %s, want it to contain %s", got, want)
		}
	}
	ann.Refused(protocol.CodeInvalid, "slot:a", "save", gametest.JSON(`{"data":"hi!","short":[],"long":[]}`))
}

// The codec knows Payload by its package path. If it took one for plain bytes, the states of 0.4.0 would become unreadable.
func TestPayload_IsStoredAsItsValue(t *testing.T) {
	type box struct{ Item game.Payload }
	w := gametest.New(t, game.Game{Name: "box", Room: game.RoomOf(
		game.On("put", func(b *box, _ *game.RoomContext, in box) (box, error) {
			*b = in
			return in, nil
		}, game.Anyone))})
	w.Player("ann").OK("box:a", "put", gametest.JSON(`{"item":{"n":[7]}}`))

	const savedBy040 = "\x81\xa4item\x81\xa1n\x91\x07"
	if got := w.State(game.Address{Topic: "box:a"}); string(got) != savedBy040 {
		t.Errorf("saved state = %q, want %q", got, savedBy040)
	}
}
