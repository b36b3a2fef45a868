package cluster

import (
	"bytes"
	"compress/lzw"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

const testLabel = "gamed/test" // the gossip label of the nodes that start creates

// labelled puts the cluster's label before a packet or the first message of a stream.
func labelled(b []byte) []byte {
	return append(append([]byte{gossipLabel, byte(len(testLabel))}, testLabel...), b...)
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
	b = wire.AppendMap(b, len(pairs)/2)
	for i := 0; i < len(pairs); i += 2 {
		b = wire.AppendInt(wire.AppendStr(b, pairs[i].(string)), int64(pairs[i+1].(int)))
	}
	return b
}

// compressedBomb returns a message of 30 KB that memberlist would unpack to 39 MiB.
func compressedBomb() []byte {
	var packed bytes.Buffer
	w := lzw.NewWriter(&packed, lzw.LSB, 8)
	_, _ = w.Write(make([]byte, 39<<20))
	_ = w.Close()
	return wire.AppendBin(wire.AppendStr(wire.AppendMap([]byte{gossipCompressed}, 1), "Buf"), packed.Bytes())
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
		stream, packet bool // whether the filter accepts it as a stream, and as a packet
	}{
		"ping":                     {[]byte{gossipPing, 0x80}, true, true},
		"no nodes":                 {state("Nodes", 0, "UserStateLen", 0), true, false},
		"a million nodes":          {state("Nodes", 1<<20), false, false},
		"none, and then a million": {state("Nodes", 0, "Nodes", 1<<20), false, false},
		"fewer than none":          {state("Nodes", -1), false, false},
		"a long state of a user":   {state("Nodes", 0, "UserStateLen", 20<<20), false, false},
		"numbers without names":    {append(wire.AppendArray([]byte{gossipState}, 2), 0xce, 0, 0x10, 0, 0, 0), false, false},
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
				t.Errorf("%s: readAndValidateStream = %d of %d bytes, %v; want accepted = %v", name, len(got), len(all), err, tc.stream)
			}
		}
		if look.allowsPacket(labelled(sealed(t, tc.plain, testLabel))) != tc.packet {
			t.Errorf("%s: allowsPacket = %v, want %v", name, !tc.packet, tc.packet)
		}
	}
}

// An attacker announces more nodes than a cluster can have. The surplus is not stored. Nodes that were known before stay known, and
// new ones are accepted again when the forged ones have expired.
func TestGossip_BoundsNodes(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		g := &gossip{transport: &transport{}, lastAlive: map[string]time.Time{}}
		alive := func(name string) bool { return g.NotifyAlive(&memberlist.Node{Name: name}) == nil }
		alive("real-1")
		for i := range 10 * maxGossipNodes {
			alive(fmt.Sprint("invented-", i))
		}
		if len(g.lastAlive) != maxGossipNodes || !alive("real-1") || alive("real-2") {
			t.Fatalf("tracked nodes = %d, want %d, with known nodes accepted and new ones rejected", len(g.lastAlive), maxGossipNodes)
		}
		time.Sleep(gossipNodeTTL + time.Second)
		if !alive("real-2") || len(g.lastAlive) > 2 {
			t.Errorf("tracked nodes after the TTL = %d, want at most 2, with new nodes accepted", len(g.lastAlive))
		}
	})
}
