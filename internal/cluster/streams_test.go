package cluster

import (
	"bytes"
	"compress/lzw"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

func keyed(o *Options) { o.GossipKeys = [][]byte{simGossipKey} }

const testLabel = "gamed/test" // of the clusters that start starts

// labelled puts the cluster's label before a packet or the first message of a stream.
func labelled(b []byte) []byte {
	return append(append([]byte{gossipLabel, byte(len(testLabel))}, testLabel...), b...)
}

// TestStrangersStreams: a process that reaches the gossip port without the key gets only some of the slots for streams, and only a fraction
// of the memory that memberlist would use for a stream. Meanwhile a node can join.
func TestStrangersStreams(t *testing.T) {
	a := start(t, "gamed-1", keyed)
	testkit.Await(t, "table", func() bool { return agreed(a) })
	announce := func(size uint32) net.Conn { // of an encrypted message that never comes
		c, err := net.Dial("tcp", a.GossipAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := c.Write(labelled(binary.BigEndian.AppendUint32([]byte{gossipEncrypted}, size))); err != nil &&
			a.gossip.transport.streamSlots.EvictedCount() == 0 {
			t.Fatal(err)
		}
		return c
	}

	// memberlist closes every silent stream after 2 s. The log tells whether this one was closed for its size.
	_, _ = io.Copy(io.Discard, announce(maxStreamBytes+1))
	if !strings.Contains(a.logs.String(), errTooLong.Error()) {
		t.Error("a stream may announce more than the limit")
	}
	for range 10 * maxStreams {
		announce(maxStreamBytes / 2) // an allowed size, so that only the number of streams can close them
	}

	b := start(t, "gamed-2", func(o *Options) { keyed(o); joining(a)(o) })
	testkit.Await(t, "a node among strangers", func() bool {
		if open := a.gossip.transport.streamSlots.InUse(); open > maxStreamsPerAddr {
			t.Fatalf("%d streams of one address are open", open)
		}
		return agreed(a, b)
	})
}

// sealed encrypts a message as memberlist does.
func sealed(t *testing.T, plain []byte, authenticated string) []byte {
	t.Helper()
	block, err := aes.NewCipher(simGossipKey)
	if err != nil {
		t.Fatal(err)
	}

	gcm, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}

	nonce := make([]byte, gossipNonce)
	return gcm.Seal(append([]byte{1}, nonce...), nonce, plain, []byte(authenticated))
}

// streamed encrypts a message for a stream.
func streamed(t *testing.T, plain []byte) []byte {
	t.Helper()
	size := binary.BigEndian.AppendUint32([]byte{gossipEncrypted}, uint32(len(sealed(t, plain, ""))))
	return append(size, sealed(t, plain, string(size)+testLabel)...)
}

// fields appends a map of names and numbers.
func fields(b []byte, pairs ...any) []byte {
	b = protocol.AppendMap(b, len(pairs)/2)
	for i := 0; i < len(pairs); i += 2 {
		b = protocol.AppendInt(protocol.AppendStr(b, pairs[i].(string)), int64(pairs[i+1].(int)))
	}
	return b
}

// compressedBomb returns a message of 30 KB that memberlist would unpack to 39 MiB.
func compressedBomb() []byte {
	var packed bytes.Buffer
	w := lzw.NewWriter(&packed, lzw.LSB, 8)
	_, _ = w.Write(make([]byte, 39<<20))
	_ = w.Close()
	return protocol.AppendBin(protocol.AppendStr(protocol.AppendMap([]byte{gossipCompressed}, 1), "Buf"), packed.Bytes())
}

// TestGossipBombs sends small messages for which memberlist would allocate a hundred megabytes. They must never reach memberlist, even if
// they are encrypted with the key.
func TestGossipBombs(t *testing.T) {
	ring, err := memberlist.NewKeyring([][]byte{simGossipKey}, simGossipKey)
	if err != nil {
		t.Fatal(err)
	}

	look := gossipFilter{ring, testLabel}
	state := func(pairs ...any) []byte { return fields([]byte{gossipState}, pairs...) }
	compressed := compressedBomb()
	compound := func(part []byte) []byte {
		return append(binary.BigEndian.AppendUint16([]byte{gossipCompound, 1}, uint16(len(part))), part...)
	}
	for name, tc := range map[string]struct {
		plain          []byte
		stream, packet bool // passes
	}{
		"ping":                     {[]byte{gossipPing, 0x80}, true, true},
		"no nodes":                 {state("Nodes", 0, "UserStateLen", 0), true, false},
		"a million nodes":          {state("Nodes", 1<<20), false, false},
		"none, and then a million": {state("Nodes", 0, "Nodes", 1<<20), false, false},
		"fewer than none":          {state("Nodes", -1), false, false},
		"a long state of a user":   {state("Nodes", 0, "UserStateLen", 20<<20), false, false},
		"numbers without names":    {append(protocol.AppendArray([]byte{gossipState}, 2), 0xce, 0, 0x10, 0, 0, 0), false, false},
		"compressed":               {compressed, false, false},
		"compressed in a compound": {compound(compressed), false, false},
		"compressed and checked":   {append([]byte{gossipChecked, 0, 0, 0, 0}, compressed...), false, false},
		"a compound":               {compound([]byte{gossipAlive, 0x80}), false, true},
		"a compound in a compound": {compound(compound([]byte{gossipAlive, 0x80})), false, false},
		"nothing":                  {nil, false, false},
	} {
		msg := streamed(t, tc.plain)
		for _, all := range [][]byte{labelled(msg), msg} {
			got, err := look.readAndValidateStream(bytes.NewReader(all), len(all) > len(msg))
			if tc.stream && (err != nil || !bytes.Equal(got, all)) || !tc.stream && !errors.Is(err, errUnexpectedMessage) {
				t.Errorf("stream with %s: %d of %d bytes, %v", name, len(got), len(all), err)
			}
		}
		if look.allowsPacket(labelled(sealed(t, tc.plain, testLabel))) != tc.packet {
			t.Errorf("packet with %s: passes %v", name, !tc.packet)
		}
	}
}

// TestGossipGuards attacks a running node with the key: a bomb on a stream, a bomb in a packet, and a crowd of invented nodes. The tests
// beside it check what refuses these. This one fails if the node does not ask it.
func TestGossipGuards(t *testing.T) {
	a := start(t, "gamed-1", keyed)
	testkit.Await(t, "table", func() bool { return agreed(a) })
	dial := func(network string) net.Conn {
		c, err := net.Dial(network, a.GossipAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(15 * time.Second))
		return c
	}

	send := func(c net.Conn, b []byte) {
		if _, err := c.Write(labelled(b)); err != nil {
			t.Fatal(err)
		}
	}

	ask := func(plain []byte) []byte { // the node closes the stream when it has done everything that the message asks for
		c := dial("tcp")
		send(c, streamed(t, plain))
		answer, _ := io.ReadAll(c)
		return answer
	}

	cheap := func(what string, attack func()) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		attack()
		runtime.ReadMemStats(&after)
		if grew := (after.TotalAlloc - before.TotalAlloc) >> 20; grew > 20 {
			t.Errorf("%s made the node allocate %d MiB", what, grew)
		}
	}

	cheap("a stream", func() { ask(fields([]byte{gossipState}, "Nodes", 1<<20)) })
	bomb := sealed(t, compressedBomb(), testLabel)
	ping := sealed(t, fields([]byte{gossipPing}, "SeqNo", 1), testLabel)
	cheap("a packet", func() {
		c := dial("udp")
		send(c, bomb)
		send(c, ping) // packets are handled in order, so its answer comes after the bomb
		if _, err := c.Read(make([]byte, 1500)); err != nil {
			t.Error(err)
		}
	})

	crowd := fields([]byte{gossipState}, "Nodes", 2*maxGossipNodes)
	for i := range 2 * maxGossipNodes {
		crowd = protocol.AppendStr(protocol.AppendStr(protocol.AppendMap(crowd, 5), "Name"), fmt.Sprint("invented-", i))
		crowd = protocol.AppendBin(protocol.AppendStr(crowd, "Addr"), []byte{127, 0, 0, 1})
		crowd = protocol.AppendInt(protocol.AppendStr(crowd, "Port"), 1)
		crowd = protocol.AppendInt(protocol.AppendStr(crowd, "Incarnation"), 1)
		crowd = protocol.AppendBin(protocol.AppendStr(crowd, "Vsn"), []byte{1, 5, 2, 0, 0, 0})
	}

	ask(crowd)
	answer := ask(fields([]byte{gossipState}, "Nodes", 0))
	if len(answer) < 5 {
		t.Fatalf("the node answers %q", answer)
	}

	known, err := a.gossip.transport.filter.decrypt(answer[5:], append(answer[:5:5], testLabel...))
	if n := bytes.Count(known, []byte("invented-")); err != nil || n == 0 || n > maxGossipNodes {
		t.Errorf("the node knows %d of %d invented nodes, want at most %d: %v", n, 2*maxGossipNodes, maxGossipNodes, err)
	}
}

// TestInventedNodes announces more nodes than a cluster can have. The surplus is not stored. Nodes that were known before stay known, and
// new ones are accepted again when the invented ones have been forgotten.
func TestInventedNodes(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		g := &gossip{transport: &transport{}, lastAlive: map[string]time.Time{}}
		alive := func(name string) bool { return g.NotifyAlive(&memberlist.Node{Name: name}) == nil }
		alive("real-1")
		for i := range 10 * maxGossipNodes {
			alive(fmt.Sprint("invented-", i))
		}
		if len(g.lastAlive) != maxGossipNodes || !alive("real-1") || alive("real-2") {
			t.Fatalf("%d nodes are kept", len(g.lastAlive))
		}
		time.Sleep(gossipNodeTTL + time.Second)
		if !alive("real-2") || len(g.lastAlive) > 2 {
			t.Errorf("%d nodes are kept", len(g.lastAlive))
		}
	})
}
