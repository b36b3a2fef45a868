package cli

import (
	"reflect"
	"testing"

	"gamed/game/crowd"
	"gamed/games/trivia"
)

func TestTypes_KeepNamesOfPredecessor(t *testing.T) {
	for goType, want := range map[reflect.Type]string{
		reflect.TypeFor[crowd.Scored]():    "GameScored",
		reflect.TypeFor[trivia.Question](): "TriviaQuestion",
	} {
		gen := &typeGenerator{names: map[reflect.Type]string{}, isTaken: map[string]bool{}}
		if got := gen.registerStruct(goType, ""); got != want {
			t.Errorf("generated name of %v = %s, want %s", goType, got, want)
		}
	}
}
