//go:build integration && !race

package mesh

import (
	"strings"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/testkit"
)

// On an idle node, the sender writes directly. It must not block on a peer that does not read, and the rest must follow in order.
func TestSend_DirectWriteDoesNotBlock(t *testing.T) {
	for _, ca := range []*authority{nil, newAuthority(t)} {
		reads := make(chan struct{})
		got := make(chan int, 8)
		set := func(o *Options) {
			// The blocked reader does not reply to pings.
			o.QueueBytes = 64 << 20
			o.Heartbeat = time.Hour
			o.Receive = func(_ NodeID, _ Lane, e *envelope.Envelope) {
				<-reads
				got <- int(e.Ref) + strings.Count(string(e.Payload), "x")
			}
			if ca != nil {
				o.TLS = ca.config(o.Self.Name)
			}
		}

		a := start(t, id("a", 1), set)
		b := start(t, id("b", 2), set)
		know(a, b)
		awaitLinks(t, a, b)

		lane := (*a.links.Load())[b.self()].lanes[Data]
		if lane.nonblocking == nil {
			t.Fatalf("TLS %v: the link does not use raw system calls", ca != nil)
		}

		testkit.Must(t, lane.nonblocking.(*rawConn).SetWriteBuffer(4096))
		large := []byte(strings.Repeat("x", 1<<20))
		for i, payload := range [][]byte{nil, large, nil} {
			testkit.Await(t, "the lane is idle", func() bool {
				lane.mu.Lock()
				defer lane.mu.Unlock()
				return i == 2 || lane.isIdle && a.load.isLoadLow(a.sinceStart())
			})
			testkit.Must(t, a.Send(b.self(), &envelope.Envelope{Kind: envelope.Cast, Ref: uint64(i), Payload: payload}))
		}

		testkit.Must(t, lane.nonblocking.(*rawConn).SetWriteBuffer(1<<20))
		close(reads)
		if all := [...]int{<-got, <-got, <-got}; all != [...]int{0, 1 + len(large), 2} {
			t.Errorf("TLS %v: ref plus payload length of each message = %v, want [0 %d 2]", ca != nil, all, 1+len(large))
		}
	}
}
