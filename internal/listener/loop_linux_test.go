//go:build amd64 || arm64

package listener

import (
	"bytes"
	"context"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"unsafe"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

func needLoops(t *testing.T) {
	t.Helper()
	if loops < 1 {
		t.Skip("this is about the poll loop")
	}
}

// gated blocks the loop in one player's call until the test continues, and records who called.
type gated struct {
	echo
	at, open chan struct{}

	mu    sync.Mutex
	order []string
}

func (h *gated) Hello(c *Conn, hello wire.Hello) {
	h.mu.Lock()
	h.order = append(h.order, c.Player())
	h.mu.Unlock()
	h.echo.Hello(c, hello)
}

func (h *gated) Frames(c *Conn, batch []byte) {
	if c.Player() == "gate" {
		h.at <- struct{}{}
		<-h.open
	}
	h.mu.Lock()
	for len(batch) > 0 {
		h.order = append(h.order, c.Player())
		batch = batch[4+frameLen(batch):]
	}
	h.mu.Unlock()
}

// unread returns how many bytes of a connection wait in the kernel to be read.
func unread(c *Conn) int {
	var n int32
	_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, uintptr(c.fd), 0x541B /* FIONREAD */, uintptr(unsafe.Pointer(&n)))
	return int(n)
}

// A connection with much input gets only one read in each batch. So others never wait for more than that.
func TestLoop_FairUnderFlood(t *testing.T) {
	plainOnly(t)
	needLoops(t)
	lc := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 200<<10) })
	}}
	ln, err := lc.Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	h := &gated{conns: map[uint64]*Conn{}, closed: map[uint64]Reason{}, at: make(chan struct{}), open: make(chan struct{})}
	s := start(t, h, func(o *Options) {
		o.Addr = ""
		o.Listener = ln
		o.Loops = 1
	})

	gate := dial(t, s)
	flood := dial(t, s)
	small := dial(t, s)
	conn := map[string]*Conn{}

	for name, p := range map[string]*peer{"gate": gate, "flood": flood, "small": small} {
		p.hello(name)
	}

	h.echo.mu.Lock()
	for _, c := range h.conns {
		conn[c.Player()] = c
	}
	h.echo.mu.Unlock()
	h.order = nil

	gate.send(call(1, "hold the loop up"))
	<-h.at
	frame := call(1, strings.Repeat("x", 1000))
	const much = 150
	flood.send([]byte(strings.Repeat(string(frame), much)))
	testkit.Await(t, "the flood has reached its socket", func() bool { return unread(conn["flood"]) == much*len(frame) })
	small.send(call(1, "me too"))
	testkit.Await(t, "the single call has reached its socket", func() bool { return unread(conn["small"]) > 0 })
	close(h.open)
	testkit.Await(t, "all calls were handled", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return len(h.order) == much+2 })

	at := 0
	for h.order[at] != "small" {
		at++
	}
	if most := 1 + readBufferSize/len(frame); at > most {
		t.Fatalf("calls handled before the single call = %d, want at most %d (one read)", at, most)
	}
	if h.order[len(h.order)-1] != "flood" {
		t.Fatalf("order = %v, want the flood last; the test's flood is too small", h.order)
	}
}

// One short read can hold many long messages. Others wait for only one of them, and none is lost.
func TestLoop_FairUnderCompressedFlood(t *testing.T) {
	plainOnly(t)
	needLoops(t)
	h := &gated{conns: map[uint64]*Conn{}, closed: map[uint64]Reason{}, at: make(chan struct{}), open: make(chan struct{})}
	s := start(t, h, func(o *Options) { o.Loops = 1 })

	gate := dial(t, s)
	gate.hello("gate")
	other := dial(t, s)
	other.hello("other")
	flood := browse(t, s, deflateOffer)
	flood.webHello()

	conn := map[string]*Conn{}
	h.echo.mu.Lock()
	for _, c := range h.conns {
		conn[c.Player()] = c
	}
	h.echo.mu.Unlock()
	h.order = nil

	gate.send(call(1, "hold the loop up"))
	<-h.at
	const much = 20
	calls := bytes.Repeat(webFrame(webText|webRsv1, small(`[3,1,"echo:","e","`+strings.Repeat("x", 60_000)+`"]`)), much)
	flood.send(calls)
	testkit.Await(t, "the flood has reached its socket", func() bool { return unread(conn["ann"]) == len(calls) })
	other.send(call(1, "me too"))
	testkit.Await(t, "the single call has reached its socket", func() bool { return unread(conn["other"]) > 0 })
	close(h.open)
	testkit.Await(t, "all calls were handled", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return len(h.order) == much+2 })

	if at := slices.Index(h.order, "other"); at > 2 {
		t.Fatalf("flood calls handled before the single call = %d, want at most 1", at-1)
	}
}

