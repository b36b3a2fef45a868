package player

import (
	"gamed/internal/part"
	"gamed/protocol"
)

// pushGame is the built-in game that handles the topic part.PushTopic in every player. Its name is reserved.
var pushGame = part.Game{Name: "player", Player: part.SingleKind(part.Capabilities{}, func() part.Player { return pusher{} })}

// pusher pushes the messages sent to it with Deliver to the player's client. So a room can tell a player something although its game has no
// player part of its own.
type pusher struct{ part.Stateless }

// OnCall implements part.Player.
func (pusher) OnCall(c *part.Context, m *part.Message) {
	if !m.IsDeliver {
		c.Fail(protocol.CodeNotFound, "no such game")
		return
	}
	if c.HasSession {
		c.Push(m.Event, m.Payload)
	}
	c.Close() // a Deliver message would leave an empty state behind
}
