package main

import (
	"testing"

	"gamed/game/gametest"
)

func TestButton(t *testing.T) {
	ann := gametest.New(t, buttons).Player("ann")
	ann.Refused("not_found", "button:green", "join", nil)
	ann.OK("button:red", "join", nil)
	ann.OK("button:red", "press", nil)
	if p := ann.Push("pressed"); p.Int("presses") != 1 {
		t.Errorf("ann saw %s", p)
	}
}
