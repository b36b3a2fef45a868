package game_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

func TestTopics_OneForGameWithoutRooms(t *testing.T) {
	reward := game.PlayerOf(doing("claim", func(s *coins, _ player) { s.Coins += 500 }))
	w := gametest.New(t, game.Game{Name: "daily", Player: reward}, game.Game{Name: "slot", Player: reward, HasTopic: game.AnyTopic})
	ann := w.Player("ann")
	ann.OK("daily:", "claim", nil)
	ann.Refused(protocol.CodeNotFound, "daily:1", "claim", nil)
	ann.OK("slot:1", "claim", nil)
}

// A room that has refused a join stays in memory until its reply is acknowledged.
func TestJoin_RefusedCountsTowardsLimit(t *testing.T) {
	refuse := game.OnJoin(func(*coins, room, game.None) error { return game.Refuse(protocol.CodeNotFound, "no such match") })
	w := gametest.New(t, game.Game{Name: "pub", Room: game.RoomOf(refuse)})
	eve := w.Player("eve")
	for i := range 128 {
		eve.Refused(protocol.CodeNotFound, fmt.Sprint("pub:", i), "join", nil)
	}
	eve.Refused(protocol.CodeBusy, "pub:more", "join", nil)
	eve.Refused(protocol.CodeNotFound, "pub:0", "join", nil)

	w.Advance(10 * time.Second)
	eve.Refused(protocol.CodeNotFound, "pub:more", "join", nil)
}

func TestLobbyRoom_Lifecycle(t *testing.T) {
	w := gametest.New(t, game.Game{Name: "pub", PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(doing("claim", func(*coins, player) {})), Room: game.RoomOf(
			game.Lobby(func(*coins, room, game.Labels) error { return nil }),
			game.View(func(s coins, _ room) coins { return s }),
			doing("pay", func(s *coins, _ room) { s.Coins++ }),
		)})
	ann := w.Player("ann")
	ann.Refused(protocol.CodeNotFound, "pub:mine", "join", nil)
	ann.Refused(protocol.CodeNotFound, "pub:mine", "claim", nil)
	ann.OK("pub:", "claim", nil)
	topic := ann.OK("pub:", "find", nil).Text("topic")
	isListed := func() bool { return ann.OK("pub:", "list", nil).String() != `{"rooms":[]}` }

	for paid := range int64(3) {
		if got := ann.OK(topic, "join", nil).Int("coins"); got != paid || !isListed() {
			t.Fatalf("coins = %d, listed = %t; want %d, true", got, isListed(), paid)
		}
		w.Advance(time.Minute)
		ann.OK(topic, "pay", nil)
		ann.OK(topic, "claim", nil)
		ann.End()
		w.Crash(game.Address{Topic: topic})
		w.Advance(29 * time.Second)
		if isListed() {
			t.Fatal("the lobby offers an empty room")
		}
	}

	w.Advance(2 * time.Second)
	ann.Refused(protocol.CodeNotFound, topic, "join", nil)
}

func TestMembership_EndsWithOnePush(t *testing.T) {
	pub := game.Game{Name: "pub", Room: game.RoomOf(
		doing("removed", func(_ *coins, c room) { c.Remove("bob") }),
		doing("closed", func(_ *coins, c room) { c.Close() }),
		doing("expired", func(_ *coins, c room) { c.ExpireAfter(time.Second) }),
	)}
	endings := func(p *gametest.Player) []gametest.Push {
		return slices.DeleteFunc(p.Pushes(), func(push gametest.Push) bool { return push.Event != "ended" })
	}

	for _, reason := range []string{"removed", "closed", "expired"} {
		// After two minutes Bob's session has expired.
		for caller, absence := range map[string]time.Duration{"ann": 5 * time.Second, "bob": 5 * time.Second, "cat": 2 * time.Minute} {
			w := gametest.New(t, pub)
			bob := w.Player("bob")
			for _, event := range []string{"join", "leave", "join"} {
				bob.OK("pub:a", event, nil)
			}

			bob.Drop()
			w.Player(caller).OK("pub:a", "join", nil)
			w.Player(caller).OK("pub:a", reason, nil)
			w.Advance(absence)
			bob.Resume()
			got := endings(bob)
			if len(got) != 1 || got[0].String() != `- ended {"topic":"pub:a","reason":"`+reason+`"}` {
				t.Errorf("%s by %s: bob's pushes = %v, want one ended with this reason", reason, caller, got)
			}
			if slices.Contains(w.Members("pub:a"), "bob") {
				t.Errorf("%s by %s: bob is a member again after the resume", reason, caller)
			}
		}
	}
}

func TestPlayerState_IsSynchronized(t *testing.T) {
	w := gametest.New(t, game.Game{Name: "wallet", Player: game.PlayerOf(
		game.OnCreate(func(s *coins, _ player) { s.Coins = 100 }),
		game.Sync(func(s coins, _ player) coins { return s }),
		doing("spend", func(s *coins, c player) {
			s.Coins -= 10
			c.After("refund", time.Second)
		}),
		game.OnTimer("refund", func(s *coins, _ player) { s.Coins++ }),
	)})
	ann := w.Player("ann")
	check := func(want int64) {
		t.Helper()
		if got := ann.State("wallet:").Int("coins"); got != want {
			t.Errorf("the client has %d coins, want %d", got, want)
		}
	}

	ann.Refused(protocol.CodeForbidden, "wallet:", "sync", nil)
	ann.OK("wallet:", "join", nil)
	check(100)
	ann.OK("wallet:", "spend", nil)
	check(90)

	ann.Drop()
	w.Advance(time.Second)
	ann.Resume()
	check(91)

	w.Restart()
	ann.OK("wallet:", "spend", nil)
	check(81)

	ann.OK("wallet:", "leave", nil)
	w.Restart()
	w.Advance(time.Second)
	check(81)
}