// However many connections come at once, a player waits for only a few of them.
func TestLoop_PrioritizesPlayers(t *testing.T) {
	plainOnly(t)
	needLoops(t)
	h := &gated{conns: map[uint64]*Conn{}, closed: map[uint64]Reason{}, at: make(chan struct{}), open: make(chan struct{})}
	s := start(t, h, func(o *Options) { o.Loops = 1 })
	gate := dial(t, s)
	small := dial(t, s)
	gate.hello("gate")
	small.hello("small")
	players := s.listConns()
	gate.send(call(1, "hold the loop up"))
	<-h.at

	const crowd = 200
	for range crowd {
		dial(t, s).send(wire.AppendHello(nil, wire.Hello{V: protocol.Version, HasName: true, Name: "other"}))
	}

	there := func(n int) func() bool {
		return func() bool {
			n := n
			for _, c := range s.listConns() {
				if unread(c) > 0 {
					n--
				}
			}
			return n == 0
		}
	}

	testkit.Await(t, "all HELLOs have reached their sockets", there(crowd))
	small.send(call(1, "me too"))
	testkit.Await(t, "the single call has reached its socket", there(crowd+1))
	h.mu.Lock()
	h.order = nil
	h.mu.Unlock()

	close(h.open)
	testkit.Await(t, "all HELLOs and calls were handled",
		func() bool { h.mu.Lock(); defer h.mu.Unlock(); return len(h.order) == crowd+len(players) })
	if at := slices.Index(h.order, "small"); at > 16 {
		t.Errorf("frames handled before the player's call = %d, want at most 16", at)
	}
}

// When no file descriptor is free, accept pauses. It continues when there is one.
// On a busy node, each wait for the loop costs the acceptor a time slice. The players of a dead node would time out in the kernel's queue.
func TestAccept_WaitsOnlyForLongBacklog(t *testing.T) {
	const lead = 512
	for backlog, wantsWait := range map[int]bool{acceptsPerYield: false, lead: false, 2 * lead: true} {
		tier.InFakeTime(t, func(t *testing.T) {
			l := &pollLoop{lowPriority: make([]*Conn, backlog)}
			l.turnTaken.L = &l.mu
			var hasReturned atomic.Bool
			go func() {
				l.waitUntilLowPriorityConnsServed(lead)
				hasReturned.Store(true)
			}()

			synctest.Wait()
			if isWaiting := !hasReturned.Load(); isWaiting != wantsWait {
				t.Errorf("with a backlog of %d connections: waits = %v, want %v", backlog, isWaiting, wantsWait)
			}

			l.mu.Lock()
			defer l.mu.Unlock()
			l.lowPriorityTurns += maxAwaited
			l.turnTaken.Broadcast()
		})
	}
}

func TestAccept_OutOfDescriptors(t *testing.T) {
	needLoops(t)
	s := start(t, newEcho(), nil)
	dial(t, s).hello("ann")
	var old syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &old) })

	// the client's own socket; so far it has the highest number
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}

	var fill []*os.File
	t.Cleanup(func() {
		for _, f := range fill {
			_ = f.Close()
		}
	})

	limit := old
	limit.Cur = uint64(fd + 1)
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}

	for { // use all descriptors below the limit
		f, err := os.Open("/dev/null")
		if err != nil {
			break
		}
		fill = append(fill, f)
	}

	to := s.Addr().(*net.TCPAddr)
	if err := syscall.Connect(fd, &syscall.SockaddrInet4{Port: to.Port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}

	testkit.Await(t, "accept fails", func() bool { return value(t, s.metrics.acceptErrs) >= 2 })
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}

	f := os.NewFile(uintptr(fd), "client")
	conn, err := net.FileConn(f)
	_ = f.Close()
	if err != nil {
		t.Fatal(err)
	}
	wrap(t, conn).hello("bob")
}

