package listener

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// Options.Loops and Options.TLS of the servers under test. With TLS, dial does the handshake.
var (
	loops     int
	underTest *tls.Config
)

// TestMain runs all tests with each transport, and with TLS. The results must be the same.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // the parallel tests mostly wait; a flag on the command line still wins
	flag.Parse()
	secure, err := serverTLS()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}

	transports := []struct {
		loops int
		tls   *tls.Config
	}{{-1, nil}, {2, nil}, {2, secure}}
	switch {
	case flag.Lookup("test.fuzz").Value.String() != "" || flag.Lookup("test.list").Value.String() != "":
		transports = transports[:1]
	case defaultLoopCount() < 1:
		transports = slices.Delete(transports, 1, 2)
	}

	for _, tr := range transports {
		loops = tr.loops
		underTest = tr.tls
		fmt.Printf("transport: %d loops, TLS %v\n", max(loops, 0), underTest != nil)
		if code := testkit.Run(m); code != 0 {
			os.Exit(code)
		}
	}
}

// serverTLS returns a configuration with one certificate for all servers of this run.
func serverTLS() (*tls.Config, error) {
	ca, _, err := auth.NewCA("test", time.Hour)
	if err != nil {
		return nil, err
	}
	p, err := ca.IssueServer(time.Hour, "localhost")
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(p.Cert, p.Key)
	return &tls.Config{Certificates: []tls.Certificate{cert}}, err
}

// firstTransportOnly skips a test when the tests run again with another transport.
func firstTransportOnly(t testing.TB) {
	t.Helper()
	if loops > 0 {
		t.Skip("once is enough")
	}
}

// plainOnly skips a test that only makes sense without TLS.
func plainOnly(t testing.TB) {
	t.Helper()
	if underTest != nil {
		t.Skip("without TLS only")
	}
}

const patience = testkit.Timeout

var noDeadline time.Time

// echo is a handler that replies to every call with its payload and records what happens.
type echo struct {
	mute func(*Conn) bool // returns true for connections that get no WELCOME

	mu     sync.Mutex
	hellos []wire.Hello
	conns  map[uint64]*Conn
	calls  []string
	over   []uint64 // refs of rate-limited calls
	byes   int
	closed map[uint64]Reason
	ends   int
}

func newEcho() *echo { return &echo{conns: map[uint64]*Conn{}, closed: map[uint64]Reason{}} }

func welcomeFrame(player string) []byte {
	return wire.AppendWelcome(nil, wire.Welcome{Player: player, Session: "s", Node: "n"})
}

func (e *echo) Hello(c *Conn, h wire.Hello) {
	e.mu.Lock()
	e.hellos = append(e.hellos, h)
	e.conns[c.ID()] = c
	e.mu.Unlock()
	if e.mute == nil || !e.mute(c) {
		c.Welcome(welcomeFrame(c.Player()))
	}
}

func (e *echo) Frames(c *Conn, batch []byte) {
	out := getBuffer()
	defer putBuffer(out)

	for len(batch) > 0 {
		n := frameLen(batch)
		call, ok := wire.ParseCall(batch[4 : 4+n])
		if r, is := wire.ParseReply(batch[4 : 4+n]); is && r.Status == protocol.CodeRateLimited {
			batch = batch[4+n:]
			e.mu.Lock()
			e.over = append(e.over, r.Ref)
			e.mu.Unlock()
			continue
		}

		if !ok {
			panic("the listener handed over something that is no call")
		}

		batch = batch[4+n:]
		e.mu.Lock()
		e.calls = append(e.calls, string(call.Topic)+" "+string(call.Event))
		e.mu.Unlock()

		switch {
		case string(call.Event) == "fail":
			out.bytes = wire.AppendReplyError(out.bytes, call.Ref, protocol.CodeForbidden, "no", -1)
		case call.Ref > 0:
			out.bytes = wire.AppendReply(out.bytes, call.Ref, call.Payload)
		}
	}
	c.Send(out.bytes)
}

func (e *echo) Bye(c *Conn) {
	e.mu.Lock()
	e.byes++
	e.mu.Unlock()
	c.Close()
}

func (e *echo) Closed(c *Conn, r Reason) {
	e.mu.Lock()
	e.ends++
	e.closed[c.ID()] = r
	e.mu.Unlock()
}

// only waits until exactly one connection has sent HELLO, and returns it.
func (e *echo) only(t testing.TB) *Conn {
	t.Helper()
	testkit.Await(t, "one connection has sent HELLO", func() bool { e.mu.Lock(); defer e.mu.Unlock(); return len(e.conns) == 1 })
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.conns {
		return c
	}
	return nil
}

// reason waits until the only connection has closed, and returns the reason.
func (e *echo) reason(t testing.TB) (r Reason) {
	t.Helper()
	testkit.Await(t, "the connection is closed", func() bool { e.mu.Lock(); defer e.mu.Unlock(); return len(e.closed) == 1 })
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r = range e.closed {
	}
	if e.ends != len(e.conns) {
		t.Fatalf("Closed was called %d times for %d connections", e.ends, len(e.conns))
	}
	return r
}

