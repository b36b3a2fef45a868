//go:build integration

package node

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// raw is a connection that sends and receives frames directly, to do what package client never does.
type raw struct {
	t       testing.TB
	c       net.Conn
	welcome wire.Welcome
	pushes  []wire.Push
}

// rawDial connects to a node and sends HELLO. Like a client, it retries after "unavailable", because a store may be briefly slow.
func rawDial(t testing.TB, n *running, h wire.Hello) (r *raw) {
	t.Helper()
	h.V = protocol.Version
	h.HasName = true

	testkit.Await(t, "a welcome", func() bool {
		c, err := net.DialTimeout("tcp", n.Addrs().Players, testkit.Timeout)
		testkit.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		r = &raw{t: t, c: c}
		r.write(wire.AppendHello(nil, h))
		body, err := r.read()
		testkit.Must(t, err)
		if g, ok := wire.ParseGoaway(body); ok && g.Code == protocol.CodeUnavailable {
			return false
		}
		var ok bool
		if r.welcome, ok = wire.ParseWelcome(body); !ok {
			t.Fatalf("first frame = %q, want WELCOME", body)
		}
		return true
	})
	return r
}

func (r *raw) write(b []byte) {
	r.t.Helper()
	if _, err := r.c.Write(b); err != nil {
		r.t.Fatalf("write: %v", err)
	}
}

// read returns the body of the next frame.
func (r *raw) read() ([]byte, error) {
	_ = r.c.SetReadDeadline(time.Now().Add(testkit.Timeout))
	var head [wire.LengthSize]byte
	if _, err := io.ReadFull(r.c, head[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(head[:]))
	_, err := io.ReadFull(r.c, body)
	return body, err
}

// until reads up to the next frame of a kind. It records the pushes that it reads.
func (r *raw) until(kind wire.Kind) []byte {
	r.t.Helper()
	for {
		body, err := r.read()
		if err != nil {
			r.t.Fatalf("waiting for a frame of kind %d: %v", kind, err)
		}

		k, _ := wire.FrameKind(body)
		if k == wire.KindPush {
			p, _ := wire.ParsePush(body)
			r.pushes = append(r.pushes, p)
		}
		if k == kind {
			return body
		}
		if k == wire.KindGoaway {
			g, _ := wire.ParseGoaway(body)
			r.t.Fatalf("unexpected GOAWAY %s: %s", g.Code, g.Reason)
		}
	}
}

// call makes a call and returns its REPLY, both parsed and raw.
func (r *raw) call(ref uint64, topic, event string, payload []byte) (wire.Reply, []byte) {
	r.t.Helper()
	r.write(wire.AppendCall(nil, ref, topic, event, payload))
	for {
		body := r.until(wire.KindReply)
		if p, ok := wire.ParseReply(body); ok && p.Ref == ref {
			return p, body
		}
	}
}
