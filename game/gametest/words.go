package gametest

import (
	"cmp"
	"strings"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Type sends a line as a person with nc would type it: "join chat:lobby", "bye", or a text command of one of the games.
func (p *Player) Type(line string) (protocol.Code, game.Payload) {
	p.world.tb.Helper()
	word, args, _ := strings.Cut(line, " ")
	switch word {
	case "join":
		return p.Call(args, "join", nil)
	case "bye":
		p.End()
		return protocol.CodeOK, nil
	}

	for _, g := range p.world.games {
		for _, wd := range g.TextCommands {
			if wd.Name != word {
				continue
			}
			topic := cmp.Or(wd.Topic, p.lastJoined)
			var payload part.Payload
			if wd.Parse != nil {
				var err error
				if payload, err = wd.Parse(args, wordMemory{p, topic}); err != nil {
					return protocol.CodeInvalid, wire.AppendFailure(nil, err.Error(), -1)
				}
			}
			return p.Call(topic, wd.Event, payload)
		}
	}

	p.world.tb.Fatalf("gametest: no game has the text command %q", word)
	return "", nil
}

// wordMemory gives a text command the last pushes and replies of its topic, as a plain-text connection remembers them.
type wordMemory struct {
	player *Player
	topic  string
}

// Pushed implements part.TextHistory.
func (m wordMemory) Pushed(event string) part.Payload {
	return part.Payload(m.player.lastPushes[m.topic+" "+event])
}

// Replied implements part.TextHistory.
func (m wordMemory) Replied(event string) part.Payload {
	return part.Payload(m.player.lastReplies[m.topic+" "+event])
}
