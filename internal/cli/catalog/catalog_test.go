package catalog

import (
	"reflect"
	"testing"
	"testing/fstest"

	"gamed/game"
	"gamed/internal/part"
)

// A field that is added to a public type must also be added to its internal counterpart, and to the conversion.
func TestConvert_CoversEveryField(t *testing.T) {
	parse := func(string, game.TextHistory) (game.Payload, error) { return nil, nil }
	word := game.TextCommand{Name: "n", Usage: "u", Help: "h", Topic: "t", Event: "e", Parse: parse}
	g := game.Game{Guests: []string{"join"}, Needs: []string{"bank"}, PagePolicy: "default-src *",
		Name: "g", HasTopic: func(string) bool { return true }, PlayerParts: game.OutliveRoom, Player: game.PlayerOf[game.None](),
		Room: game.RoomOf[game.None](), TextCommands: []game.TextCommand{word}, Page: fstest.MapFS{}, Pushes: game.Pushes{game.Event[int]("e")}}
	converted := Of(g)[0]

	for _, twins := range [][2]any{{g, converted}, {word, converted.TextCommands[0]}} {
		from := reflect.ValueOf(twins[0])
		to := reflect.ValueOf(twins[1])
		if from.NumField() != to.NumField() {
			t.Errorf("%v has %d fields, and %v has %d", from.Type(), from.NumField(), to.Type(), to.NumField())
		}

		for i := range to.NumField() {
			if to.Field(i).IsZero() {
				t.Errorf("%v.%s is zero after the conversion, want it set", to.Type(), to.Type().Field(i).Name)
			}
		}
	}
}

func TestConvert_PreservesNil(t *testing.T) {
	g := Of(game.Game{TextCommands: []game.TextCommand{{}}})[0]
	if g.Player != nil || g.Room != nil || g.TextCommands[0].Parse != nil {
		t.Errorf("Of = %+v, want nil for Player, Room and Parse", g)
	}
}

func TestPayload_PassedWithoutCopy(t *testing.T) {
	payload := game.Encode(struct{ Count int }{Count: 1})
	var boxed any = payload
	var got part.Payload

	allocations := testing.AllocsPerRun(10, func() { got = part.PayloadOf(boxed) })
	if allocations != 0 || &got[0] != &payload[0] {
		t.Errorf("PayloadOf made %v allocations and returned %x, want 0 and the same slice", allocations, got)
	}
}
