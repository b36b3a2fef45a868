package game_test

import (
	"testing"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

func TestEvent_WrongPayloadFailsHandler(t *testing.T) {
	const paid game.Event[int] = "paid"
	self := game.Address{Topic: "x:"}
	var event, payload any
	ann := gametest.New(t, game.Game{
		Name:        "x",
		PlayerParts: game.OutliveRoom,
		Player:      game.PlayerOf(act("push", func(c *game.PlayerContext) { c.Push(event, payload) })),
		Room: game.RoomOf(
			act("broadcast", func(c *game.RoomContext) { c.Broadcast(event, payload) }),
			act("send", func(c *game.RoomContext) { c.Send("ann", event, payload) }),
			act("deliver", func(c *game.RoomContext) { c.Deliver(self, event, payload) }),
			act("ask", func(c *game.RoomContext) { c.Ask(self, event, payload) }),
			game.OnDeliver(paid, func(*counter, *game.RoomContext, int) error { return nil }),
			game.OnReply(paid, func(*counter, *game.RoomContext, int, game.None, error) {}),
		),
	}).Player("ann")

	for _, call := range []string{"push", "broadcast", "send", "deliver", "ask"} {
		event = paid
		payload = 10
		ann.OK("x:", call, nil)

		payload = "ten"
		ann.Refused(protocol.CodeInternal, "x:", call, nil)
	}

	event = 10
	ann.Refused(protocol.CodeInternal, "x:", "push", nil)
}
