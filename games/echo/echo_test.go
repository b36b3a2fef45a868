package echo

import (
	"bytes"
	"strings"
	"testing"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestEcho_RepliesWithSameBytes(t *testing.T) {
	ann := gametest.New(t, Game()).Player("ann")
	payloads := map[string]game.Payload{
		"map":  game.Payload(part.NewMap().Int("a", 1).Text("b", "<&>").Payload()),
		"list": game.Encode([]any{1, "two", nil, 3.5, true}),
		"bin":  wire.AppendBin(nil, []byte{0, 255}),
		"int":  wire.AppendUint(nil, 1<<63+1),
		"nil":  {0xc0},
		"json": gametest.JSON(` {"a" : 1.0, "a":2} `),
	}

	for name, p := range payloads {
		for _, event := range []string{"anything", "join", ""} {
			code, got := ann.Call(Topic, event, p)
			if code != protocol.CodeOK || !bytes.Equal(got, p) {
				t.Errorf("%s, event %q: reply = %s % x, want ok % x", name, event, code, got, p)
			}
		}
	}
}

func TestEcho_AcceptsAnyValidTopic(t *testing.T) {
	ann := gametest.New(t, Game()).Player("ann")
	ann.OK("echo:"+strings.Repeat("a", 64), "x", nil)
	ann.Refused(protocol.CodeNotFound, "echo:"+strings.Repeat("a", 65), "x", nil)
	ann.Refused(protocol.CodeNotFound, "echo", "x", nil)
}

func TestEcho_DoesNotAllocate(t *testing.T) {
	g := Game()
	c := new(part.Context)
	m := &part.Message{Event: "x", Payload: part.NewMap().Int("a", 1).Payload(), From: part.Address{Player: "ann", Topic: Topic}, Client: true}
	var n int
	echo := g.Player("").New()
	got := testing.AllocsPerRun(1000, func() {
		*c.Begin() = part.Frame{Message: m, Wants: true}
		echo.OnCall(c, m)
		n += len(c.Outcome().Reply.Payload)
	})
	if got != 0 || n == 0 {
		t.Errorf("allocations = %v, reply bytes = %d; want 0 and more than 0", got, n)
	}
}
