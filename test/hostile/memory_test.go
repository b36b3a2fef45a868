//go:build integration

package hostile

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strconv"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// resident is the process's current memory in bytes.
func (n *node) resident() int {
	n.t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	if err != nil {
		n.t.Skipf("the memory of another process cannot be read here: %v", err)
	}

	_, after, _ := bytes.Cut(b, []byte("VmRSS:"))
	f := bytes.Fields(after)
	if len(f) == 0 {
		n.t.Fatal("VmRSS is not in /proc/PID/status")
	}

	kb, err := strconv.Atoi(string(f[0]))
	if err != nil {
		n.t.Fatal(err)
	}
	return kb << 10
}

// TestMemoryBeforeWelcome measures how much memory a connection costs before it has logged in, including its garbage:
//
//   - A silent connection costs at most 8 KiB, with and without TLS.
//   - A connection that sends the longest HELLO without its end costs at most 1.5 times what it has sent.
//   - A TLS handshake that does not continue costs at most the 40 KiB that the listener budgets for a connection.
func TestMemoryBeforeWelcome(t *testing.T) {
	cert, key := certificate(t)
	begins := clientHello(t)
	for _, tc := range []struct {
		name  string
		first []byte
		tls   bool
		most  int // limit in KiB per connection
	}{
		{name: "silent", most: 8},
		{"all of a HELLO but its end", append([]byte{0, 0, 0x40, 0}, make([]byte, 16<<10-1)...), false, 24},
		{"a line without its end", append([]byte("["), bytes.Repeat([]byte(" "), 16_000)...), false, 24},
		{"a request for a WebSocket without its end", []byte("GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\n"), false, 8},
		{"silent inside TLS", nil, true, 8},
		{"a TLS handshake whose first message lacks its end", begins[:len(begins)-1], false, 8},
		{"a TLS handshake that is not gone on with", begins, false, 40},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var all []int
			for range 3 { // the amount of garbage is random, so there are three attempts
				n := start(t, "--tls-cert", cert, "--tls-key", key)
				each, isMeasured := n.growth(t, tc.first, tc.tls)
				if !isMeasured {
					continue
				}
				all = append(all, each)
				if each <= tc.most<<10 {
					t.Logf("%d bytes a socket", all)
					return
				}
			}
			t.Errorf("memory per socket = %d bytes, want at most %d KiB", all, tc.most)
		})
	}
}

// growth returns how much memory a new server needs for each of many connections that send only first.
// There is no measurement if the machine is too slow to open them all before the first ones time out.
func (n *node) growth(t *testing.T, first []byte, inTLS bool) (bytesEach int, isMeasured bool) {
	isHandshake := len(first) > 5 && first[0] == 22 && len(first) == 5+int(first[3])<<8+int(first[4])
	count := 5000
	if !tier.IsFull() {
		count = 2000
	}
	if inTLS || isHandshake {
		count = 1000
	}

	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}()

	open := func(count int) {
		for range count {
			c, err := net.Dial("tcp", n.Players)
			if err != nil {
				t.Fatal(err)
			}
			conns = append(conns, c)
			if inTLS {
				if err := tls.Client(c, &tls.Config{InsecureSkipVerify: true}).Handshake(); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := c.Write(first); len(first) > 0 && err != nil {
				t.Fatal(err)
			}
		}
	}

	open(200) // warm up: some memory is needed only once
	for _, c := range conns {
		_ = c.Close()
	}

	testkit.Await(t, "the warm-up connections are closed", func() bool { return n.metric("gamed_listener_connections") == 0 })
	computed := n.metric("gamed_listener_tls_handshakes_total")
	begun := time.Now()
	before := n.resident()
	open(count)

	if isHandshake {
		testkit.Await(t, "the handshakes are computed", func() bool {
			return time.Since(begun) > 5*time.Second || n.metric("gamed_listener_tls_handshakes_total") >= computed+float64(count)
		})
	}

	testkit.Await(t, "the server has accepted the connections", func() bool {
		return time.Since(begun) > 5*time.Second || n.metric("gamed_listener_connections_before_hello") >= float64(count)*0.9
	})
	grown := n.resident() - before
	if took := time.Since(begun); took > 5*time.Second {
		t.Logf("no measurement: the first of %d sockets are closed after 5 s, and opening them took %v", count, took)
		return 0, false
	}
	return grown / count, true
}

// clientHello returns the first message of a TLS client.
func clientHello(t *testing.T) []byte {
	t.Helper()
	here, there := net.Pipe()
	go func() { _ = tls.Client(here, &tls.Config{InsecureSkipVerify: true}).Handshake() }()
	b := make([]byte, 16<<10)
	n, err := there.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = here.Close(), there.Close()
	return b[:n]
}

// TestStoredState_AboveTheLimitLoadsAndShrinks: a player has grown while the node had more memory, or no limit as in 0.4.0.
func TestStoredState_AboveTheLimitLoadsAndShrinks(t *testing.T) {
	const stateBytes = 1 << 20 // twice what a player may have on a node of 64 MiB
	dir := t.TempDir()
	serve := func(limit string) (*node, func(event string, bytes int64) protocol.Code) {
		cmd := hoardCommand()
		cmd.Env = append(cmd.Env, "GOMEMLIMIT="+limit)
		n := startAs(t, cmd, "--data-dir", dir)
		n.forgiven = true // a busy machine makes the store slow
		ann, _ := mustLogin(t, n.Players, "ann", "")
		ref := uint64(0)
		return n, func(event string, bytes int64) protocol.Code {
			ref++
			reply, err := ann.call(ref, "hoard:", event, part.NewMap().Int("bytes", bytes).Payload())
			testkit.Must(t, err)
			return reply.Status
		}
	}

	large, call := serve("1GiB")
	if got := call("grow", stateBytes); got != protocol.CodeOK {
		t.Fatalf("grow on the large node = %s, want ok", got)
	}
	large.mayEnd = true
	testkit.Must(t, large.Terminate(patience))

	_, call = serve("64MiB")
	if got := call("shrink", 10); got != protocol.CodeOK {
		t.Errorf("shrink = %s, want ok", got)
	}
	if got := call("grow", 10); got != protocol.CodeBusy {
		t.Errorf("grow = %s, want busy", got)
	}
}
