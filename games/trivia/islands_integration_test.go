//go:build integration

package trivia

import (
	"testing"
	"time"

	"gamed/game"
)

// A head that has lost its state acts as a lead when its branches report. A bridge must still get through.
//
// The test has the build tag because it simulates a week of reports, which takes about 30 s of CPU time.
func TestHead_AcceptsBridgeWithoutState(t *testing.T) {
	a := newArchipelago(t, 1, 1)
	a.host.OK(a.topic, "open", three.Payload())
	a.pass(time.Second)
	island := a.islands[0]
	island.isCut = true

	ann := a.join(island.World, "ann")
	for island.State(game.Address{Topic: a.topic}) != nil { // calls keep the branch alive while the head expires
		island.Advance(24 * time.Hour)
		ann.OK(ann.topic, "stage", nil)
	}

	a.join(island.World, "bob")
	a.pass(time.Minute)
	island.isCut = false
	a.pass(3 * time.Second)
	a.has(a.stage(), `"players":2`)
}
