//go:build integration

package hostile

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// pulse is a room that sends, for each chat message, two values of which only the newest counts, and one tick that may be dropped.
type pulse struct{ N int64 }

var pulseGame = game.Game{Name: "pulse", Room: game.RoomOf(game.On("say", (*pulse).say))}

func (r *pulse) say(c *game.RoomContext, in struct{ Text string }) (pulse, error) {
	type value struct {
		Key, Pad string
		N        int64
	}

	r.N++
	pad := strings.Repeat("x", 2000)
	c.Broadcast("said", map[string]string{"from": c.Player(), "text": in.Text})
	for _, key := range []string{"here", "there"} {
		c.Broadcast("at", value{Key: key, Pad: pad, N: r.N}, game.Latest(key))
	}
	c.Broadcast("tick", value{Pad: pad, N: r.N}, game.Droppable())
	return *r, nil
}

func dropped(reason string) string { return `gamed_listener_dropped_total{reason="` + reason + `"}` }

// deaf is a member of the room that does not read for a while.
type deaf struct {
	*peer
	offset uint64 // the stream's offset when it joined
}

// again lets the member read again. It sends a message and reads until it has the newest values after that message. It fails if a push
// of the stream is missing. It returns how many values and ticks came.
func (d *deaf) again() (values, ticks int, err error) {
	if _, err := d.Write(wire.AppendCall(nil, 2, "pulse:busy", "say",
		part.NewMap().Text("text", "0 I am back").Payload())); err != nil {
		return 0, 0, err
	}

	at := d.offset
	newest := map[string]int64{}
	mine := int64(-1)
	for mine < 0 || newest["here"] < mine || newest["there"] < mine {
		b, err := d.frame()
		if err != nil {
			return 0, 0, fmt.Errorf("after push %d: %w", at, err)
		}
		if r, ok := wire.ParseReply(b); ok {
			f := part.Payload(r.Payload).Fields()
			mine = f.Int("n")
		}
		if g, ok := wire.ParseGoaway(b); ok {
			return 0, 0, fmt.Errorf("after push %d: unexpected GOAWAY %+v", at, g)
		}

		p, ok := wire.ParsePush(b)
		if !ok {
			continue
		}

		f := part.Payload(p.Payload).Fields()
		switch string(p.Event) {
		case "said":
			at++
			if p.Offset != at {
				return 0, 0, fmt.Errorf("push offset = %d, want %d", p.Offset, at)
			}
		case "at":
			values++
			key := f.Text("key")
			n := f.Int("n")
			if n <= newest[key] {
				return 0, 0, fmt.Errorf("value of %s = %d, want above %d", key, n, newest[key])
			}
			newest[key] = n
		case "tick":
			ticks++
		}
	}
	return values, ticks, nil
}

// TestSlowClient_GetsLatestValues: members of a busy room do not read for seconds. The server must not close them, because little is queued
// for each, less than 1 MiB: the stream, the newest of each value, and ticks up to half of the limit. The other members must get
// everything as early as before.
//
// Later these members read again. They must get the whole stream and the newest values. The metrics must count what they did not get,
// and "gamed check" must name one of them while they do not read.
func TestSlowClient_GetsLatestValues(t *testing.T) {
	testkit.Gamed(t) // built now: during the check, the build could outlast the time for which the server waits for blocked clients
	n := startFaulty(t)
	n.panics = false
	n.forgiven = false
	w := hire(t, n, 8, "pulse:busy")

	const period, crowd = time.Second / 30, 16
	rounds := 3
	if !tier.IsFull() {
		rounds = 1
	}

	round := 0
	grown := 0
	unmoved(t, rounds, func() (quiet, attacked time.Duration) {
		quiet = w.talk(time.Second, period, 1, func() bool { n.metrics(); return false }) // the attacked window does this, too
		round++
		var all []*deaf
		for i := range crowd {
			p, _ := mustLogin(t, n.Players, fmt.Sprintf("deaf-%d-%d", round, i), "")
			r, err := p.call(1, "pulse:busy", "join", nil)
			if err != nil || r.Status != protocol.CodeOK {
				t.Fatalf("join: status = %v, %v, want ok", r.Status, err)
			}
			f := part.Payload(r.Payload).Fields()
			all = append(all, &deaf{p, uint64(f.Int("offset"))})
		}

		before := n.metrics()
		memory := n.resident()
		more := func(m map[string]float64, reason string) float64 { return m[dropped(reason)] - before[dropped(reason)] }
		checked := ""
		attacked = w.talk(patience, period, 1, func() bool {
			m := n.metrics()
			if more(m, "conflated") < crowd*100 || more(m, "droppable") < crowd*50 || m[blocked] < crowd {
				return false
			}
			grown = max(grown, n.resident()-memory)
			checked = n.check()
			return true
		})

		if checked == "" || !names(checked, "outbox_bytes", fmt.Sprintf("deaf-%d-", round)) {
			t.Fatalf("gamed check names no blocked client under outbox_bytes:\n%s", checked)
		}

		var values, ticks atomic.Int64
		var g errgroup.Group
		for _, d := range all {
			g.Go(func() error {
				v, k, err := d.again()
				values.Add(int64(v))
				ticks.Add(int64(k))
				return err
			})
		}

		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}

		m := n.metrics()
		t.Logf("round %d: %d values and %d ticks came, %v were conflated, %v dropped", round, values.Load(),
			ticks.Load(), more(m, "conflated"), more(m, "droppable"))
		if got := m[closedBy("slow_consumer")]; got != 0 {
			t.Fatalf("connections closed as slow_consumer = %v, want 0", got)
		}
		for _, d := range all {
			_, _ = d.Write(wire.AppendBye(nil))
			_ = d.Close()
		}

		testkit.Await(t, "the blocked clients have disconnected", func() bool { return n.metric("gamed_listener_connections") == 8 })
		return quiet, attacked
	})

	t.Logf("at most %d KiB per blocked client", grown>>10/crowd)
	if grown > crowd<<20 {
		t.Errorf("memory growth = %d bytes for %d blocked clients, want at most 1 MiB each", grown, crowd)
	}
}

// check returns the output of "gamed check".
func (n *node) check() string {
	cmd := exec.Command(testkit.Gamed(n.t), "check", "--limits", "--admin", n.Admin)
	cmd.Env = append(os.Environ(), "NO_COLOR=1")
	b, err := cmd.CombinedOutput()
	if err != nil {
		n.t.Errorf("gamed check: %v", err)
	}
	return string(b)
}

// names reports whether the row that begins with limit ends with the player's name.
func names(text, limit, who string) bool {
	for l := range strings.Lines(text) {
		if f := strings.Fields(l); len(f) == 4 && f[0] == limit && strings.HasPrefix(f[3], who) {
			return true
		}
	}
	return false
}
