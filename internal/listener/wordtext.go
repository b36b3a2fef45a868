package listener

import (
	"bytes"
	"cmp"
	"strings"
	"unicode"

	"gamed/internal/part"
	"gamed/protocol"
)

// showOK returns the line for an ok answer.
func showOK(payload []byte) (string, error) {
	b, err := protocol.AppendJSON([]byte("+ok "), payload)
	if err != nil {
		return "", err
	}
	if bytes.Equal(bytes.TrimSpace(b[len("+ok "):]), []byte("{}")) {
		return "+ok", nil
	}
	return oneLine(string(b)), nil
}

// showWelcome returns the answer to hello: the parts of WELCOME that interest a person.
func showWelcome(w protocol.Welcome) (string, error) {
	m := part.NewMap().Text("player", w.Player).Text("node", w.Node)
	if w.Degraded {
		m.Bool("degraded", true)
	}
	return showOK(m.Payload())
}

// showPush appends the line for a push.
func showPush(dst []byte, p protocol.Push) ([]byte, error) {
	topic := cmp.Or(string(p.Topic), emptyTopic)
	text, err := protocol.AppendJSON([]byte("< "+topic+" "+string(p.Event)+" "), p.Payload)
	if err != nil {
		return dst, err
	}
	return append(append(dst, oneLine(string(text))...), '\n'), nil
}

// failureText returns the line for a refusal.
func failureText(code protocol.Code, text string) string {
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
