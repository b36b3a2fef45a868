package monitor

import (
	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/typed"
)

// Locate returns the name of the node that runs a part now, or "" during a failover.
func Locate(c game.AnyContext, a game.Address) string {
	return typed.Raw(c).Cluster.Locate(part.Address(a))
}

// Find asks whether a player is online, without creating the player's state. [OnFound] gets the result. Find panics if the part has no
// OnFound.
func Find(c game.AnyContext, player string) {
	typed.RequireHandler(c, onFound.Kind, "")
	entity := part.Address{Player: player} // without a topic, the player's entity replies instead of one of its parts
	typed.Raw(c).Ask(entity, "find", nil, typed.EncodeTag(onFound, part.PayloadOf(player)))
}

// OnFound gets the result of [Find]. err is not_found without a session, or unavailable after 5 s.
func OnFound[S any, C game.AnyContext](f func(s *S, c C, player string, isConnected bool, err error)) (h game.Handler[S, C]) {
	decodeName := typed.MustDecoder[string]("OnFound")
	decodeFound := typed.MustDecoder[struct{ Socket bool }]("OnFound")
	typed.Declare(&h, onFound, func(l *typed.Hooks[S, C]) {
		l.Outcomes[onFound] = func(s *S, c C, sent, reply part.Payload, err error) {
			f(s, c, decodeName(sent), err == nil && decodeFound(reply).Socket, err)
		}
	})
	return h
}

var onFound = typed.HandlerID{Kind: "monitor.OnFound"}
