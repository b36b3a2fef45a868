//go:build integration && !race

// The race detector allocates memory itself.

package node

import (
	"encoding/binary"
	"strconv"
	"testing"
	"time"

	"gamed/games/echo"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// depth is the number of calls in one read.
const depth = 16

// asker sends batches of echo calls over a socket. It reuses its buffers.
type asker struct {
	*raw
	ref     uint64
	out, in []byte
}

// newAsker logs in a player at the first node. The last node owns the player.
func newAsker(t testing.TB, nodes ...*running) *asker {
	t.Helper()
	owner := nodes[len(nodes)-1]
	name := ""
	for i := 0; name == ""; i++ {
		if s := "asker" + strconv.Itoa(i); owner.router.Owns(shard.PartitionOf(envelope.PlayerPrefix + s)) {
			name = s
		}
	}

	a := &asker{raw: rawDial(t, nodes[0], wire.Hello{Name: name}), in: make([]byte, 64<<10)}
	if err := a.c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	for range 500 { // warms up the reply cache and the pools
		a.ask()
	}
	return a
}

var payload = wire.AppendBin(nil, make([]byte, 62))

// ask sends one batch of calls and reads the replies.
func (a *asker) ask() {
	a.out = a.out[:0]
	for range depth {
		a.ref++
		a.out = wire.AppendCall(a.out, a.ref, echo.Topic, "e", payload)
	}

	a.write(a.out)
	for have, at, frames := 0, 0, 0; frames < depth; {
		n, err := a.c.Read(a.in[have:])
		if err != nil {
			a.t.Fatal(err)
		}

		have += n
		for have-at >= wire.LengthSize {
			end := at + wire.LengthSize + int(binary.BigEndian.Uint32(a.in[at:]))
			if end > have {
				break
			}
			if r, ok := wire.ParseReply(a.in[at+wire.LengthSize : end]); !ok || r.Status != protocol.CodeOK {
				a.t.Fatalf("frame = %x, want a REPLY with status ok", a.in[at:end])
			}
			at = end
			frames++
		}
	}
}

// A call does not allocate on its way from the socket to the player's entity and back, whether the entity is local or remote.
// The measurement includes the nodes' background work, which is less than one allocation per batch.
func TestCall_DoesNotAllocateOverSocket(t *testing.T) {
	for _, n := range []int{1, 2} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			a := newAsker(t, startCluster(t, n, nil)...)
			least := testing.AllocsPerRun(1000, a.ask)
			for range 9 { // at least one of them should run undisturbed
				least = min(least, testing.AllocsPerRun(1000, a.ask))
			}
			if least > 0 {
				t.Errorf("%v allocations per batch of %d calls, want 0", least, depth)
			}
		})
	}
}

// BenchmarkRead measures a batch of 16 calls and their replies over one socket, for a local and a remote player.
func BenchmarkRead(b *testing.B) {
	for _, n := range []int{1, 2} {
		b.Run(map[int]string{1: "local", 2: "routed"}[n], func(b *testing.B) {
			a := newAsker(b, startCluster(b, n, nil)...)
			b.ReportAllocs()
			for b.Loop() {
				a.ask()
			}
		})
	}
}
