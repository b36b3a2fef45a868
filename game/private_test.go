package game_test

import (
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

func privateTables(t *testing.T) *gametest.World {
	open := func(_ *game.None, c *game.RoomContext, labels game.Labels) error {
		c.List(labels)
		if labels["mode"] == "wrong" {
			return game.Refuse(protocol.CodeConflict, "no such mode")
		}
		return nil
	}
	return gametest.New(t, game.Game{Name: "table", Room: game.RoomOf(game.Lobby(open), game.PrivateRooms(open))})
}

func TestPrivateRooms_AreHiddenFromStrangers(t *testing.T) {
	w := privateTables(t)
	ann, eve := w.Player("ann"), w.Player("eve")
	topic := "table:" + ann.OK("table:", "create", nil).Text("code")
	ann.Refused(protocol.CodeBusy, "table:", "create", nil)
	ann.OK(topic, "join", nil)
	w.Restart()
	w.Player("bob").OK(topic, "join", nil)

	var list struct{ Rooms []struct{ Topic string } }
	if err := eve.OK("table:", "list", nil).Payload.Decode(&list); err != nil || len(list.Rooms) > 0 {
		t.Errorf("list = %v, %v; want no rooms", list, err)
	}
	if eve.OK("table:", "find", nil).Text("topic") == topic {
		t.Error("find returned a private room")
	}
	eve.Refused(protocol.CodeNotFound, topic[:len(topic)-1]+"A", "join", nil)
	w.Player("cat").Refused(protocol.CodeConflict, "table:", "create", gametest.JSON(`{"labels":{"mode":"wrong"}}`))
}

func TestPrivateRooms_ReuseOnlyFreeCodes(t *testing.T) {
	w := privateTables(t)
	create := func(name string) string {
		w.Seed(7)
		return w.Player(name).OK("table:", "create", nil).Text("topic")
	}
	first := create("ann")
	if create("bob") == first {
		t.Errorf("create returned %s twice, want different rooms", first)
	}

	w.Advance(time.Minute)
	w.Player("ann").Refused(protocol.CodeNotFound, first, "join", nil)
	if got := create("cat"); got != first {
		t.Errorf("the next room is %s, want %s again", got, first)
	}
}
