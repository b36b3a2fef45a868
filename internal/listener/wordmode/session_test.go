package wordmode

import (
	"bytes"
	"strconv"
	"strings"
	"testing"

	"gamed/internal/part"
	"gamed/internal/wire"
)

func TestSession_CacheIsBounded(t *testing.T) {
	w := &Session{}
	big := make(part.Payload, maxCacheBytes/4)
	for i := range 1000 {
		w.cachePayload(cachedPayload{isPush: true, topic: strconv.Itoa(i), event: "e", payload: big})
		w.cachePayload(cachedPayload{isPush: true, topic: "same", event: "e", payload: part.Payload{byte(i)}})
	}
	if w.cacheBytes > maxCacheBytes || len(w.cache) > maxCachedPayloads {
		t.Fatalf("cache = %d bytes in %d payloads, want at most maxCacheBytes and maxCachedPayloads", w.cacheBytes, len(w.cache))
	}

	sum := 0
	for _, m := range w.cache {
		sum += len(m.payload)
	}
	if sum != w.cacheBytes {
		t.Fatalf("cacheBytes = %d, want %d", w.cacheBytes, sum)
	}
}

// TestSession_QueuedRepliesAreBounded: one command has no reply yet. The replies to later commands wait behind it, but only up to a
// limit.
func TestSession_QueuedRepliesAreBounded(t *testing.T) {
	w := &Session{}
	for ref := range uint64(maxPendingCommands) {
		w.pending = append(w.pending, pendingCommand{ref: ref + 1})
	}

	answer := func(ref uint64, n int) []byte {
		out, err := w.AppendFrame(nil,
			wire.AppendReply(nil, ref, wire.AppendStr(nil, strings.Repeat("x", n)))[wire.LengthSize:])
		if err != nil {
			t.Fatal(err)
		}
		return out
	}

	for ref := uint64(2); ref <= maxPendingCommands; ref++ {
		answer(ref, 60_000)
	}

	out := answer(1, 60_000)
	if len(out) > 60_000+maxWaitingAnswerBytes+maxPendingCommands*100 || bytes.Count(out, []byte("\n")) != maxPendingCommands ||
		!bytes.Contains(out, []byte("\n-internal ")) {
		t.Errorf("output = %d bytes in %d lines, want a bounded size, one line per command and an internal error",
			len(out), bytes.Count(out, []byte("\n")))
	}
	if w.waitingAnswerBytes != 0 || w.pending != nil {
		t.Errorf("waitingAnswerBytes = %d, want 0 and no pending commands", w.waitingAnswerBytes)
	}
}

// Replies wait until earlier commands have theirs. A client that sends many commands meanwhile must not fill the memory.
func TestSession_QueuedErrorsAreBounded(t *testing.T) {
	commands, err := NewCommands(Options{})
	if err != nil {
		t.Fatal(err)
	}

	w := commands.NewSession()
	w.Execute("call echo: x", true)
	for range 2 * maxPendingCommands {
		w.QueueReply(w.Execute("call x", true).Text)
		w.QueueReply(strings.Repeat("x", 10_000))
		w.QueueReply(w.Execute(strings.Repeat("\xf3", 60_000), true).Text)
	}

	if n := w.waitingAnswerBytes; n == 0 || n > maxWaitingAnswerBytes+maxPendingCommands*100 {
		t.Errorf("waitingAnswerBytes = %d, want 1 to about maxWaitingAnswerBytes", n)
	}
}
