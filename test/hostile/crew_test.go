//go:build integration

package hostile

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// crew is a group of honest players in one chat room.
type crew struct {
	t     testing.TB
	topic string
	began time.Time
	all   []*client.Client

	mu   sync.Mutex // guards the fields below
	got  []int      // number of messages that each player got
	late []time.Duration
	bad  []string
}

// hire logs the players in and lets them join the room.
func hire(t testing.TB, n *node, count int, topic string) *crew {
	t.Helper()
	w := &crew{t: t, topic: topic, began: time.Now(), got: make([]int, count)}
	ctx, stop := context.WithTimeout(t.Context(), patience)
	defer stop()

	for i := range count {
		expect := uint64(0)
		name := "honest-" + strconv.Itoa(i)
		c, err := client.Dial(ctx, []string{n.Players}, client.Options{Name: name, NoRetry: true,
			OnPush: func(p client.Push) { w.pushed(i, &expect, p) },
			OnGap:  func(g client.Gap) { w.fault("%s: unexpected gap %+v", name, g) },
			OnConnect: func(c client.Connected) {
				if c.Resumed {
					w.fault("%s had to reconnect", name)
				}
			}})
		if err != nil {
			t.Fatalf("log %s in: %v", name, err)
		}

		t.Cleanup(func() { _ = c.Close() })
		if _, err := c.Join(ctx, topic); err != nil {
			t.Fatalf("%s: Join: %v", name, err)
		}
		w.all = append(w.all, c)
	}
	return w
}

func (w *crew) fault(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.bad) < 10 {
		w.bad = append(w.bad, fmt.Sprintf(format, args...))
	}
}

// pushed is the callback of one player. The text of a message begins with the time when it was due.
func (w *crew) pushed(i int, expect *uint64, p client.Push) {
	if p.Event == "left" {
		w.fault("unexpected push left: %s", p.Payload)
	}
	if p.Event != "said" {
		return
	}
	if *expect > 0 && p.Offset != *expect {
		w.fault("push offset = %d, want %d", p.Offset, *expect)
	}

	*expect = p.Offset + 1
	f := p.Payload.Fields()
	stamp, _, _ := strings.Cut(f.Text("text"), " ")
	at, err := strconv.ParseInt(stamp, 10, 64)
	if err != nil {
		w.fault("text = %q, want a leading timestamp", f.Text("text"))
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.got[i]++
	w.late = append(w.late, time.Since(w.began)-time.Duration(at))
}

// talk lets every player say a text of size bytes once per period, until the limit has passed or over returns true. Then it waits until
// all players have got all messages. The test fails if a message is lost, rejected or out of order. talk returns the 99th percentile of
// the time from when a message was due until a player got it.
func (w *crew) talk(limit, period time.Duration, size int, over func() bool) time.Duration {
	w.t.Helper()
	w.mu.Lock()
	before := slices.Clone(w.got)
	w.late = w.late[:0]
	w.mu.Unlock()

	ctx, stop := context.WithTimeout(w.t.Context(), limit)
	defer stop()

	said := make([]int, len(w.all))
	var wg sync.WaitGroup
	for i, c := range w.all {
		wg.Go(func() {
			tick := time.NewTicker(period)
			defer tick.Stop()

			due := time.Since(w.began)
			for {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				due = max(due+period, time.Since(w.began)-period/2) // the ticker skips ticks when it is late; skipped messages are not due
				text := strconv.FormatInt(int64(min(due, time.Since(w.began))), 10) + " "
				if _, err := c.Call(w.t.Context(), w.topic, "say", part.NewMap().Text("text", text+strings.Repeat("x", size))); err != nil {
					w.fault("say: %v", err)
					return
				}
				said[i]++
			}
		})
	}

	for !testkit.Within(50*time.Millisecond, func() bool { return ctx.Err() != nil }) {
		if over != nil && over() {
			break
		}
	}

	stop()
	wg.Wait()
	total := 0
	for _, n := range said {
		total += n
	}

	all := func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		for i := range w.got {
			if w.got[i]-before[i] < total {
				return false
			}
		}
		return true
	}
	if !testkit.Within(patience, all) {
		w.t.Errorf("want %d new messages per player, got counts %v (before: %v)", total, w.got, before)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	for _, b := range w.bad {
		w.t.Error(b)
	}
	if len(w.late) == 0 || tier.IsFull() && len(w.late) < 100 {
		w.t.Fatalf("latency samples = %d, want at least 1 (100 in the full tier)", len(w.late))
	}
	return percentile(w.late, 99)
}

// percentile returns the p-th percentile. It sorts d.
func percentile(d []time.Duration, p int) time.Duration {
	slices.Sort(d)
	return d[min(len(d)*p/100, len(d)-1)]
}

// moved is how much the p99 of a window may grow in addition to doubling. It allows for other work on the machine.
const moved = 10 * time.Millisecond

// unmoved compares windows with and without an attack, up to three times. pair measures the p99 of one window of each kind.
func unmoved(t *testing.T, rounds int, pair func() (quiet, attacked time.Duration)) {
	t.Helper()
	unmovedBy(t, moved, rounds, pair)
}

// unmovedBy is unmoved with another value for moved.
func unmovedBy(t *testing.T, slack time.Duration, rounds int, pair func() (quiet, attacked time.Duration)) {
	t.Helper()
	var took, limit time.Duration
	for range 3 {
		var a, b []time.Duration
		for range rounds {
			quiet, attacked := pair()
			a = append(a, quiet)
			b = append(b, attacked)
			if t.Failed() {
				return
			}
		}
		t.Logf("p99 without %v, with %v", a, b)
		took, limit = percentile(b, 50), 2*percentile(a, 50)+slack
		if took <= limit || !tier.IsFull() {
			break
		}
	}
	tier.CheckTime(t, "the others' p99 during the attack", took, limit)
}

// every calls f once per period, until f returns false, the test ends or the returned function is called.
func every(t testing.TB, period time.Duration, f func() bool) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(period)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				if !f() {
					return
				}
			}
		}
	}()

	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return stop
}
