//go:build integration

package hostile

import (
	"fmt"
	"io"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// flooder sends 2,000 calls, 2,000 casts and 2,000 pings per second over one connection, and reads the replies.
type flooder struct {
	stop    func()
	done    chan struct{} // closed when the connection has closed; only then may the fields below be read
	ok      int
	limited int
	first   time.Time // when the first call was rejected
	ended   time.Time
	goaway  *wire.Goaway
	err     error
}

func flood(t *testing.T, n *node, name string) *flooder {
	t.Helper()
	p, _ := mustLogin(t, n.Players, name, "")
	f := &flooder{done: make(chan struct{})}
	ref := uint64(0)
	f.stop = every(t, 10*time.Millisecond, func() bool {
		var b []byte
		for range 20 {
			ref++
			b = wire.AppendCall(b, ref, "echo:", "e", nil)
			b = wire.AppendCall(b, 0, "echo:", "cast", nil)
			b = wire.AppendPing(b, nil)
		}
		_, err := p.Write(b)
		return err == nil
	})

	go func() {
		defer close(f.done)
		f.read(p)
	}()
	return f
}

func (f *flooder) read(p *peer) {
	for {
		b, err := p.frame()
		if err != nil {
			f.ended = time.Now()
			if err != io.EOF {
				f.err = err
			}
			return
		}

		if g, ok := wire.ParseGoaway(b); ok {
			f.goaway = &g
			continue
		}

		r, ok := wire.ParseReply(b)
		switch fail, _ := wire.ParseFailure(r.Payload); {
		case !ok: // PONG
		case r.Status == protocol.CodeOK:
			f.ok++
		case r.Status == protocol.CodeRateLimited && fail.HasRetry && fail.RetryMS > 0 && fail.RetryMS <= 3000:
			f.limited++
			if f.limited == 1 {
				f.first = time.Now()
			}
		default:
			f.err = fmt.Errorf("reply = %s %+v, want ok, or rate_limited with a retry within 3 s", r.Status, fail)
		}
	}
}

// TestFlood sends a hundred times as many frames as allowed. The server must reply rate_limited with a retry delay, and close the
// connection with GOAWAY after ten seconds. The other players must notice nothing.
func TestFlood(t *testing.T) {
	n := start(t)
	w := hire(t, n, 6, "chat:calm")

	talk := func() time.Duration { return w.talk(1300*time.Millisecond, time.Second/30, 100, nil) }
	rounds := tier.Pick(1, 1, 3)
	number := 0
	unmoved(t, rounds, func() (quiet, attacked time.Duration) {
		quiet = talk()
		number++
		f := flood(t, n, fmt.Sprintf("flooder-%d", number))
		testkit.Await(t, "calls are rate limited", func() bool { return n.metric("gamed_listener_calls_rate_limited_total") > 0 })
		attacked = talk()
		f.stop()
		return quiet, attacked
	})

	if t.Failed() {
		return
	}

	f := flood(t, n, "flooder")
	select {
	case <-f.done:
	case <-time.After(2 * patience):
		t.Fatal("timed out waiting for the server to disconnect the flooder")
	}

	f.stop()
	if f.err != nil || f.goaway == nil || f.goaway.Code != protocol.CodeRateLimited || f.goaway.RetryMS <= 0 {
		t.Errorf("GOAWAY = %+v, %v, want rate_limited with a retry delay", f.goaway, f.err)
	}

	// The ten seconds begin with the first rejection. The client may read the last frame a moment after it was sent.
	d := f.ended.Sub(f.first)
	tier.CheckTime(t, "the flooder is closed", d, 10*time.Second+timerResolution)
	if d < 10*time.Second-time.Second/2 {
		t.Errorf("connection closed %v after the first rejection, want 10s", d)
	}

	// The limit is 60 frames per second with a burst of twice that. A third of the frames are calls, so at least a sixth of the limit
	// must succeed.
	if most := 120 + 60*11; f.ok > most || f.ok < most/6 {
		t.Errorf("successful calls = %d, want %d to %d", f.ok, most/6, most)
	}

	m := n.metrics()
	for _, name := range []string{"cast_over_rate", "ping_over_rate"} {
		if m[`gamed_listener_dropped_total{reason="`+name+`"}`] < 1000 {
			t.Errorf("fewer than 1000 dropped frames counted as %s", name)
		}
	}

	testkit.Await(t, "only the flooder is disconnected", func() bool {
		m = n.metrics()
		return m[closedBy("rate_limited")] == 1 && m["gamed_listener_connections"] == float64(len(w.all)+number)
	})
	mustLogin(t, n.Players, "flooder", "") // the client may come back
}
