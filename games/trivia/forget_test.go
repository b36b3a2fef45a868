package trivia

import (
	"fmt"
	"testing"
	"time"

	"gamed/game"
)

// stateless fails the test when one of these parts still has a state.
func (h hall) stateless(parts ...game.Address) {
	h.t.Helper()
	for _, who := range parts {
		if h.State(who) != nil || len(h.Timers(who)) > 0 {
			h.t.Errorf("%v still has state or timers, want it deleted", who)
		}
	}
}

// There are new shows every day, so memory must not grow. The part of a player who left is deleted, and so is a show that everybody has
// left.
func TestExpiry_DeletesFinishedShow(t *testing.T) {
	h := open(t, three, "ann", "bob", "cat")
	h.start()
	h.answer("ann", 1, 1)
	h.answer("bob", 1, 1)
	h.Player("cat").OK(friday, "leave", nil)
	h.result()
	h.Advance(2 * partExpiry)
	h.stateless(part0("cat"))

	if h.State(part0("ann")) == nil || h.State(room0) == nil {
		t.Fatal("a member's part or the room was deleted while in use")
	}

	h.Player("ann").End()
	h.Player("bob").OK(friday, "leave", nil)
	h.Advance(roomExpiry - time.Second)
	if h.State(room0) == nil {
		t.Error("the room was deleted before its expiry")
	}

	h.Advance(time.Second)
	h.stateless(part0("ann"), part0("bob"), room0)
	h.join("ann")
	h.Advance(2 * roomExpiry)

	if got := h.Members(friday); len(got) != 1 {
		t.Errorf("Members of the recreated room = %q, want only ann", got)
	}
}

// The part of a winner who left is deleted after the prize was paid, not before.
func TestExpiry_WaitsForPrize(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob")
	h.StoreDown(true)
	h.pause()
	h.Advance(time.Second)
	h.Player("ann").End()
	h.Advance(2 * partExpiry)
	h.StoreDown(false)
	h.Advance(time.Minute)
	h.holds("ann", 50)
	h.Advance(2 * partExpiry)
	h.stateless(part0("ann"))
}

// A show without players is deleted. So is the part of a player whose join failed.
func TestExpiry_DeletesUnattendedShow(t *testing.T) {
	h := open(t, three)
	h.Advance(roomExpiry)
	h.stateless(room0)
	for i := range 3 {
		name := fmt.Sprint("p", i)
		h.join(name)
		h.Player(name).OK(friday, "leave", nil)
	}
	h.Advance(partExpiry)
	h.stateless(room0, part0("p0"), part0("p1"), part0("p2"))
}

func TestLeave_KeepsNothingOfAnUnopenedShow(t *testing.T) {
	h := open(t, three)
	h.Player("ann").OK("trivia:invented", "join", nil)
	h.Player("ann").End()
	h.stateless(game.Address{Topic: "trivia:invented"}, game.Address{Player: "ann", Topic: "trivia:invented"})
}

func TestOpen_FreesTheLastShowsLeavers(t *testing.T) {
	h := toWinners(t, 100, "ann", "bob")
	h.Player("ann").End()
	h.Advance(time.Minute)
	h.host.OK(friday, "open", three.Payload())
	h.stateless(part0("ann"))
	h.holds("ann", 50)
}
