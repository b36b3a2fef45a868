package actor

import (
	"bytes"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"
)

// panics makes an entity panic n times, at the given interval. It returns the time of the last panic, and whether it led to
// quarantine.
func panics(q *Quarantine, from time.Time, n int, every time.Duration) (last time.Time, banned bool) {
	for i := range n {
		last = from.Add(time.Duration(i) * every)
		banned = q.RecordPanic(last)
	}
	return last, banned
}

func TestQuarantine_AfterFivePanicsInTenSeconds(t *testing.T) {
	start := time.Unix(1000, 0)
	for _, tt := range []struct {
		name   string
		n      int
		every  time.Duration
		banned bool
	}{
		{"four at once", 4, 0, false},
		{"five at once", 5, 0, true},
		{"five in just ten seconds", 5, 2500 * time.Millisecond, true},
		{"five in more", 5, 2501 * time.Millisecond, false},
		{"a hundred, slowly", 100, 3 * time.Second, false},
	} {
		var q Quarantine
		last, banned := panics(&q, start, tt.n, tt.every)
		if banned != tt.banned {
			t.Errorf("%s: quarantined %v, want %v", tt.name, banned, tt.banned)
		}
		if left := q.Remaining(last); (left > 0) != tt.banned {
			t.Errorf("%s: Remaining = %v, want positive = %v", tt.name, left, tt.banned)
		}
	}
}

func TestQuarantine_DoublesAndResets(t *testing.T) {
	var q Quarantine
	now := time.Unix(1000, 0)
	if q.Remaining(now) != 0 {
		t.Fatalf("Remaining = %v for a new entity, want 0", q.Remaining(now))
	}

	for _, seconds := range []float64{1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300} {
		want := time.Duration(seconds * float64(time.Second))
		if _, banned := panics(&q, now, MaxPanics, time.Millisecond); !banned {
			t.Fatalf("not quarantined after MaxPanics panics, want a quarantine of %v", want)
		}
		now = now.Add((MaxPanics - 1) * time.Millisecond)
		if left := q.Remaining(now); left != want {
			t.Fatalf("quarantined for %v, want %v", left, want)
		}
		now = now.Add(want)
		if left := q.Remaining(now); left != 0 {
			t.Fatalf("Remaining after the quarantine = %v, want 0", left)
		}
	}

	now = now.Add(longestQuarantine + time.Second)
	last, _ := panics(&q, now, MaxPanics, 0)
	if left := q.Remaining(last); left != firstQuarantine {
		t.Fatalf("quarantine after a long healthy period = %v, want %v", left, firstQuarantine)
	}
}

func TestDeadLetters_RetainLastThousand(t *testing.T) {
	var d DeadLetters
	for _, n := range []int{0, 1, 999, 1, 1, 500, 1000} {
		_, before := d.List()
		for i := range n {
			d.Add(DeadLetter{What: strconv.FormatUint(before+uint64(i), 10)})
		}

		kept, total := d.List()
		if total != before+uint64(n) || d.Total() != total {
			t.Fatalf("total = %d, want %d", total, before+uint64(n))
		}
		if want := min(total, 1000); uint64(len(kept)) != want {
			t.Fatalf("List returned %d of %d dead letters, want %d", len(kept), total, want)
		}

		for i, l := range kept {
			if want := strconv.FormatUint(total-uint64(len(kept))+uint64(i), 10); l.What != want {
				t.Fatalf("total %d: List()[%d] = %s, want %s", total, i, l.What, want)
			}
		}
	}
}

