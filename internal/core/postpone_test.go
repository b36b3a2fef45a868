package core

import (
	"testing"

	"gamed/internal/base/budget"
	"gamed/internal/cluster/clock"
	"gamed/internal/envelope"
	"gamed/internal/store/state"
)

func TestPostponer_CountsWhatItMustLoad(t *testing.T) {
	const limit = 1 << 20
	p := postponer{core: &Core{opt: Options{Memory: budget.New(limit), Clock: clock.New()}}}
	idleRoom := state.Sections{state.MemberPrefix + "ann": {0}}
	if alarm, _ := p.postpone(envelope.RoomKey("chat:a"), idleRoom); alarm != 0 {
		t.Error("the first idle room is postponed, want it loaded")
	}

	busyPlayer := state.Sections{state.TasksSection: make([]byte, limit/waitingShare)}
	if alarm, _ := p.postpone(envelope.PlayerPrefix+"bob", busyPlayer); alarm != 0 {
		t.Error("a player with work is postponed, want it loaded")
	}
	if alarm, _ := p.postpone(envelope.RoomKey("chat:b"), idleRoom); alarm == 0 {
		t.Error("an idle room is loaded after the start has used its share, want it postponed")
	}
}
