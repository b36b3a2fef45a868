//go:build integration

package cluster

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/wire"
)

func keyed(o *Options) { o.GossipKeys = [][]byte{simGossipKey} }

// A process that reaches the gossip port without the key gets only some of the slots for streams, and only a fraction
// of the memory that memberlist would use for a stream. Meanwhile a node can join.
func TestGossip_LimitsStreams(t *testing.T) {
	a := start(t, "gamed-1", keyed)
	testkit.Await(t, "the tables converge", func() bool { return agreed(a) })
	announce := func(size uint32) net.Conn { // announces an encrypted message, and never sends it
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
		t.Error("a stream above maxStreamBytes was not rejected with errTooLong")
	}
	for range 10 * maxStreams {
		announce(maxStreamBytes / 2) // an allowed size, so that only the number of streams can close them
	}

	b := start(t, "gamed-2", func(o *Options) { keyed(o); joining(a)(o) })
	testkit.Await(t, "a node joins during the stream flood", func() bool {
		if open := a.gossip.transport.streamSlots.InUse(); open > maxStreamsPerAddr {
			t.Fatalf("open streams from one address = %d, want at most %d", open, maxStreamsPerAddr)
		}
		return agreed(a, b)
	})
}

// An attacker with the key sends a running node memory bombs, on a stream and in a packet, and a flood of forged nodes. Unit tests
// cover the filters that reject these. This test fails if the node does not use the filters.
func TestGossipGuards(t *testing.T) {
	a := start(t, "gamed-1", keyed)
	testkit.Await(t, "the tables converge", func() bool { return agreed(a) })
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
			t.Errorf("%s made the node allocate %d MiB, want at most 20", what, grew)
		}
	}

	cheap("a stream", func() { ask(fields([]byte{gossipState}, "Nodes", 1<<20)) })
	bomb := sealed(t, compressedBomb(), testLabel)
	ping := sealed(t, fields([]byte{gossipPing}, "SeqNo", 1), testLabel)
	cheap("a packet", func() {
		c := dial("udp")
		send(c, bomb)
		send(c, ping) // packets are handled in order, so its reply comes after the bomb
		if _, err := c.Read(make([]byte, 1500)); err != nil {
			t.Error(err)
		}
	})

	crowd := fields([]byte{gossipState}, "Nodes", 2*maxGossipNodes)
	for i := range 2 * maxGossipNodes {
		crowd = wire.AppendStr(wire.AppendStr(wire.AppendMap(crowd, 5), "Name"), fmt.Sprint("invented-", i))
		crowd = wire.AppendBin(wire.AppendStr(crowd, "Addr"), []byte{127, 0, 0, 1})
		crowd = wire.AppendInt(wire.AppendStr(crowd, "Port"), 1)
		crowd = wire.AppendInt(wire.AppendStr(crowd, "Incarnation"), 1)
		crowd = wire.AppendBin(wire.AppendStr(crowd, "Vsn"), []byte{1, 5, 2, 0, 0, 0})
	}

	ask(crowd)
	answer := ask(fields([]byte{gossipState}, "Nodes", 0))
	if len(answer) < 5 {
		t.Fatalf("state reply = %q, want at least 5 bytes", answer)
	}

	known, err := a.gossip.transport.filter.decrypt(answer[5:], append(answer[:5:5], testLabel...))
	if n := bytes.Count(known, []byte("invented-")); err != nil || n == 0 || n > maxGossipNodes {
		t.Errorf("the node stores %d of %d forged nodes, want 1 to %d (err = %v)", n, 2*maxGossipNodes, maxGossipNodes, err)
	}
}
