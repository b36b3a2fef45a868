package cli

import (
	"cmp"
	"encoding/json"
	"fmt"

	"gamed/client"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/wire"
)

// JSONOf returns a payload as JSON.
func JSONOf(p []byte) json.RawMessage {
	if len(p) == 0 {
		return json.RawMessage("null")
	}
	b, err := wire.AppendJSON(nil, p)
	if err != nil || !json.Valid(b) {
		return json.RawMessage(`"(unreadable)"`)
	}
	return cmdkit.EscapeJSON(b)
}

// DescribePush returns a push as a human-readable sentence. An unknown event is formatted as "< TOPIC EVENT JSON".
func (p Program) DescribePush(topic, event string, payload client.Payload) string {
	f := payload.Fields()
	var text string
	switch event {
	case "said":
		text = fmt.Sprintf("[%s] %s: %s", topic, cmdkit.Printable(f.Text("from")), cmdkit.Printable(f.Text("text")))
	case "joined", "left":
		text = fmt.Sprintf("[%s] %s %s", topic, cmdkit.Printable(f.Text("player")), event)
	case "count":
		text = fmt.Sprintf("[%s] %d are here", topic, f.Int("count"))
	case "degraded":
		if f.Bool("on") {
			text = "! the cluster is degraded: some of what happens now may not count later"
		} else {
			text = "the cluster is healthy again"
		}
	default:
		if describe := p.PushTexts[event]; describe != nil {
			text = describe(&f)
		}
	}

	if text == "" || f.Err() != nil {
		return fmt.Sprintf("< %s %s %s", cmp.Or(topic, "-"), cmdkit.Printable(event), JSONOf(payload))
	}
	return text
}
