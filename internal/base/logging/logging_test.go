package logging

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/testkit/tier"
)

// reader simulates the program that reads the log. It can block or fail.
type reader struct {
	stuck chan struct{} // if not nil, it reads only after this is closed
	gone  error

	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (r *reader) Write(p []byte) (int, error) {
	if r.stuck != nil {
		<-r.stuck
	}
	if r.gone != nil {
		return 0, r.gone
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(p)
}

func (r *reader) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.String()
}

func TestLog_StuckReaderDoesNotBlock(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		r := &reader{stuck: make(chan struct{})}
		w := NewWriter(r)
		fmt.Fprintln(w, "first")
		synctest.Wait() // if the writer took its first batch later, the queue would fill twice, and the log would have two gaps

		line := strings.Repeat("x", 1023) + "\n"
		const fit, dropped = maxQueueBytes / 1024, 4000
		for range fit + dropped { // the test hangs here if Write waits
			if n, err := fmt.Fprint(w, line); n != len(line) || err != nil {
				t.Fatalf("Write = %d, %v, want %d, nil", n, err, len(line))
			}
		}

		if d := w.Dropped(); d != dropped {
			t.Errorf("%d lines dropped, want %d", d, dropped)
		}

		close(r.stuck)
		synctest.Wait()
		fmt.Fprintln(w, "last")
		w.Close(10 * time.Second)

		if got := r.String(); !strings.HasPrefix(got, "first\n") || !strings.HasSuffix(got, "last\n") ||
			!strings.Contains(got, fmt.Sprintf("gamed: %d log lines were dropped here", dropped)) {
			t.Errorf("log = %.20q ... %q, want the first line, a notice of dropped lines and the last line", got, got[max(0, len(got)-120):])
		}
	})
}

func TestLog_CountsClosedReader(t *testing.T) {
	r := &reader{gone: errors.New("broken pipe")}
	w := NewWriter(r)
	fmt.Fprint(w, "lost\nin one batch\n")
	w.Close(10 * time.Second)
	if w.Dropped() != 2 {
		t.Errorf("Dropped = %d, want 2", w.Dropped())
	}
	if _, err := fmt.Fprintln(w, "too late"); err != nil || w.Dropped() != 3 {
		t.Errorf("Write after Close = %v, Dropped = %d, want nil and 3", err, w.Dropped())
	}
}

// A node must be able to stop although nobody reads its log.
func TestLog_StuckReaderDoesNotBlockClose(t *testing.T) {
	r := &reader{stuck: make(chan struct{})}
	defer close(r.stuck)
	w := NewWriter(r)
	fmt.Fprintln(w, "stuck")
	w.Close(time.Millisecond)
}

func TestThrottle_ReportsSuppressedCount(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var b bytes.Buffer
		r := Throttle{To: slog.New(slog.NewTextHandler(&b, nil))}
		for range 101 {
			r.Warn("a", "bad thing")
		}

		r.Warn("b", "other thing")
		time.Sleep(ThrottleInterval)
		r.Warn("a", "bad thing")
		if got := strings.Count(b.String(), "bad thing"); got != 2 || !strings.Contains(b.String(), "left_out=100") ||
			!strings.Contains(b.String(), "other thing") {
			t.Errorf("throttled message logged %d times, want 2, with left_out=100 and the other message:\n%s", got, b.String())
		}
		for i := range 10 * maxThrottleKinds {
			r.Warn(fmt.Sprint("kind", i), "many kinds")
		}
		if got := strings.Count(b.String(), "many kinds"); got > maxThrottleKinds || len(r.kinds) > maxThrottleKinds+1 {
			t.Errorf("%d lines logged and %d kinds tracked, want both bounded by maxThrottleKinds", got, len(r.kinds))
		}
	})
}

// A goroutine may still log while the node shuts down. That must not turn exit code 0 into a panic.
func TestWriteDuringClose(*testing.T) {
	for range 2000 {
		w := NewWriter(io.Discard)
		var writers sync.WaitGroup
		writers.Go(func() { _, _ = w.Write([]byte("line\n")) })
		writers.Go(func() { w.Close(time.Second) })
		writers.Wait()
	}
}
