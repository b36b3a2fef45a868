package scenario

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/wire"
)

// ends returns both ends of a connection that a playerDialer has dialled.
func ends(t *testing.T) (*playerDialer, *breakableConn, net.Conn) {
	t.Helper()
	listen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listen.Close()

	l := &playerDialer{connect: cluster.Dial}
	c, err := l.dial(t.Context(), listen.Addr().String())
	if err != nil {
		t.Fatal(err)
	}

	server, err := listen.Accept()
	if err != nil {
		t.Fatal(err)
	}
	for _, conn := range []net.Conn{c, server} {
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	}
	return l, c.(*breakableConn), server
}

// TestDialer_DisconnectsMidCall: the server must get all frames before the last one, and only a part of the last one.
func TestDialer_DisconnectsMidCall(t *testing.T) {
	l, c, server := ends(t)
	first := wire.AppendCall(nil, 1, "echo:", "e", nil)
	if _, err := c.Write(first); err != nil {
		t.Fatal(err)
	}

	l.breakConnection(disconnectInCall)
	if _, err := c.Write(append(bytes.Clone(first), first...)); err == nil {
		t.Error("Write succeeded after breakConnection, want an error")
	}

	got, err := io.ReadAll(server)
	if err != nil || len(got) <= 2*len(first) || len(got) >= 3*len(first) {
		t.Errorf("server read %d bytes, want 2 frames of %d bytes and part of a third; error: %v", len(got), len(first), err)
	}
	if l.disconnects[disconnectInCall].Load() != 1 {
		t.Errorf("disconnects = %d, want 1", l.disconnects[disconnectInCall].Load())
	}
}

// The client must receive everything before the first reply, part of that reply, and nothing more.
func TestDialer_DisconnectsMidReply(t *testing.T) {
	for range 20 {
		l, c, server := ends(t)
		push := wire.AppendPush(nil, "chat:x", 1, "said", wire.AppendStr(nil, "hi"))
		reply := wire.AppendReply(nil, 1, wire.AppendStr(nil, "ok"))
		l.breakConnection(disconnectInAnswer)

		text := append(append(append(bytes.Clone(push), push...), reply...), push...)
		if _, err := server.Write(text[:3]); err != nil {
			t.Fatal(err)
		}

		one := make([]byte, 3)
		if _, err := io.ReadFull(c, one); err != nil {
			t.Fatal(err)
		}
		if _, err := server.Write(text[3:]); err != nil {
			t.Fatal(err)
		}

		got, err := io.ReadAll(c)
		if n := len(got) + 3; err == nil || n <= 2*len(push)+wire.LengthSize || n >= 2*len(push)+len(reply) {
			t.Fatalf("client read %d bytes, want 2 pushes of %d and part of a reply of %d, then an error; got %v", n, len(push), len(reply), err)
		}
		if _, err := io.ReadAll(server); err == nil || l.disconnects[disconnectInAnswer].Load() != 1 {
			t.Fatalf("server's read error = %v, want a reset that is counted once", err)
		}
	}
}

// The peer must see EOF after a close, and an error after a reset. Each disconnect is counted once.
func TestDialer_CloseAndReset(t *testing.T) {
	for _, mode := range []disconnectMode{disconnectClose, disconnectReset} {
		l, _, server := ends(t)
		l.breakConnection(mode)
		l.breakConnection(mode)
		if _, err := io.ReadAll(server); (err != nil) != (mode == disconnectReset) {
			t.Errorf("mode %d: read error = %v, want an error only after a reset", mode, err)
		}
		if l.disconnects[mode].Load() != 1 {
			t.Errorf("mode %d: disconnects = %d, want 1", mode, l.disconnects[mode].Load())
		}
	}
}
