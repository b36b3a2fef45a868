//go:build integration

package hostile

import (
	"net"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// TestConnectionFlood opens connections as fast as possible, more than the node may have open files, and leaves some open and silent. An
// honest login must still work, at the second attempt at the latest. Silent connections share a small pool, and the oldest is evicted
// for a new one. At this rate an honest connection may be the oldest before the server has read its HELLO.
func TestConnectionFlood(t *testing.T) {
	t.Parallel()
	length := 4 * time.Second
	if !tier.IsFull() {
		length = 1500 * time.Millisecond
	}

	n := startAs(t, exec.Command("sh", "-c", `ulimit -n 400 && exec "$0" "$@"`, testkit.Gamed(t)))
	before := n.memory()
	logins := newLogins(t, n, visitAgain)
	defer logins.stop()

	var opened atomic.Int64
	var wg sync.WaitGroup
	until := time.Now().Add(length)
	for i := range 4 {
		wg.Go(func() {
			var silent []net.Conn
			// a busy machine needs longer
			for k := 0; time.Now().Before(until) || opened.Load() < 2000 && time.Since(until) < patience; k++ {
				c, err := net.Dial("tcp", n.Players)
				if err != nil {
					continue // the node's backlog may be full, which is no problem
				}

				opened.Add(1)
				switch k % 4 {
				case 0: // stays open and silent
					silent = append(silent, c)
					if len(silent) > 500 {
						_ = silent[0].Close()
						silent = silent[1:]
					}
					continue
				case 1:
					_, _ = c.Write([]byte{0})
				case 2:
					_ = c.(*net.TCPConn).SetLinger(0) // closes with a reset
				case 3:
					_, _ = c.Write(hello("flooder-"+string(rune('a'+i)), ""))
				}
				_ = c.Close()
			}

			for _, c := range silent {
				_ = c.Close()
			}
		})
	}

	wg.Wait()
	if n := opened.Load(); n < 1000 {
		t.Errorf("connections opened = %d in %v, want at least 1000", n, length)
	} else {
		t.Logf("%d connections in %v", n, length)
	}

	logins.judge(20)
	m := n.metrics()
	if m[closedBy("crowded")] == 0 {
		t.Error("no silent connection was evicted: the flood is too small")
	}

	testkit.Await(t, "all connections are closed", func() bool { return n.metric("gamed_listener_connections") == 0 })
	if after := n.memory(); after > before+flat {
		t.Errorf("peak memory grew too much: from %d to %d MiB", before, after)
	}
	n.calm(t)
}

// TestFileLimit exhausts the server's file descriptors. It must accept connections again as soon as it can. Connected players must play
// on meanwhile.
func TestFileLimit(t *testing.T) {
	t.Parallel()
	n := start(t)
	playing, _ := mustLogin(t, n.Players, "playing", "")
	ref := uint64(0)
	echo := func() {
		t.Helper()
		ref++
		if r, err := playing.call(ref, "echo:", "e", nil); err != nil || r.Status != protocol.CodeOK {
			t.Fatalf("echo: status = %v, %v, want ok", r.Status, err)
		}
	}

	echo()
	restore := n.limitFiles(t)
	var waiting []*peer
	for i := range 20 {
		p := dial(t, n.Players) // the kernel accepts the connection, although the process cannot
		if _, err := p.Write(hello("waiting"+strconv.Itoa(i), "")); err != nil {
			t.Fatal(err)
		}
		waiting = append(waiting, p)
	}

	echo()
	last := waiting[len(waiting)-1]
	_ = last.SetReadDeadline(time.Now().Add(700 * time.Millisecond))
	if b, err := last.frame(); err == nil {
		t.Fatalf("got frame % x at the file limit, want none", b)
	}

	echo()
	restore()
	began := time.Now()
	_ = last.SetReadDeadline(time.Now().Add(patience))

	b, err := last.next(wire.KindWelcome)
	if err != nil {
		t.Errorf("no WELCOME: % x %v", b, err)
	}

	tier.CheckTime(t, "WELCOME when files are free again", time.Since(began), 3*time.Second)
	if got := n.metric("gamed_listener_accept_errors_total"); got == 0 || got > 1000 {
		t.Errorf("accept errors = %v, want 1 to 1000 (retries with backoff)", got)
	}

	echo()
	n.calm(t)
}
