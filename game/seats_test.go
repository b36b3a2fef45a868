package game_test

import (
	"fmt"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

type seatRules struct {
	IsClosed bool
	Hours    int
	Remove   string
}

// seatedTable opens a private room for two, and lets the players join.
func seatedTable(t *testing.T, players ...string) (w *gametest.World, topic string, set func(seatRules)) {
	w = gametest.New(t, game.Game{Name: "table", Room: game.RoomOf(game.PrivateRooms[seatRules](nil),
		game.Seats(func(s seatRules) game.Seating { return game.Seating{Players: 2, Spectators: 1, InviteOnly: s.IsClosed} }),
		game.On("set", func(s *seatRules, c *game.RoomContext, in seatRules) (game.None, error) {
			*s = in
			c.ExpireAfter(time.Duration(in.Hours) * time.Hour)
			c.Remove(in.Remove)
			return game.None{}, nil
		}, game.Anyone))})
	topic = w.Player("ann").OK("table:", "create", nil).Text("topic")
	for _, name := range players {
		w.Player(name).OK(topic, "join", nil)
	}
	return w, topic, func(rules seatRules) { w.Player("referee").OK(topic, "set", rules) }
}

func TestSeats_WaitForAbsentPlayers(t *testing.T) {
	w, topic, set := seatedTable(t, "ann", "bob")
	set(seatRules{IsClosed: true, Hours: 48})
	w.Player("eve").OK(topic, "join", gametest.JSON(`{"spectator":true}`))
	for _, name := range []string{"ann", "bob", "eve"} {
		w.Player(name).End()
	}
	w.Advance(24 * time.Hour)
	w.Restart()

	w.Player("eve").Refused(protocol.CodeForbidden, topic, "join", nil)
	w.Player("ann").OK(topic, "join", nil)
	w.Player("bob").OK(topic, "join", nil)
	w.Player("bob").OK(topic, "leave", nil)
	w.Player("bob").Refused(protocol.CodeForbidden, topic, "join", nil)
}

func TestSeats_EndWithLeaveOrRemoveWhileAway(t *testing.T) {
	w, topic, set := seatedTable(t, "ann", "bob")
	w.Player("ann").End()
	w.Player("bob").End()
	set(seatRules{IsClosed: true, Remove: "ann"})
	w.Player("bob").OK(topic, "leave", nil)

	w.Player("ann").Refused(protocol.CodeForbidden, topic, "join", nil)
	w.Player("bob").Refused(protocol.CodeForbidden, topic, "join", nil)
}

func TestSeats_NewcomerReplacesTheLongestAbsent(t *testing.T) {
	w, topic, set := seatedTable(t, "ann", "bob")
	w.Player("bob").End()
	w.Advance(time.Second)
	w.Player("ann").End()
	w.Player("cat").OK(topic, "join", nil)
	set(seatRules{IsClosed: true})

	w.Player("bob").Refused(protocol.CodeForbidden, topic, "join", nil)
	w.Player("ann").OK(topic, "join", nil)
}

func TestVacancy_IsReplacedByExpireAfter(t *testing.T) {
	for _, hours := range []int{0, 1} {
		w, topic, set := seatedTable(t, "ann")
		w.Player("ann").End()
		set(seatRules{Hours: 48})
		w.Advance(24 * time.Hour)
		set(seatRules{Hours: hours})
		w.Advance(time.Duration(hours)*time.Hour + time.Minute)
		w.Player("ann").Refused(protocol.CodeNotFound, topic, "join", nil)
	}
}

func TestVacancy_ClosesARoomThatNobodyJoined(t *testing.T) {
	w, topic, set := seatedTable(t)
	set(seatRules{Hours: 48})
	w.Advance(time.Minute)
	w.Player("ann").Refused(protocol.CodeNotFound, topic, "join", nil)
}

func TestSeats_KeepOnlyTheLatestAbsentees(t *testing.T) {
	const kept = 256
	w := gametest.New(t, game.Game{Name: "hall", Room: game.RoomOf(
		game.Seats(func(s seatRules) game.Seating { return game.Seating{Players: 2 * kept, InviteOnly: s.IsClosed} }),
		game.On("set", func(s *seatRules, _ *game.RoomContext, in seatRules) (game.None, error) {
			*s = in
			return game.None{}, nil
		}, game.Anyone))})
	w.Player("referee").OK("hall:a", "set", seatRules{Hours: 1}) // only a room with state keeps seats
	for i := range kept + 1 {
		p := w.Player(fmt.Sprint("p", i))
		p.OK("hall:a", "join", nil)
		p.End()
		w.Advance(time.Millisecond)
	}
	w.Player("referee").OK("hall:a", "set", seatRules{IsClosed: true})

	w.Player("p0").Refused(protocol.CodeForbidden, "hall:a", "join", nil)
	w.Player("p1").OK("hall:a", "join", nil)
}
