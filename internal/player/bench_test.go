package player

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/games/echo"
	"gamed/internal/cli/catalog"
	"gamed/internal/entity"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/replica/replicatest"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/testkit/entitytest"
	"gamed/internal/wire"
)

// sink is a router for one node without copies. It counts what is sent and drops it.
type sink struct {
	table *shard.Table
	bytes int
}

func (s *sink) Self() envelope.NodeID            { return here }
func (s *sink) Table() *shard.Table              { return s.table }
func (s *sink) Route(e *envelope.Envelope) error { s.bytes += len(e.Payload); return nil }
func (s *sink) ToNode(_ envelope.NodeID, e *envelope.Envelope) error {
	s.bytes += len(e.Payload)
	return nil
}

// reader sends reads of depth calls to n players in turn.
type reader struct {
	t       testing.TB
	call    wire.Call // without its ref
	w       shard.Worker
	out     sink
	players []*Entity
	read    []byte
	ref     uint64
	depth   int
}

func newReader(t testing.TB, n, depth int) *reader {
	call := wire.Call{Topic: []byte(echo.Topic), Event: []byte("e"), Payload: payload64}
	return newReaderOf(t, n, depth, catalog.Of(echo.Game())[0], call)
}

func newReaderOf(t testing.TB, n, depth int, g part.Game, call wire.Call) *reader {
	r := &reader{t: t, call: call, out: sink{table: entitytest.NewTable(1, here, envelope.NodeID{})}, depth: depth}
	d := &Deps{SessionTTL: time.Minute, Metrics: NewMetrics(prometheus.NewRegistry()),
		Degraded: func() bool { return false }}
	d.Deps = entity.Deps{Games: map[string]*part.Game{g.Name: &g}, Log: slog.New(slog.DiscardHandler),
		Link: func(envelope.NodeID) uint64 { return 0 },
		Replica: &replica.Policy{Router: &r.out, Partitions: replicatest.NewPair("", store.InMemory,
			func(e *envelope.Envelope, n envelope.NodeID) { _ = r.out.ToNode(n, e) }, nil).Owner}}

	l := NewLocal(tally.NewSet(tally.NewGate()))
	for i := range n {
		p := New(d, l, envelope.PlayerPrefix+fmt.Sprint("p", i))
		p.Handle(&r.w, &envelope.Envelope{Kind: envelope.Hello, Key: p.Key, Conn: uint64(i + 1), Node: here})
		r.players = append(r.players, p)
	}

	for range 2 * n * (maxCachedReplies/depth + 1) {
		r.next()
	}
	return r
}

var payload64 = wire.AppendBin(nil, make([]byte, 62))

// next sends one read to the next player.
func (r *reader) next() {
	p := r.players[int(r.ref/uint64(r.depth))%len(r.players)]
	conn := p.session.conn
	r.read = r.read[:0]
	for range r.depth {
		r.ref++
		r.read = wire.AppendCall(r.read, r.ref, r.call.Topic, r.call.Event, r.call.Payload)
	}

	r.out.bytes = 0
	p.Handle(&r.w, &envelope.Envelope{Kind: envelope.Frames, Key: p.Key, Conn: conn, Payload: r.read})
	if r.out.bytes < r.depth*len(r.call.Payload) {
		r.t.Fatalf("replies to %d calls = %d bytes, want at least the size of their payloads", r.depth, r.out.bytes)
	}
}

func BenchmarkCalls(b *testing.B) {
	for _, n := range []int{1, 1000} {
		for _, depth := range []int{1, 16} {
			b.Run(fmt.Sprintf("players=%d/outstanding=%d", n, depth), func(b *testing.B) {
				r := newReader(b, n, depth)
				b.ReportAllocs()
				b.ResetTimer()
				for range b.N/depth + 1 {
					r.next()
				}
			})
		}
	}
}

// TestCall_DoesNotAllocate: a player's calls are answered without a single allocation.
func TestCall_DoesNotAllocate(t *testing.T) {
	r := newReader(t, 3, 16)
	if n := testing.AllocsPerRun(500, r.next); n > 0 {
		t.Errorf("%v allocations for a read of 16 calls, want 0", n)
	}
}
