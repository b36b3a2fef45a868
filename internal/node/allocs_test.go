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
	"gamed/protocol"
)

// depth is the number of calls in one read.
const depth = 16

// asker sends reads full of calls to "echo" over a socket. It reuses its own memory.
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

	a := &asker{raw: rawDial(t, nodes[0], protocol.Hello{Name: name}), in: make([]byte, 64<<10)}
	if err := a.c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	for range 500 { // the answers kept for repeated calls are then complete, and pools are filled
		a.ask()
	}
	return a
}

var payload = protocol.AppendBin(nil, make([]byte, 62))

// ask sends the calls of one read and receives the answers.
func (a *asker) ask() {
	a.out = a.out[:0]
	for range depth {
		a.ref++
		a.out = protocol.AppendCall(a.out, a.ref, echo.Topic, "e", payload)
	}

	a.write(a.out)
	for have, at, frames := 0, 0, 0; frames < depth; {
		n, err := a.c.Read(a.in[have:])
		if err != nil {
			a.t.Fatal(err)
		}

		have += n
		for have-at >= protocol.LengthSize {
			end := at + protocol.LengthSize + int(binary.BigEndian.Uint32(a.in[at:]))
			if end > have {
				break
			}
			if r, ok := protocol.ParseReply(a.in[at+protocol.LengthSize : end]); !ok || r.Status != protocol.CodeOK {
				a.t.Fatalf("frame %x", a.in[at:end])
			}
			at = end
			frames++
		}
	}
}

// TestCallsOverSocketsTakeNoMemory: a call on its way from the socket to the player's entity and back allocates no memory, whether the
// entity is here or on another node. The figure contains what the nodes do besides: a fraction of an allocation for each read.
func TestCallsOverSocketsTakeNoMemory(t *testing.T) {
	for _, n := range []int{1, 2} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			a := newAsker(t, startCluster(t, n, nil)...)
			least := testing.AllocsPerRun(1000, a.ask)
			for range 9 { // at least one of them should run undisturbed
				least = min(least, testing.AllocsPerRun(1000, a.ask))
			}
			if least > 0 {
				t.Errorf("%v allocations for a read of %d calls", least, depth)
			}
		})
	}
}

// BenchmarkRead measures a read of 16 calls and its answers over one socket, for a player on this node and for one on another.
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
