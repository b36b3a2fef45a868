package listener

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"gamed/internal/base/budget"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// The room that holds the view may be on another node than the socket.
func TestSendQueue_LargeAddressIsClosedForAnotherNode(t *testing.T) {
	for _, isLarge := range []bool{false, true} {
		c, _ := stuck(t, 256<<10)
		c.Interleave()
		c.Send(pushTo("world:a", 0, maxBytesAhead))

		memory := budget.New(1 << 30)
		c.srv.opt.Memory = memory
		memory.SetPeerUsage("owner", budget.Usage{Limit: 1 << 30, Used: 700 << 20})
		hoarder := netip.MustParseAddr("192.0.2.66")
		if isLarge {
			hoarder = c.RemoteAddr().Addr()
		}
		var census budget.Census
		census.AddPlayer(hoarder, 600<<20)
		memory.SetCensus(&census)

		c.countAndLimitBuffers(new(budget.Census))
		if c.isClosing() != isLarge {
			t.Errorf("isClosing = %t, want %t: only for the large address", c.isClosing(), isLarge)
		}
	}
}

// Each socket stays far below its own limit, but together they would pass the budget.
func TestSendQueue_SharesMemoryBudget(t *testing.T) {
	t.Parallel()
	const allQueues, each = 256 << 10, 100 << 10
	handler := newEcho()
	s := start(t, handler, func(o *Options) {
		o.Memory = budget.New(queueShare * allQueues)
	})

	var peers []*peer
	for i := range 8 {
		peers = append(peers, dial(t, s))
		peers[i].hello(fmt.Sprint("deaf", i))
	}

	push := wire.AppendPush(nil, "", 0, "e", wire.AppendStr(nil, strings.Repeat("x", 4000)))
	closed := 0
	for _, c := range s.listConns() {
		for queued, isClosed := 0, false; queued < each && !isClosed; {
			c.Send(push)
			c.mu.Lock()
			queued = c.queuedBytes()
			isClosed = c.isClosing()
			c.mu.Unlock()
			if isClosed {
				closed++
			}
		}
	}
	if closed < 4 || closed == len(peers) {
		t.Errorf("%d of %d sockets were closed, want those beyond the budget", closed, len(peers))
	}

	for _, p := range peers {
		_ = p.tcp.Close()
	}
	testkit.Await(t, "the memory of the closed queues is released", func() bool { return s.queueMemory.total.Load() == 0 })
}

func TestWithheldBytes_ShareBudgetOfSendQueues(t *testing.T) {
	t.Parallel()
	const allQueues, each = 256 << 10, 100 << 10
	s := start(t, newEcho(), func(o *Options) { o.Memory = budget.New(queueShare * allQueues) })
	for i := range 3 {
		dial(t, s).hello(fmt.Sprint("resumer", i))
	}

	conns := s.listConns()
	for i, c := range conns {
		c.ChargeWithheld(0, each)
		if got, want := c.HungUp(), (i+1)*each > allQueues; got != want {
			t.Errorf("with %d KiB in all: closed = %t, want %t", (i+1)*each>>10, got, want)
		}
	}

	for _, c := range conns {
		c.ChargeWithheld(each, 0)
	}
	if left := s.queueMemory.total.Load(); left != 0 {
		t.Errorf("%d bytes are still counted", left)
	}
}
