//go:build integration

package hostile

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/cluster"
	"gamed/internal/cluster/mesh"
	"gamed/internal/envelope"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// The frames of a mesh link; see internal/cluster/mesh.
const (
	meshHello   = 1
	meshWelcome = 2
	meshPing    = 4
)

func meshFrame(body ...[]byte) []byte {
	b := bytes.Join(body, nil)
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)
}

// mustEnd reads until the other side has closed c. It fails the test when that takes longer than limit.
func mustEnd(t *testing.T, c net.Conn, limit time.Duration, what string) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(limit))
	_, err := io.Copy(io.Discard, c)
	if e, ok := err.(net.Error); ok && e.Timeout() {
		t.Errorf("%s: not closed within %v", what, limit)
	}
}

// TestMeshGarbage sends garbage, bombs and half frames instead of a hello to the ports of mesh and gossip. The node must close each
// connection and continue.
func TestMeshGarbage(t *testing.T) {
	t.Parallel()
	n := start(t)
	before := n.memory()
	g := &garbage{Rand: random(t, 0), who: "nobody"}

	var firsts [][]byte
	for _, bomb := range bombs() {
		firsts = append(firsts, meshFrame(bomb), meshFrame([]byte{meshHello}, bomb), meshFrame([]byte{meshPing}, bomb))
	}
	for range 100 {
		firsts = append(firsts, g.noise(1+g.IntN(8000)), meshFrame([]byte{byte(g.IntN(16))}, g.noise(g.IntN(3000))))
	}

	firsts = append(firsts, []byte{0, 0, 0, 0}, []byte{0xff, 0xff, 0xff, 0xff}, []byte("GET / HTTP/1.1\r\n\r\n"))
	for _, addr := range []string{n.Mesh, n.Gossip} {
		for i, first := range firsts {
			c, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Write(first); err != nil && addr == n.Mesh {
				t.Logf("write %d: %v", i, err) // the node rejected it before everything was sent
			}
			_ = c.(*net.TCPConn).CloseWrite()
			mustEnd(t, c, patience, fmt.Sprintf("% x", first[:min(20, len(first))]))
			_ = c.Close()
		}
	}

	udp, err := net.Dial("udp", n.Gossip)
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()

	for range 5000 {
		if _, err := udp.Write(g.noise(1 + g.IntN(1200))); err != nil {
			t.Fatal(err)
		}
	}

	// Send half a hello on more connections than may greet at the same time. The node must close them and still accept the next one.
	var half []net.Conn
	for range 200 {
		c, err := net.Dial("tcp", n.Mesh)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, _ = c.Write([]byte{0, 0, 1, 0, meshHello}) // the node has closed those above the limit already
		half = append(half, c)
	}

	for _, c := range half {
		mustEnd(t, c, patience, "half a hello")
	}
	if refused := n.metric(`gamed_mesh_refused_total{by="us",reason="bad_hello"}`); refused < 100 {
		t.Errorf("links rejected as bad_hello = %v, want at least 100", refused)
	}
	if after := n.memory(); after > before+flat {
		t.Errorf("peak memory grew too much: from %d to %d MiB", before, after)
	}

	intrude(t, n, "late")
	n.calm(t)
}

// lives numbers the intruders and their links, so that each looks like a new process.
var lives atomic.Uint64

// intrude links to a node as another node would that knows the cluster's name. It returns the two lanes: control and data.
func intrude(t *testing.T, n *node, name string) (lanes [2]net.Conn) {
	t.Helper()
	b, err := n.get("/api/v1/members")
	var members []struct{ Node, Boot string }
	if err == nil {
		err = json.Unmarshal(b, &members)
	}

	to := envelope.NodeID{Name: n.Node}
	for _, m := range members {
		if err == nil && m.Node == n.Node {
			to.Boot, err = strconv.ParseUint(m.Boot, 16, 64)
		}
	}

	if err != nil || to.Boot == 0 {
		t.Fatalf("members = %s, %v, want the node's boot ID", b, err)
	}

	if !testkit.Within(patience, func() bool {
		lanes, err = link(n.Mesh, to, envelope.NodeID{Name: name, Boot: lives.Add(1)})
		return err == nil
	}) {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		for _, c := range lanes {
			_ = c.Close()
		}
	})
	return lanes
}

