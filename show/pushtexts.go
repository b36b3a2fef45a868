package show

import (
	"fmt"
	"strings"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
	"gamed/protocol/payload"
)

// pushTexts format a show's pushes as sentences, for the commands play and show run.
var pushTexts = map[string]func(*payload.Fields) string{
	"question": describeQuestion,
	"result":   describeResult,
	"winners":  describeWinners,
	"verdict":  describeVerdict,
}

func describeQuestion(f *payload.Fields) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Question %d of %d (%.1f s): %s", f.Int("q"), f.Int("of"), float64(f.IntOr("closes_in_ms", 0))/1000,
		cmdkit.Printable(f.Text("text")))
	for i, choice := range decodeList[string](f, "choices") {
		fmt.Fprintf(&b, "\n   %d) %s", i+1, cmdkit.Printable(choice))
	}
	return b.String()
}

func describeResult(f *payload.Fields) string {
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

func describeWinners(f *payload.Fields) string {
	count := f.Int("count")
	share := f.Int("share")
	names := decodeList[string](f, "names")
	switch {
	case count == 0:
		return "The show is over: nobody won"
	case int64(len(names)) < count:
		names = append(names, "…")
	}
	return fmt.Sprintf("The show is over: %s, %d each: %s", admin.Plural(count, "winner"), share, cmdkit.Printable(strings.Join(names, ", ")))
}

func describeVerdict(f *payload.Fields) string {
	switch {
	case f.Bool("correct"):
		return fmt.Sprintf("Right! You are still in %s", cmdkit.Printable(f.Text("topic")))
	case f.Bool("alive"):
		return "Wrong, but you are still in " + cmdkit.Printable(f.Text("topic"))
	}
	return "You are out of " + cmdkit.Printable(f.Text("topic"))
}

func decodeList[T any](f *payload.Fields, key string) (list []T) {
	_ = f.Raw(key).Decode(&list) // no check needed: the other keys reveal a push that has an unexpected shape
	return list
}
