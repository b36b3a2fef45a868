package stream

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/store/state"
)

func TestFormats(t *testing.T) {
	s := Source{Topic: "chat:a", Term: 3}
	frame := []byte("frame")
	node := envelope.NodeID{Name: "a", Boot: 9}
	var stream Stream
	var sections state.Change
	stream.Push(&sections, frame)
	envelopetest.Golden(t, &RollCall{}, &Resend{}, &AskAttach{}, &Receipt{},
		s.Push(7, frame), s.Announce(frame, "ann"), s.Position(7), s.Skip(7), *s.RollCall(node, &RollCall{}),
		s.Attach("ann", 5, 7, frame, envelope.FlagHold|envelope.FlagMissed), s.Detach("ann", node, 5),
		envelopetest.Bytes{Name: "sections", Encoded: sections.Append(nil)}, &SocketsClosed{})
}
