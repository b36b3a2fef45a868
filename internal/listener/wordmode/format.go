package wordmode

import (
	"bytes"
	"cmp"
	"strings"
	"unicode"

	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// formatOK returns the line for an ok reply.
func formatOK(payload []byte) (string, error) {
	b, err := wire.AppendJSON([]byte("+ok "), payload)
	if err != nil {
		return "", err
	}
	if bytes.Equal(bytes.TrimSpace(b[len("+ok "):]), []byte("{}")) {
		return "+ok", nil
	}
	return oneLine(string(b)), nil
}

// formatWelcome returns the reply to hello: the parts of WELCOME that interest a person.
func formatWelcome(w wire.Welcome) (string, error) {
	m := part.NewMap().Text("player", w.Player).Text("node", w.Node)
	if w.Degraded {
		m.Bool("degraded", true)
	}
	return formatOK(m.Payload())
}

// appendPushAsText appends the line for a push.
func appendPushAsText(dst []byte, p wire.Push) ([]byte, error) {
	topic := cmp.Or(string(p.Topic), emptyTopic)
	text, err := wire.AppendJSON([]byte("< "+topic+" "+string(p.Event)+" "), p.Payload)
	if err != nil {
		return dst, err
	}
	return append(append(dst, oneLine(string(text))...), '\n'), nil
}

// formatFailure returns the line for a rejection.
func formatFailure(code protocol.Code, text string) string {
	return oneLine(strings.TrimSpace("-" + string(code) + " " + text))
}

// oneLine replaces characters that would end the line or control the terminal.
func oneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}
