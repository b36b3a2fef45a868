//go:build integration

package hostile

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"gamed/internal/wire"
	"gamed/protocol"
)

// stream is a connection of which one side can be closed: TCP, or TLS over TCP.
type stream interface {
	net.Conn
	CloseWrite() error
}

func wrapPeer(c stream) *peer { return &peer{stream: c, r: bufio.NewReaderSize(c, 64)} }

// peer is a raw connection to the players' port. Reads and writes have a deadline.
type peer struct {
	stream
	r *bufio.Reader
}

func connect(addr string) (*peer, error) {
	c, err := net.DialTimeout("tcp", addr, patience)
	if err != nil {
		return nil, err
	}
	_ = c.SetDeadline(time.Now().Add(2 * patience))
	return wrapPeer(c.(stream)), nil
}

// dial connects. The connection is closed when the test ends.
func dial(t testing.TB, addr string) *peer {
	t.Helper()
	p, err := connect(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	return p
}

// frame reads the body of one frame and checks it.
func (p *peer) frame() ([]byte, error) {
	var h [wire.LengthSize]byte
	if _, err := io.ReadFull(p.r, h[:]); err != nil {
		return nil, err
	}

	n := binary.BigEndian.Uint32(h[:])
	if n == 0 || n > protocol.MaxFrameOut {
		return nil, fmt.Errorf("the server sent a frame of length %d", n)
	}

	b := make([]byte, n)
	if _, err := io.ReadFull(p.r, b); err != nil {
		return nil, fmt.Errorf("the server's frame is truncated: %w", err)
	}
	if err := wire.CheckFrame(b); err != nil {
		return nil, fmt.Errorf("the server's frame % x: %w", b[:min(n, 64)], err)
	}
	return b, nil
}

// next reads frames until one of the given kind comes.
func (p *peer) next(kind wire.Kind) ([]byte, error) {
	for {
		b, err := p.frame()
		if err != nil {
			return nil, fmt.Errorf("wait for a frame of kind %d: %w", kind, err)
		}
		switch k, _ := wire.FrameKind(b); k {
		case kind:
			return b, nil
		case wire.KindGoaway:
			g, _ := wire.ParseGoaway(b)
			return nil, fmt.Errorf("wait for a frame of kind %d: GOAWAY %s: %s", kind, g.Code, g.Reason)
		default:
		}
	}
}

func hello(name, session string) []byte {
	return wire.AppendHello(nil, wire.Hello{V: protocol.Version, HasName: true, Name: name, Session: session})
}

// login sends HELLO and waits for WELCOME.
func (p *peer) login(name, session string) (wire.Welcome, error) {
	if _, err := p.Write(hello(name, session)); err != nil {
		return wire.Welcome{}, err
	}

	b, err := p.next(wire.KindWelcome)
	if err != nil {
		return wire.Welcome{}, err
	}

	w, ok := wire.ParseWelcome(b)
	if !ok {
		return w, fmt.Errorf("malformed WELCOME % x", b)
	}
	return w, nil
}

// call sends a call and waits for the reply.
func (p *peer) call(ref uint64, topic, event string, payload []byte) (wire.Reply, error) {
	if _, err := p.Write(wire.AppendCall(nil, ref, topic, event, payload)); err != nil {
		return wire.Reply{}, err
	}

	for {
		b, err := p.next(wire.KindReply)
		if err != nil {
			return wire.Reply{}, err
		}
		if r, ok := wire.ParseReply(b); ok && r.Ref == ref {
			return r, nil
		}
	}
}

// last reads until the server closes the connection. It returns the last frame if that is a GOAWAY.
func (p *peer) last() (g wire.Goaway, ok bool, err error) {
	for {
		b, err := p.frame()
		switch {
		case err == io.EOF:
			return g, ok, nil
		case err != nil:
			return g, ok, err
		}
		g, ok = wire.ParseGoaway(b)
	}
}

// mustLogin is dial and login. It fails the test when the login fails.
func mustLogin(t testing.TB, addr, name, session string) (*peer, wire.Welcome) {
	t.Helper()
	p := dial(t, addr)
	w, err := p.login(name, session)
	if err != nil {
		t.Fatalf("log %s in: %v", name, err)
	}
	return p, w
}
