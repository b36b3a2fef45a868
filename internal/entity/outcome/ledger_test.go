package outcome

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
	"gamed/protocol"
)

var (
	start = time.Unix(1000, 0)
	done  = Note{Name: Name{"session", 7}, Fingerprint: 2, IsDurable: true,
		Answer: part.Reply{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap, Retry: -1}}
)

func TestFormats(t *testing.T) {
	var c state.Change
	putSection(&c, "player/ann", &done)
	putSection(&c, "shop/a", &Note{Ref: 8, Phase: Running, Attempt: 3})
	envelopetest.Golden(t, &AskAck{}, &Ack{}, envelopetest.Bytes{Name: "notes", Encoded: c.Append(nil)})
}

func TestLedger_RoundTrip(t *testing.T) {
	var l Ledger
	var c state.Change
	l.Add(new(state.Change), start, "player/ann", done)
	l.Record(&c)
	sections := c.Sections()
	sections[state.OutcomePrefix+"9//shop/a"] = []byte{1}

	loaded, damaged := Load(start, sections)
	if got := loaded.Find("player/ann", done.Name); damaged != 1 || !reflect.DeepEqual(got, &done) {
		t.Errorf("Load: note = %+v, corrupt = %d; want %+v and 1", got, damaged, &done)
	}
}

func TestLedger_BoundsEntriesAndBytes(t *testing.T) {
	for size, want := range map[int]int{0: MaxNotes, 128 << 10: maxBytes / (128 << 10)} {
		var l Ledger
		var c state.Change
		note := Note{Answer: part.Reply{Code: protocol.CodeOK, Payload: make([]byte, size)}}
		for i := 0; i <= want && !l.IsFullFor("player/new"); i++ {
			c.Reset()
			l.Add(&c, start, fmt.Sprint("player/p", i), note)
		}
		if l.Len() != want {
			t.Fatalf("ledger capacity = %d replies of %d bytes, want %d", l.Len(), size, want)
		}

		l.Forget(&c, "player/p1", &Ack{Refs: []uint64{0}})
		if l.IsFullFor("player/new") {
			t.Error("IsFullFor = true after an Ack, want false")
		}
	}
}

func TestRunningCall_WaitsWhileWorkRemains(t *testing.T) {
	for isWorking, want := range map[bool]time.Duration{false: part.DeferTimeout, true: part.MaxDeferTime} {
		var l Ledger
		l.Add(new(state.Change), start, "player/ann", Note{Name: done.Name, Phase: Running})
		l.Forget(new(state.Change), "player/ann", &Ack{Session: done.Session, Refs: []uint64{done.Ref}})
		now := start
		for due := (Due{}); len(due.Unanswered) == 0 && now.Before(start.Add(time.Hour)); {
			now, _ = l.Next()
			due, _ = l.PopDue(now, isWorking, resend.Sender{})
		}
		if got := now.Sub(start); got != want {
			t.Errorf("isWorking %v: the call timed out after %v, want %v", isWorking, got, want)
		}
	}
}