// start runs a server until the test ends. Except in benchmarks, its clock stands still until the test advances it.
func start(t testing.TB, h Handler, change func(*Options)) *Server {
	t.Helper()
	o := DefaultOptions()
	o.Addr = "127.0.0.1:0"
	o.Rate = 0
	o.Burst = 0
	o.Loops = loops
	o.TLS = underTest

	if change != nil {
		change(&o)
	}

	create := newInFakeTime
	if _, isBenchmark := t.(*testing.B); isBenchmark {
		create = New
	}
	s, err := create(o, h)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()

	t.Cleanup(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("Run: %v", err)
			}
		case <-time.After(patience):
			t.Error("Run did not return after its context was canceled")
		}
		if n := s.Count(); n != 0 {
			t.Errorf("Count = %d after Run, want 0", n)
		}
	})
	return s
}

// peer is the client's side of a connection.
type peer struct {
	t testing.TB
	net.Conn
	r   *bufio.Reader
	tcp *net.TCPConn // the connection below TLS
}

func dial(t testing.TB, s *Server) *peer {
	t.Helper()
	conn, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if underTest == nil {
		return wrap(t, conn)
	}

	inside := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	_ = conn.SetDeadline(time.Now().Add(patience))
	if err := inside.Handshake(); err != nil {
		t.Fatal(err)
	}
	return wrap(t, inside)
}

func wrap(t testing.TB, conn net.Conn) *peer {
	_ = conn.SetDeadline(time.Now().Add(patience))
	t.Cleanup(func() { _ = conn.Close() })
	p := &peer{t: t, Conn: conn, r: bufio.NewReaderSize(conn, 256<<10)}
	if inside, ok := conn.(*tls.Conn); ok {
		conn = inside.NetConn()
	}
	p.tcp, _ = conn.(*net.TCPConn)
	return p
}

func (p *peer) send(b ...[]byte) {
	p.t.Helper()
	for _, b := range b {
		if _, err := p.Write(b); err != nil {
			p.t.Fatal(err)
		}
	}
}

// frame returns the body of the next frame.
func (p *peer) frame() []byte {
	p.t.Helper()
	var head [4]byte
	if _, err := io.ReadFull(p.r, head[:]); err != nil {
		p.t.Fatalf("read frame: %v", err)
	}

	body := make([]byte, binary.BigEndian.Uint32(head[:]))
	if _, err := io.ReadFull(p.r, body); err != nil {
		p.t.Fatalf("read frame: %v", err)
	}
	if err := wire.CheckFrame(body); err != nil {
		p.t.Fatalf("the server sent % x: %v", body, err)
	}
	return body
}

func (p *peer) line() string {
	p.t.Helper()
	s, err := p.r.ReadString('\n')
	if err != nil {
		p.t.Fatalf("read line: %v (%q)", err, s)
	}
	return s[:len(s)-1]
}

func (p *peer) expectLine(want string) {
	p.t.Helper()
	if got := p.line(); got != want {
		p.t.Fatalf("line\n got %s\nwant %s", got, want)
	}
}

func (p *peer) hello(name string) {
	p.t.Helper()
	p.send(helloFrame(name))
	if w, ok := wire.ParseWelcome(p.frame()); !ok || w.Player != name {
		p.t.Fatalf("ParseWelcome = %+v, %v, want the player named in HELLO", w, ok)
	}
}

func helloFrame(name string) []byte {
	return wire.AppendHello(nil, wire.Hello{V: 1, Name: name, HasName: true})
}

func call(ref uint64, text string) []byte {
	return wire.AppendCall(nil, ref, "echo:", "e", wire.AppendStr(nil, text))
}

func (p *peer) expectReply(ref uint64, text string) {
	p.t.Helper()
	r, ok := wire.ParseReply(p.frame())
	if want := string(wire.AppendStr(nil, text)); !ok || r.Ref != ref || r.Status != protocol.CodeOK || string(r.Payload) != want {
		p.t.Fatalf("ParseReply = %+v, %v, want ref %d with %q", r, ok, ref, text)
	}
}

func (p *peer) expectGoaway(code protocol.Code) wire.Goaway {
	p.t.Helper()
	g, ok := wire.ParseGoaway(p.frame())
	if !ok || g.Code != code {
		p.t.Fatalf("ParseGoaway = %+v, %v, want %s", g, ok, code)
	}
	p.expectEnd()
	return g
}

// expectEnd fails the test unless the stream ends without a reset.
func (p *peer) expectEnd() {
	p.t.Helper()
	if b, err := io.ReadAll(p.r); err != nil || len(b) > 0 {
		p.t.Fatalf("ReadAll = %q, %v, want a clean EOF without data", b, err)
	}
	_ = p.Close()
}

// expectClosed fails the test unless the connection ends without another byte. A reset is allowed.
func (p *peer) expectClosed() {
	p.t.Helper()
	b, err := io.ReadAll(p.r)
	if len(b) > 0 || (err != nil && !errors.Is(err, syscall.ECONNRESET)) {
		p.t.Fatalf("ReadAll = %q, %v, want EOF or a reset without data", b, err)
	}
	_ = p.Close()
}