// An entity's panic history moves with it to the next node.
func TestQuarantine_FollowsEntity(t *testing.T) {
	now := time.Unix(1000, 0)
	moved := func(q Quarantine) Quarantine { return ParseQuarantine(q.Append(nil, now), now) }
	var q Quarantine
	if b := q.Append(nil, now); len(b) > 0 {
		t.Errorf("Append for a healthy entity = %x, want no bytes", b)
	}

	for i := range 3 * MaxPanics {
		q = moved(q)
		if banned := q.RecordPanic(now); banned != ((i+1)%MaxPanics == 0) {
			t.Fatalf("panic %d: RecordPanic = %v, want %v", i+1, banned, !banned)
		}
		now = now.Add(time.Second)
		if (i+1)%MaxPanics == 0 {
			now = q.Until()
		}
	}

	q = moved(q)
	if q.Until() != now || q.duration != 4*firstQuarantine {
		t.Errorf("Until = %v, duration = %v; want %v and %v", q.Until(), q.duration, now, 4*firstQuarantine)
	}

	for _, b := range [][]byte{{}, {1}, {1, 2, 3, 0xc1}, {0xff, 0xff, 0xff}, bytes.Repeat([]byte{1}, 50)} {
		if got := ParseQuarantine(b, now); len(got.panics) > MaxPanics {
			t.Errorf("ParseQuarantine(%x) = %+v, want at most MaxPanics panics", b, got)
		}
	}
}

func TestDeadLetters_AreTruncated(t *testing.T) {
	var d DeadLetters
	long := strings.Repeat("é", 1<<20) // clients can control this text
	d.Add(DeadLetter{What: "x" + long, Cause: "x" + long, Stack: "x" + long})
	kept, _ := d.List()

	l := kept[0]
	if len(l.What) > maxWhatBytes || len(l.Cause) > maxCauseBytes || len(l.Stack) > maxStackBytes || len(l.What) < maxWhatBytes-1 {
		t.Fatalf("What, Cause and Stack have %d, %d and %d bytes, want each truncated to its limit", len(l.What), len(l.Cause), len(l.Stack))
	}
	if !utf8.ValidString(l.What) || !utf8.ValidString(l.Cause) {
		t.Fatal("the truncated text is not valid UTF-8")
	}
}

func TestDeadLetters_ConcurrentUse(t *testing.T) {
	var d DeadLetters
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 1000 {
				d.Add(DeadLetter{Key: "k"})
				d.List()
			}
		})
	}

	wg.Wait()
	if d.Total() != 4000 {
		t.Fatalf("Total = %d, want 4000", d.Total())
	}
}

// Entities in quarantine are listed until it expires. If there are more than a thousand, the others are only counted.
func TestQuarantined_ListsUntilExpiry(t *testing.T) {
	var d DeadLetters
	now := time.Unix(1000, 0)
	d.Add(DeadLetter{At: now, Key: "player/ann"})
	d.Add(DeadLetter{At: now, Key: "player/cid", QuarantinedUntil: now.Add(4 * time.Second)})
	d.Add(DeadLetter{At: now, Key: "player/bob", QuarantinedUntil: now.Add(2 * time.Second)})

	list, total := d.Quarantined(now)
	if total != 2 || len(list) != 2 || list[0] != (Quarantined{"player/bob", 2 * time.Second}) || list[1].Key != "player/cid" {
		t.Fatalf("Quarantined: total = %d, list = %+v; want 2: bob with 2s, then cid", total, list)
	}
	if list, _ = d.Quarantined(now.Add(2 * time.Second)); len(list) != 1 || list[0] != (Quarantined{"player/cid", 2 * time.Second}) {
		t.Fatalf("Quarantined after 2 s = %+v, want only cid with 2s", list)
	}
	for i := range 2 * maxDeadLetters {
		d.Add(DeadLetter{At: now, Key: strconv.Itoa(i), QuarantinedUntil: now.Add(time.Minute)})
	}
	if list, total = d.Quarantined(now.Add(3 * time.Second)); len(list) != maxDeadLetters || total != 2+2*maxDeadLetters {
		t.Fatalf("Quarantined lists %d of %d, want %d of %d", len(list), total, maxDeadLetters, 2+2*maxDeadLetters)
	}
}

func TestQuarantine_CanForget(t *testing.T) {
	now := time.Unix(1000, 0)
	var q Quarantine
	q.RecordPanic(now)
	if q.CanForget(now.Add(PanicWindow)) || !q.CanForget(now.Add(PanicWindow+1)) {
		t.Error("CanForget after a panic: want false within PanicWindow and true afterwards")
	}
	for range MaxPanics {
		q.RecordPanic(now)
	}
	if q.CanForget(now.Add(longestQuarantine)) || !q.CanForget(now.Add(longestQuarantine+firstQuarantine+1)) {
		t.Error("CanForget after a quarantine: want false until the backoff resets and true afterwards")
	}
}