// A slot of a loop is used again for a new connection. The new one gets no events of the old one.
func TestLoop_IgnoresStaleEvents(t *testing.T) {
	needLoops(t)
	h := newEcho()
	s := start(t, h, func(o *Options) { o.Loops = 1 })
	dial(t, s).hello("ann")
	c := h.only(t)
	probe := &pollLoop{srv: s, slots: []*Conn{c}}
	event := syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: 0, Pad: int32(c.id)}
	probe.enqueueEvents([]syscall.EpollEvent{event})

	if len(probe.batch) != 1 {
		t.Fatal("enqueueEvents ignored an event of the slot's connection")
	}

	event.Pad--
	probe.enqueueEvents([]syscall.EpollEvent{event, {Fd: 7}, {Fd: wakeSlot}})
	if len(probe.batch)+len(probe.lowPriority) != 1 {
		t.Fatal("enqueueEvents accepted an event of another connection")
	}
}

// An idle connection costs one small object, and a message uses only the front of it.
func TestConn_Size(t *testing.T) {
	var c Conn
	if n := unsafe.Sizeof(c); n > 320 {
		t.Errorf("Sizeof(Conn) = %d bytes, want at most 320", n)
	}
	if n := unsafe.Offsetof(c.lastFrameAt) + 8; n > 128 {
		t.Errorf("the hot fields of Conn span %d bytes, want at most 128", n)
	}
}

var _ Handler = (*gated)(nil)

// More sockets have input than one batch takes. AfterInput must wait for all of them, also for those that the loop has not seen yet.
func TestAfterInput_WaitsForAllSockets(t *testing.T) {
	plainOnly(t)
	needLoops(t)
	h := &gated{conns: map[uint64]*Conn{}, closed: map[uint64]Reason{}, at: make(chan struct{}), open: make(chan struct{})}
	s := start(t, h, func(o *Options) { o.Loops = 1 })

	gate := dial(t, s)
	gate.hello("gate")
	peers := make([]*peer, batchSize+10)
	for i := range peers {
		peers[i] = dial(t, s)
		peers[i].hello("ann")
	}

	gate.send(call(1, "hold the loop up"))
	<-h.at
	h.mu.Lock()
	h.order = nil
	h.mu.Unlock()
	for _, p := range peers {
		p.send(call(1, "x"))
	}

	h.echo.mu.Lock()
	conns := slices.Collect(maps.Values(h.conns))
	h.echo.mu.Unlock()
	for _, c := range conns {
		testkit.Await(t, "the call has reached the socket", func() bool { return c.Player() == "gate" || unread(c) > 0 })
	}

	handled := make(chan int, 2)
	for range cap(handled) {
		s.AfterInput(func() {
			h.mu.Lock()
			defer h.mu.Unlock()
			handled <- len(h.order)
		})
	}

	h.open <- struct{}{}
	testkit.Await(t, "both AfterInput callbacks have run", func() bool { return len(handled) == cap(handled) })
	if first, second := <-handled, <-handled; first != len(conns) || second != len(conns) {
		t.Errorf("the AfterInput callbacks ran after %d and %d calls, want %d", first, second, len(conns))
	}
}

// Heavy senders have a large input backlog. Neither a light sender nor AfterInput waits for it.
func TestLoop_ReadsHeavySendersLast(t *testing.T) {
	plainOnly(t)
	needLoops(t)
	h := &gated{conns: map[uint64]*Conn{}, closed: map[uint64]Reason{}, at: make(chan struct{}), open: make(chan struct{})}
	s := start(t, h, func(o *Options) { o.Loops = 1 })
	handledCalls := func() int {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.order)
	}

	gate, ann := dial(t, s), dial(t, s)
	gate.hello("gate")
	ann.hello("ann")
	flooders := make([]*peer, 20)
	for i := range flooders {
		flooders[i] = dial(t, s)
		flooders[i].hello("eve")
	}

	gate.send(call(1, "hold the loop up"))
	<-h.at
	before := handledCalls()
	for _, p := range flooders {
		p.send(call(1, strings.Repeat("x", 60_000)))
	}
	ann.send(call(1, "x"))

	handled := make(chan int, 1)
	s.AfterInput(func() { handled <- handledCalls() - before })
	h.open <- struct{}{}
	if n := <-handled; n > len(flooders)/2 {
		t.Errorf("AfterInput waited for %d calls, want at most 10", n)
	}
	testkit.Await(t, "all calls are handled", func() bool { return handledCalls()-before > len(flooders) })
}
