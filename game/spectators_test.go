package game_test

import (
	"testing"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/protocol"
)

// entry is the payload of join.
type entry struct {
	Spectator bool
	Password  string
}

var openToSpectators = game.Seats(func(counter) game.Seating { return game.Seating{Spectators: 1} })

// memberEvents returns a handler for members that writes, and one that reads.
func memberEvents[C game.AnyContext](prefix string) []game.Handler[counter, C] {
	return []game.Handler[counter, C]{
		game.On(prefix+"write", func(*counter, C, game.None) (int, error) { return 0, nil }, game.Members),
		game.Read(prefix+"read", func(counter, C, game.None) (int, error) { return 0, nil }, game.Members),
	}
}

// withPoll runs a test in a plain room and in a branch.
func withPoll(t *testing.T, test func(w *gametest.World, topic string)) {
	poll := crowd.Branched(game.Game{
		Name:        "poll",
		PlayerParts: game.OutliveRoom,
		Player:      game.PlayerOf(memberEvents[*game.PlayerContext]("player_")...),
		Room: game.RoomOf(append(memberEvents[*game.RoomContext]("room_"),
			openToSpectators,
			game.OnSpectate(func(_ *counter, _ *game.RoomContext, in entry) error {
				if in.Password == "wrong" {
					return game.Refuse(protocol.CodeForbidden, "wrong password")
				}
				return nil
			}),
			game.On("move_eve", func(_ *counter, c *game.RoomContext, group string) (game.None, error) {
				c.SetGroup("eve", group)
				return game.None{}, nil
			}, game.Anyone),
		)...),
	})

	for _, topic := range []string{"poll:a", "poll:a..1.0"} {
		t.Run(topic, func(t *testing.T) { test(gametest.New(t, poll), topic) })
	}
}

func TestSpectator_OnlyReadsInBothParts(t *testing.T) {
	withPoll(t, func(w *gametest.World, topic string) {
		eve := w.Player("eve")
		eve.OK(topic, "join", entry{Spectator: true})
		w.Crash(game.Address{Player: "eve", Topic: topic})
		w.Crash(game.Address{Topic: topic})

		for _, prefix := range []string{"player_", "room_"} {
			eve.Refused(protocol.CodeForbidden, topic, prefix+"write", nil)
			eve.OK(topic, prefix+"read", nil)
		}

		eve.OK(topic, "join", nil) // a member only gets the view again
		eve.Refused(protocol.CodeForbidden, topic, "player_write", nil)

		eve.OK(topic, "leave", nil)
		eve.OK(topic, "join", nil)
		eve.OK(topic, "player_write", nil)
	})
}

func TestSpectator_CanBeRejected(t *testing.T) {
	withPoll(t, func(w *gametest.World, topic string) {
		eve := w.Player("eve")
		eve.Refused(protocol.CodeForbidden, topic, "join", entry{Spectator: true, Password: "wrong"})
		eve.Refused(protocol.CodeForbidden, topic, "player_read", nil)
		w.Player("bob").OK(topic, "join", entry{Spectator: true}) // the only spectator seat is free again
	})
}

func TestSpectator_SetGroupReachesPlayerPart(t *testing.T) {
	withPoll(t, func(w *gametest.World, topic string) {
		eve := w.Player("eve")
		eve.OK(topic, "join", nil)

		w.Player("host").OK(topic, "move_eve", game.Spectators)
		eve.Refused(protocol.CodeForbidden, topic, "player_write", nil)
		eve.OK(topic, "player_read", nil)

		w.Player("host").OK(topic, "move_eve", "red")
		eve.OK(topic, "player_write", nil)
	})
}
