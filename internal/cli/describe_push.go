package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"gamed/internal/admin"
	"gamed/internal/part"
	"gamed/protocol"
)

// JSONOf returns a payload as JSON.
func JSONOf(p part.Payload) json.RawMessage {
	if len(p) == 0 {
		return json.RawMessage("null")
	}
	b, err := protocol.AppendJSON(nil, p)
	if err != nil || !json.Valid(b) {
		return json.RawMessage(`"(unreadable)"`)
	}
	return escapeJSON(b)
}

// DescribePush returns a push as a sentence for people. Events that it does not know look as in word mode.
func DescribePush(topic, event string, p part.Payload) string {
	f := p.Fields()
	var text string
	switch event {
	case "question":
		text = describeQuestion(&f)
	case "result":
		text = describeResult(&f)
	case "winners":
		text = describeWinners(&f)
	case "verdict":
		text = describeVerdict(&f)
	case "said":
		text = fmt.Sprintf("[%s] %s: %s", topic, Printable(f.Text("from")), Printable(f.Text("text")))
	case "joined", "left":
		text = fmt.Sprintf("[%s] %s %s", topic, Printable(f.Text("player")), event)
	case "count":
		text = fmt.Sprintf("[%s] %d are here", topic, f.Int("count"))
	case "degraded":
		if f.Bool("on") {
			text = "! the cluster is degraded: some of what happens now may not count later"
		} else {
			text = "the cluster is whole again"
		}
	}

	if text == "" || f.Err() != nil {
		return fmt.Sprintf("< %s %s %s", cmp.Or(topic, "-"), Printable(event), JSONOf(p))
	}
	return text
}

func describeQuestion(f *part.Fields) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Question %d of %d (%.1f s): %s", f.Int("q"), f.Int("of"), float64(f.IntOr("closes_in_ms", 0))/1000,
		Printable(f.Text("text")))
	for i, choice := range decodeList[string](f, "choices") {
		fmt.Fprintf(&b, "\n   %d) %s", i+1, Printable(choice))
	}
	return b.String()
}

func describeResult(f *part.Fields) string {
	var counts []string
	for i, n := range decodeList[int64](f, "counts") {
		counts = append(counts, fmt.Sprintf("%d) %d", i+1, n))
	}

	right := fmt.Sprintf("%d) was right", f.Int("answer")+1)
	if f.Int("answer") < 0 {
		right = "it counts for nobody"
	}

	text := fmt.Sprintf("Question %d: %s. Answers: %s. Still in: %d", f.Int("q"), right, strings.Join(counts, "  "), f.Int("alive"))
	if n := f.IntOr("uncounted", 0); n > 0 {
		text += fmt.Sprint(". Not counted: ", n)
	}
	return text
}

func describeWinners(f *part.Fields) string {
	count := f.Int("count")
	share := f.Int("share")
	names := decodeList[string](f, "names")
	switch {
	case count == 0:
		return "The show is over: nobody won"
	case int64(len(names)) < count:
		names = append(names, "…")
	}
	return fmt.Sprintf("The show is over: %s, %d each: %s", admin.Plural(count, "winner"), share, Printable(strings.Join(names, ", ")))
}

func describeVerdict(f *part.Fields) string {
	switch {
	case f.Bool("correct"):
		return fmt.Sprintf("Right! You are still in %s", Printable(f.Text("topic")))
	case f.Bool("alive"):
		return "Wrong, but you are still in " + Printable(f.Text("topic"))
	}
	return "You are out of " + Printable(f.Text("topic"))
}

func decodeList[T any](f *part.Fields, key string) (list []T) {
	_ = f.Raw(key).Decode(&list) // the other keys show whether the push is the one that its name suggests
	return list
}
