package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game/gametest"
	"gamed/protocol"
)

func openMatch(w *gametest.World, players ...string) (topic string) {
	topic = w.Player(players[0]).OK("mail:", "create", nil).Text("topic")
	for _, name := range players {
		w.Player(name).OK(topic, "join", nil)
		w.Player(name).End()
		w.Advance(time.Hour)
	}
	return topic
}

// visit claims the reward, takes a stone wherever it is the player's turn, and closes the app.
func visit(t *testing.T, player *gametest.Player) (p profile) {
	t.Helper()
	if err := player.OK("profile:", "claim", nil).Payload.Decode(&p); err != nil {
		t.Fatal(err)
	}
	player.Refused(protocol.CodeInvalid, "profile:", "claim", nil)

	for code, isMyTurn := range p.Matches {
		if isMyTurn {
			player.OK("mail:"+code, "join", nil)
			player.OK("mail:"+code, "take", move{Stones: 1})
		}
	}
	player.End()
	return p
}

// Bob wins a match of eleven days. Cat never moves, and Ann's third match finds no opponent.
func TestMail_PlaysAMonth(t *testing.T) {
	w := gametest.New(t, matches, profiles, ladders)
	topics := []string{openMatch(w, "ann", "bob"), openMatch(w, "ann", "cat"), openMatch(w, "ann")}
	w.Player("eve").Refused(protocol.CodeForbidden, topics[0], "join", nil)
	w.Player("eve").End()

	var ann, bob profile
	for range 30 {
		bob = visit(t, w.Player("bob"))
		ann = visit(t, w.Player("ann"))
		w.Advance(day)
		w.Restart()
	}

	if want := 30*dailyReward + prize; ann.Coins != want || bob.Coins != want || len(ann.Matches)+len(bob.Matches) > 0 {
		t.Errorf("ann has %+v and bob %+v, want %d coins each and no matches", ann, bob, want)
	}
	if top := w.Player("ann").OK("ladder:", "top", nil); top.Text("champion") != "bob" {
		t.Errorf("top = %s, want bob as the champion", top)
	}
	for _, topic := range topics {
		w.Player("ann").Refused(protocol.CodeNotFound, topic, "join", nil)
	}
}

// Bob never moves. Ann is erased as the champion, with one win on the board, and one still to come.
func TestMail_ErasureClearsTheLadder(t *testing.T) {
	w := gametest.New(t, matches, profiles, ladders)
	top := func() string {
		defer w.Player("cat").End()
		return fmt.Sprint(w.Player("cat").OK("ladder:", "top", nil))
	}
	w.Player("ann").OK("profile:", "rename", renaming{Nickname: "Hannah"})
	for _, pause := range []time.Duration{turnTime + week, turnTime, 0} {
		openMatch(w, "ann", "bob")
		w.Advance(pause)
	}
	if got := top(); !strings.Contains(got, "Hannah") {
		t.Fatalf("top = %s, want ann's nickname", got)
	}

	w.Erase("ann")
	for range 2 {
		if got := top(); strings.Contains(got, "ann") {
			t.Errorf("top = %s, want nothing of ann", got)
		}
		w.Advance(week)
	}
}