// link is one attempt to link. A node that has just lost a link may reject it.
func link(addr string, to, self envelope.NodeID) (lanes [2]net.Conn, err error) {
	seq := lives.Add(1)
	for _, lane := range []mesh.Lane{mesh.Control, mesh.Data} {
		h := wire.AppendArray([]byte{meshHello}, 13)
		h = wire.AppendStr(h, "gamed-mesh")
		h = wire.AppendUint(h, cluster.WireMin)
		h = wire.AppendUint(h, cluster.WireMax)
		h = wire.AppendStr(h, "gamed")
		h = wire.AppendUint(h, cluster.ConfigHash("gamed", cluster.Quorum, ""))
		h = wire.AppendStr(h, self.Name)
		h = wire.AppendUint(h, self.Boot)
		h = wire.AppendUint(h, uint64(lane))
		h = wire.AppendStr(h, to.Name)
		h = wire.AppendUint(h, to.Boot)
		h = wire.AppendUint(h, seq)
		h = wire.AppendUint(h, 0)
		h = wire.AppendBin(h, nil)
		if lanes[lane], err = greet(addr, meshFrame(h)); err != nil {
			if lane == mesh.Data {
				_ = lanes[mesh.Control].Close()
			}
			return lanes, fmt.Errorf("link to %s, lane %v: %w", addr, lane, err)
		}
	}
	return lanes, nil
}

// greet connects, sends a hello and reads the welcome.
func greet(addr string, hello []byte) (net.Conn, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}

	_ = c.SetDeadline(time.Now().Add(patience))
	var head [4]byte
	if _, err = c.Write(hello); err == nil {
		_, err = io.ReadFull(c, head[:])
	}

	body := make([]byte, min(binary.BigEndian.Uint32(head[:]), 4096))
	if err == nil {
		_, err = io.ReadFull(c, body)
	}
	if err == nil && (len(body) == 0 || body[0] != meshWelcome) {
		err = fmt.Errorf("refused: %q", body)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// TestMeshIntruder: a linked node sends bombs. Bytes that are not a frame must close the link. An envelope with a bomb as its payload, or
// with a key that belongs to nobody, must harm at most its own key. The honest players must notice nothing. The intruder does not send
// messages in their names, because a real node may do that.
func TestMeshIntruder(t *testing.T) {
	t.Parallel()
	n := start(t)
	w := hire(t, n, 2, "chat:calm")
	before := n.memory()

	for name, bomb := range bombs() {
		for lane := range 2 {
			lanes := intrude(t, n, "intruder")
			for _, frame := range [][]byte{meshFrame(bomb), meshFrame([]byte{meshPing}, bomb)} {
				_, _ = lanes[lane].Write(frame) // the second write finds the link closed
			}
			mustEnd(t, lanes[lane], patience, name)
			mustEnd(t, lanes[1-lane], patience, name+", the other lane")
		}
	}

	g := &garbage{Rand: random(t, 0), who: "nobody"}
	payloads := append([][]byte{nil, g.noise(100), g.noise(5000)}, meshFrame([]byte{0x90}))
	for _, b := range bombs() {
		payloads = append(payloads, b, meshFrame(b))
	}

	keys := []string{"player/nobody", "player/new", "chat/other", "chat:other", "chat/lobby", "trivia/x",
		"", "/", "player/", "\xff\x00", string(g.noise(300))}
	texts := []string{"", "chat:other", "join", "say", "owner", "table", "hello", string(g.noise(40))}
	kinds := 0
	for kind := envelope.Kind(1); kind < 100; kind++ {
		if kind == envelope.Consensus || kind.String() == fmt.Sprintf("kind(%d)", uint8(kind)) {
			continue // not sent: nodes trust each other's tables, because only authenticated nodes can link
		}

		kinds++
		lanes := intrude(t, n, "intruder")
		var all []byte
		for _, p := range payloads {
			for range 3 {
				key := keys[g.IntN(len(keys))]
				pick := func() string { return texts[g.IntN(len(texts))] }
				e := envelope.Envelope{Kind: kind, Key: key, Payload: p, Partition: uint16(g.IntN(1021)),
					Term: g.Uint64N(3), Conn: 1<<40 + g.Uint64N(4),
					Flags: envelope.Flags(g.IntN(1 << 17)), Ref: g.Uint64N(4), Offset: g.Uint64N(4), TTL: time.Second, Topic: pick(), Event: pick(),
					From: keys[g.IntN(len(keys))], Session: pick()}
				all = append(all, meshFrame(e.Append(nil))...)
			}
		}

		go func() { // read the replies, because they may not fit into the buffers
			_, _ = io.Copy(io.Discard, lanes[mesh.Data])
		}()
		if _, err := lanes[mesh.Data].Write(all); err != nil {
			t.Logf("envelopes of kind %v: the link was closed: %v", kind, err)
		}

		n.mustLive()
		if err := visit(n, fmt.Sprintf("after-%d", kind)); err != nil {
			t.Fatalf("after envelopes of kind %v: %v", kind, err)
		}
		for _, c := range lanes {
			_ = c.Close()
		}
	}

	if kinds < 15 {
		t.Errorf("envelope kinds sent = %d, want at least 15", kinds)
	}
	if after := n.memory(); after > before+2*flat { // the intruder's messages may fill mailboxes
		t.Errorf("peak memory grew too much: from %d to %d MiB", before, after)
	}

	for _, c := range w.all {
		if !c.Connected() {
			t.Errorf("%s: Connected = false after the attack, want true", c.Player())
		}
	}
	n.calm(t)
}
