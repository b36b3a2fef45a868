//go:build integration

package hostile

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// The protocol's time limits.
const (
	helloLimit = 5 * time.Second
	frameLimit = 10 * time.Second
)

// timerResolution is how much later than its limit a timeout can be seen. A timeout never fires early: the listener rounds it up to a tick
// of 50 ms, and handles that with the next tick. A test polls at most every 100 ms.
const timerResolution = 200 * time.Millisecond

// awaitEnd reads until the server has closed a connection. The server's metrics count that up to a second later, because it keeps the
// socket while the client may still read its GOAWAY.
func awaitEnd(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(testkit.Timeout))
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) { // a reset is as good as a normal close
		t.Fatalf("the connection from %v is still open", c.LocalAddr())
	}
}

// balancer stands in for clients on other machines. On loopback, a silent client has a minute to type its login.
var balancer = net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}

const trustBalancer = "--proxy-networks=127.0.0.2/32"

// silent is a client that does not complete what it begins.
type silent struct {
	name  string
	open  func(t *testing.T) net.Conn // nil: plain TCP
	first string
	drip  string // sent repeatedly, one byte per second
	limit time.Duration
	says  string // text that the server's reply must contain; "": anything
}

// TestSlowloris_TimesOut: the server must close a connection that has not sent a whole HELLO five seconds after connecting, however it
// begins, also with TLS. After the login it must close a client that does not complete a frame within ten seconds.
func TestSlowloris_TimesOut(t *testing.T) {
	t.Parallel()
	n := start(t, trustBalancer)
	remote := func(t *testing.T) net.Conn {
		c, err := balancer.Dial("tcp", n.Players)
		testkit.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(testkit.Timeout))
		_, err = io.WriteString(c, "PROXY TCP4 203.0.113.7 127.0.0.1 4711 7300\r\n")
		testkit.Must(t, err)
		return c
	}
	cases := []silent{
		{name: "nothing", open: remote},
		{name: "half a length", first: "\x00\x00"},
		{name: "a binary HELLO byte by byte", first: "\x00\x00\x04\x00", drip: "\x92\x01\x81", says: "hello_timeout"},
		{name: "a JSON HELLO byte by byte", first: "[", drip: "1, ", says: "hello_timeout"},
		{name: "a word byte by byte", open: remote, first: "h", drip: "e", says: "hello_timeout"},
		{name: "words, but no hello", open: remote, first: "help\n", drip: "\n", says: "hello_timeout"},
		{name: "a request byte by byte", open: remote, first: "G", drip: "E"},
	}

	if tier.IsFull() {
		cases = append(cases,
			silent{name: "half a frame after WELCOME", first: string(hello("half", "")) + "\x00\x00\x01\x00\x95",
				drip: "\x03", limit: frameLimit, says: "idle"},
			silent{name: "half a line after WELCOME", first: `[1,{"v":1,"name":"half-json"}]` + "\n[3,1",
				drip: " ", limit: frameLimit, says: "idle"})
	}
	playAll(t, n, cases)
}

// TestSlowloris_TimesOutWithTLS: the time of the TLS handshake counts towards the five seconds for HELLO.
func TestSlowloris_TimesOutWithTLS(t *testing.T) {
	t.Parallel()
	cert, key := certificate(t)
	n := start(t, "--tls-cert", cert, "--tls-key", key)
	inside := func(t *testing.T) net.Conn { return dialTLS(t, n.Players) }
	playAll(t, n, []silent{
		{name: "a byte", first: "\x16"},
		{name: "a handshake byte by byte", first: "\x16\x03\x01\x02\x00", drip: "\x01\x00"},
		{name: "silence inside", open: inside},
		{name: "a drip inside", open: inside, first: "[", drip: " ", says: "hello_timeout"},
	})
}

func playAll(t *testing.T, n *node, cases []silent) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.play(t, n)
		})
	}
}

func (c *silent) play(t *testing.T, n *node) {
	limit := c.limit
	if limit == 0 {
		limit = helloLimit
	}

	began := time.Now()
	var conn net.Conn
	if c.open != nil {
		conn = c.open(t)
	} else {
		conn = dial(t, n.Players).stream
	}

	if c.limit > 0 {
		began = time.Now()
	}
	if _, err := io.WriteString(conn, c.first); err != nil {
		t.Fatal(err)
	}

	at := 0
	if c.drip != "" {
		every(t, time.Second, func() bool {
			at++
			_, err := io.WriteString(conn, c.drip[at%len(c.drip):][:1])
			return err == nil
		})
	}

	got, err := io.ReadAll(conn) // a reset is as good as a normal close
	if e, ok := err.(net.Error); ok && e.Timeout() {
		t.Fatalf("never closed, got %q", got)
	}

	tier.CheckTime(t, "the socket is closed", time.Since(began), limit+timerResolution)
	if d := time.Since(began); d < limit-100*time.Millisecond {
		t.Errorf("closed after %v, want %v", d, limit)
	}
	if !strings.Contains(string(got), c.says) {
		t.Errorf("got %q, want %s", got, c.says)
	}
}

func dialTLS(t *testing.T, addr string) net.Conn {
	c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the certificate is not the subject
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(2 * patience))
	return c
}

// TestSilentCrowd: thousands of connections send nothing, or one byte per second. An honest login must still work, and after five seconds
// all of them must be closed.
func TestSilentCrowd(t *testing.T) {
	size := 5000
	if !tier.IsFull() {
		size = 500
		t.Parallel()
	}

	n := start(t, trustBalancer)
	if got := openFiles(); got < size+1000 {
		t.Fatalf("open file limit = %d, want at least %d", got, size+1000)
	}

	logins := newLogins(t, n, visit)
	defer logins.stop()

	crowd := make([]net.Conn, 0, size)
	defer func() {
		for _, c := range crowd {
			_ = c.Close()
		}
	}()

	for i := range size {
		c, err := []*net.Dialer{&balancer, {}, {}}[i%3].Dial("tcp", n.Players)
		if err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
		crowd = append(crowd, c)
		if _, err := c.Write([][]byte{nil, {0}, []byte("[")}[i%3]); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
	}

	// The kernel completes a connection before the server accepts it, and only then do its five seconds begin.
	testkit.Await(t, "the crowd is accepted", func() bool { return n.metric("gamed_listener_accepted_total") >= float64(size) })
	complete := time.Now()
	if tier.IsFull() { // on a busy machine the first ones time out before the last ones connect
		testkit.Await(t, "half of the crowd is open at the same time", func() bool {
			return n.metric("gamed_listener_connections_before_hello") >= float64(size)/2
		})
	}

	every(t, time.Second, func() bool {
		for i, c := range crowd {
			if i%3 == 2 {
				_, _ = c.Write([]byte(" ")) // after the server has closed it, a write fails
			}
		}
		return true
	})

	for _, c := range crowd {
		awaitEnd(t, c)
	}
	tier.CheckTime(t, "the last socket is closed", time.Since(complete), helloLimit+timerResolution)

	testkit.Await(t, "the crowd's sockets are released", func() bool {
		m := n.metrics()
		return m[closedBy("hello_timeout")]+m[closedBy("crowded")] >= float64(size)
	})
	logins.judge(20)
}
