//go:build integration

package hostile

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// callInterval keeps a client just below the default limit of 60 calls a second.
const callInterval = time.Second / 55

// TestClient_CreationIsLimited: a client creates as many rooms, accounts or waiting commands as its rate allows. The server's memory must
// grow by at most 1 MiB, in the full tier after ten minutes.
func TestClient_CreationIsLimited(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		isInWords bool
		frame     func(n int) []byte
	}{
		"rooms": {frame: func(n int) []byte {
			return callOf(n+1, fmt.Sprint("chat:", n/2), []string{"join", "leave"}[n%2], part.NewMap())
		}},
		"shows": {frame: func(n int) []byte { return callOf(n+1, fmt.Sprint("trivia:", n), "join", part.NewMap()) }},
		"matches": {frame: func(n int) []byte {
			return callOf(n+1, "duel:", "find", part.NewMap().Raw("labels", part.NewMap().Text("of", fmt.Sprint(n)).Payload()))
		}},
		"accounts": {frame: func(n int) []byte {
			if n%100 == 0 {
				return callOf(n+1, "bank:", "deposit", part.NewMap().Int("amount", 100))
			}
			return callOf(n+1, "bank:", "transfer", part.NewMap().Text("to", fmt.Sprint("nobody", n)).Int("amount", 1))
		}},
		"waiting words": {isInWords: true, frame: func(n int) []byte {
			if n%100 == 0 {
				return []byte("call hoard: ignore {}\n") // the replies to the next ones wait behind it
			}
			return fmt.Appendf(nil, "call echo: e %q\n", longLine+longLine)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startAs(t, hoardCommand())
			n.warmUp()
			before := n.medianLive(func() { time.Sleep(3 * callInterval) })

			p := dial(t, n.Players)
			testkit.Must(t, p.SetDeadline(time.Time{}))
			first := hello("eve", "")
			if tc.isInWords {
				first = helloOf(2, "eve")
			}
			_, err := p.Write(first)
			testkit.Must(t, err)
			go func() { _, _ = p.r.WriteTo(nowhere{}) }()

			calls, began := 0, time.Now()
			send := func(count int) {
				for range count {
					_, err := p.Write(tc.frame(calls))
					testkit.Must(t, err)
					time.Sleep(time.Until(began.Add(time.Duration(calls) * callInterval)))
					calls++
				}
			}
			send(int(tier.Pick(10*time.Second, 10*time.Second, 10*time.Minute) / callInterval))

			grown := n.medianLive(func() { send(3) }) - before
			t.Logf("%d KiB after %d calls", grown>>10, calls)
			if grown > 1<<20 {
				t.Errorf("memory growth = %d KiB, want at most 1024", grown>>10)
			}
		})
	}
}

// medianLive is the median of many readings of live, with a call of between after each. A single reading is off by up to 200 KiB: it
// includes what the node allocates between the collection and the count.
func (n *node) medianLive(between func()) int {
	readings := make([]int, 31)
	for i := range readings {
		readings[i] = n.live()
		between()
	}
	slices.Sort(readings)
	return readings[len(readings)/2]
}

// warmUp makes the node allocate what it needs only once.
func (n *node) warmUp() {
	p, _ := mustLogin(n.t, n.Players, "early", "")
	for i, topic := range []string{"chat:early", "trivia:early", "duel:", "bank:", "echo:"} {
		_, err := p.call(uint64(i+1), topic, "join", nil)
		testkit.Must(n.t, err)
	}
}
