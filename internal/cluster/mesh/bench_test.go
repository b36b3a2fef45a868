//go:build integration && unix

package mesh

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"gamed/internal/envelope"
)

func cpu() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkRoundTrip sends a batch of n envelopes over loopback, and the other side sends each of them back. Then the next batch follows.
// The result is the CPU time of one envelope's round trip, summed over both nodes.
func BenchmarkRoundTrip(b *testing.B) {
	for _, n := range []int{1, 16, 256} {
		b.Run(fmt.Sprint("send/", n), func(b *testing.B) { roundTrip(b, n) })
	}
}

func roundTrip(b *testing.B, n int) {
	var a, z *node
	var back atomic.Int64
	done := make(chan struct{}, 1)

	put := func(m *Mesh, to NodeID, e *envelope.Envelope) {
		if err := m.Send(to, e); err != nil {
			b.Error(err)
		}
	}

	z = start(b, id("z", 2), func(o *Options) {
		o.Receive = func(from NodeID, _ Lane, e *envelope.Envelope) { put(z.Mesh, from, e) }
	})
	a = start(b, id("a", 1), func(o *Options) {
		o.Receive = func(NodeID, Lane, *envelope.Envelope) {
			if back.Add(1)%int64(n) == 0 {
				done <- struct{}{}
			}
		}
	})

	know(a, z)
	awaitLinks(b, a, z)
	e := hot()
	b.ReportAllocs()
	b.ResetTimer()
	began := cpu()

	for i := 0; i < b.N; i += n {
		for range n {
			put(a.Mesh, z.self(), e)
		}
		<-done
	}
	b.ReportMetric(float64(cpu()-began)/float64(b.N), "cpu-ns/op")
}
