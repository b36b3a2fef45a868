package client

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"go.uber.org/goleak"

	"gamed/internal/wire"
	"gamed/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeServer accepts connections. The test decides what the server sends.
type fakeServer struct {
	t     *testing.T
	addr  string
	peers chan *peer
}

// servePipe returns a server without sockets, for a test in fake time. Clients reach it through the returned Dialer.
func servePipe(t *testing.T) (*fakeServer, func(context.Context, string) (net.Conn, error)) {
	s := &fakeServer{t: t, addr: "pipe", peers: make(chan *peer, 16)}
	return s, func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		s.peers <- newPeer(t, far)
		return near, nil
	}
}

func (s *fakeServer) accept() *peer {
	s.t.Helper()
	select {
	case p := <-s.peers:
		return p
	case <-time.After(time.Minute):
		s.t.Fatal("timed out waiting for a connection")
		return nil
	}
}

// peer is the server's side of one connection.
type peer struct {
	t      *testing.T
	conn   net.Conn
	frames chan []byte // bodies of the client's frames; closed when the connection ends

	greeting   chan []byte // the PING that follows each login, for the client's clock; it is not in frames
	ignoresBye bool        // the server does not close the connection after a BYE
}

func newPeer(t *testing.T, conn net.Conn) *peer {
	p := &peer{t: t, conn: conn, frames: make(chan []byte, 1024), greeting: make(chan []byte, 1)}
	go func() {
		defer close(p.frames)

		var last wire.Kind
		for {
			var head [4]byte
			if _, err := io.ReadFull(conn, head[:]); err != nil {
				return
			}

			body := make([]byte, int(head[1])<<16|int(head[2])<<8|int(head[3]))
			if _, err := io.ReadFull(conn, body); err != nil {
				return
			}

			kind, _ := wire.FrameKind(body)
			if kind == wire.KindPing && last == wire.KindHello {
				p.greeting <- body
				continue
			}

			last = kind
			p.frames <- body
			if kind == wire.KindBye && !p.ignoresBye {
				conn.Close()
			}
		}
	}()

	t.Cleanup(func() { conn.Close() })
	return p
}

func (p *peer) read() []byte {
	p.t.Helper()
	select {
	case b, ok := <-p.frames:
		if !ok {
			p.t.Fatal("the connection closed, want a frame")
		}
		return b
	case <-time.After(10 * time.Minute):
		p.t.Fatal("timed out waiting for a frame")
		return nil
	}
}

// ended waits until the client has closed the connection.
func (p *peer) ended() {
	p.t.Helper()
	for {
		select {
		case _, open := <-p.frames:
			if !open {
				return
			}
		case <-time.After(10 * time.Minute):
			p.t.Fatal("timed out waiting for the client to close the connection")
		}
	}
}

func (p *peer) hello() wire.Hello {
	p.t.Helper()
	h, ok := wire.ParseHello(p.read())
	if !ok {
		p.t.Fatal("the first frame is not a HELLO")
	}
	return h
}

func (p *peer) call() wire.Call {
	p.t.Helper()
	b := p.read()
	c, ok := wire.ParseCall(b)
	if !ok {
		p.t.Fatalf("frame = %x, want a CALL", b)
	}
	return c
}

func (p *peer) send(frame []byte) {
	p.t.Helper()
	if _, err := p.conn.Write(frame); err != nil {
		p.t.Fatalf("write to the client: %v", err)
	}
}

func (p *peer) welcome(session string, resumed bool, missed ...wire.Missed) wire.Hello {
	p.t.Helper()
	h := p.hello()
	p.send(wire.AppendWelcome(nil, wire.Welcome{Player: "ann", Session: session, Node: "n1", Resumed: resumed, Missed: missed,
		HeartbeatMS: 15000, Limits: wire.Limits{Frame: protocol.MaxFrameIn, Rate: 60, Burst: 120, Outstanding: 4}}))
	return h
}

func (p *peer) ok(ref uint64, payload []byte) {
	p.t.Helper()
	p.send(wire.AppendReply(nil, ref, payload))
}

func (p *peer) push(topic string, offset uint64) {
	p.t.Helper()
	p.send(wire.AppendPush(nil, topic, offset, "said", wire.AppendUint(nil, offset)))
}

// dial logs in the player ann in the background. Meanwhile the test acts as the server.
func dial(t *testing.T, o Options, addrs ...string) chan *Client {
	t.Helper()
	if o.Tokens == nil {
		o.Name = "ann"
	}

	out := make(chan *Client, 1)
	go func() {
		c, err := Dial(t.Context(), addrs, o)
		if err != nil {
			t.Errorf("dial: %v", err)
		}
		out <- c
	}()
	return out
}

// result is the outcome of a call.
type result struct {
	payload []byte
	err     error
}

func goCall(ctx context.Context, c *Client, event string) chan result {
	out := make(chan result, 1)
	go func() {
		p, err := c.Call(ctx, "echo:", event, nil)
		out <- result{p, err}
	}()
	return out
}

func wantCode(t *testing.T, err error, want protocol.Code) {
	t.Helper()
	if got, ok := CodeOf(err); !ok || got != want {
		t.Fatalf("error = %v, want code %s", err, want)
	}
}

func wantErr(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error = %v, want %v", err, want)
	}
}
