//go:build integration

package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"gamed/internal/part"
)

// TestDebugTools_ShowARoomThroughAFailover uses the log, the metrics, the list and the trace as an author would.
func TestDebugTools_ShowARoomThroughAFailover(t *testing.T) {
	queue(t)
	w := monitorGameOnLoopback(t, 3, "--log-format", "json")
	topic := "mine:" + w.named("shaft", "b", "", func(id string) string { return "mine/" + id })
	ann := w.watcher("ann", "a")

	output, err := os.Create(filepath.Join(t.TempDir(), "trace"))
	w.must(err)
	defer output.Close()
	trace := w.nodes.Command("a", "trace", topic)
	trace.Stdout = output
	w.must(trace.Start())
	defer func() { _ = errors.Join(trace.Process.Kill(), trace.Wait()) }() // it reports the signal

	// expect calls the room until a text matches.
	expect := func(pattern string, read func() string) {
		t.Helper()
		w.must(w.await(func() error {
			_, _ = ann.Call(t.Context(), topic, "invented", part.EmptyMap) // it is rejected
			_, err := ann.Call(t.Context(), topic, "plant", part.NewMap().Text("bug", "").Text("place", ""))
			if text := read(); !regexp.MustCompile(pattern).MatchString(text) {
				return errors.Join(err, fmt.Errorf("want %s in:\n%.4000s", pattern, text))
			}
			return nil
		}))
	}
	traced := func() string {
		text, _ := os.ReadFile(output.Name()) // expect reports an empty text
		return string(text)
	}
	logs := func() string {
		return w.nodes.Process("a").Log() + w.nodes.Process("b").Log() + w.nodes.Process("c").Log()
	}

	expect(topic+` +ann +mine room call plant +[0-9.]+ ms +ok`, traced)
	expect(`"action":"trace","target":"`+topic, logs)
	expect(`"msg":"planted","game":"mine","topic":"`+topic+`","player":"ann","event":"plant"`, logs)
	expect(`"level":"INFO","msg":"plain"`, logs)

	_, err = w.nodes.Kill("b")
	w.must(err)
	expect(`(?s)node b may be missing.* [ac]  `+topic+` +ann +mine room call plant`, traced)
	expect(topic+` +[ac] +0 `, func() string {
		text, _ := w.nodes.Command("c", "rooms", "--filter", "mine:").CombinedOutput() // the text has the error
		return string(text)
	})
	expect(`runs_total\{code="not_found",event="\(other\)",game="mine",kind="call",part="room"}`, func() string {
		var a, c string
		err := errors.Join(w.get(t.Context(), "a", "/metrics", &a), w.get(t.Context(), "c", "/metrics", &c))
		if strings.Contains(a+c, `"invented"`) {
			t.Error("/metrics has an unknown event name from a client as a label, want (other)")
		}
		return fmt.Sprint(err, a, c)
	})
}
