package listener

import (
	"crypto/tls"
	"net/netip"
	"slices"
	"testing"
	"time"

	"gamed/internal/testkit"
)

func addrOf(host byte) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, host}) }

func TestArrivals_ChooseVictim(t *testing.T) {
	type conn struct {
		host     byte
		progress progress
	}
	for name, tc := range map[string]struct {
		conns []conn // the last one exceeds the limit
		want  int
	}{
		"a stalled client":             {[]conn{{1, unserved}, {1, unserved}, {2, stalled}, {3, unserved}}, 2},
		"the busiest address":          {[]conn{{1, unserved}, {2, served}, {2, unserved}, {3, unserved}}, 2},
		"no computed handshake":        {[]conn{{1, served}, {1, served}, {2, unserved}, {3, unserved}}, 2},
		"the newcomer if all are done": {[]conn{{1, served}, {2, served}, {3, unserved}}, 2},
		"a flood of handshakes":        {append(slices.Repeat([]conn{{1, served}}, floodLead+1), conn{2, unserved}), 0},
	} {
		as := arrivals{limit: len(tc.conns) - 1, gauge: newMetrics(nil).preHello, byAddr: map[netip.Addr]*arrivalGroup{}}
		var all []*Conn
		var victim *Conn
		for _, each := range tc.conns {
			c := &Conn{remote: newCompactAddr(netip.AddrPortFrom(addrOf(each.host), 1))}
			all = append(all, c)
			victim = as.add(c)
			as.setProgress(c, each.progress)
		}
		if got := slices.Index(all, victim); got != tc.want {
			t.Errorf("%s: connection %d was evicted, want %d", name, got, tc.want)
		}

		for _, c := range all {
			as.remove(c)
		}
		if left := as.count() + len(as.byAddr) + len(as.busiest); left != 0 {
			t.Errorf("%s: %d entries remain, want 0", name, left)
		}
	}
}

func TestWorkQueue_NewestFirstAndAddressesTakeTurns(t *testing.T) {
	q := newWorkQueue(1, 2)
	var jobs []*job
	var order []int
	for i, host := range []byte{1, 2, 3, 4, 1, 1, 1} {
		jobs = append(jobs, &job{queue: q, addr: addrOf(host), start: func() { order = append(order, i) }})
		jobs[i].submit()
	}

	jobs[2].finish() // its client has hung up
	for i := range len(jobs) - 1 {
		jobs[order[i]].finish()
	}
	if want := []int{0, 6, 3, 1, 5, 4}; !slices.Equal(order, want) || len(q.byAddr) != 0 {
		t.Errorf("order = %v with %d addresses left, want %v and none", order, len(q.byAddr), want)
	}
}

func TestWorkQueue_FloodersCannotKeepTheFront(t *testing.T) {
	q := newWorkQueue(1, 2)
	var running *job
	submit := func(host byte) *job {
		j := &job{queue: q, addr: addrOf(host)}
		j.start = func() { running = j }
		j.submit()
		return j
	}

	submit(1)
	honest := submit(9)
	for turn := 0; running != honest; turn++ {
		if turn > 3*floodLead {
			t.Fatalf("the honest job still waits after %d turns of three other addresses", turn)
		}
		submit(byte(1 + turn%3))
		running.finish()
	}
}

func TestWorkQueue_OneAddressCannotHoldAllSlots(t *testing.T) {
	q := newWorkQueue(3, 2)
	var jobs []*job
	var order []int
	for i, host := range []byte{1, 1, 1, 2} {
		jobs = append(jobs, &job{queue: q, addr: addrOf(host), start: func() { order = append(order, i) }})
		jobs[i].submit()
	}
	if !q.isSlotWanted(addrOf(1)) || q.isSlotWanted(addrOf(2)) {
		t.Error("a slow request must yield at the flooding address, and only there")
	}

	jobs[0].finish()
	if want := []int{0, 1, 3, 2}; !slices.Equal(order, want) {
		t.Errorf("order = %v, want %v", order, want)
	}
}

// occupy takes all slots of a queue, until release is called.
func occupy(q *workQueue) (release func()) {
	jobs := make([]job, q.slots)
	for i := range jobs {
		jobs[i] = job{queue: q, start: func() {}}
		jobs[i].submit()
	}
	return func() {
		for i := range jobs {
			jobs[i].finish()
		}
	}
}

func TestTLS_QueuedHandshakeDoesNotTimeOut(t *testing.T) {
	plainOnly(t)
	s, _ := startTLS(t, newEcho(), nil)
	release := occupy(s.handshakes)
	conn := tls.Client(dial(t, s).Conn, &tls.Config{InsecureSkipVerify: true})
	go func() { _ = conn.Handshake() }() // hello reports the error
	testkit.Await(t, "the handshake is queued", func() bool {
		_, hasBacklog := s.handshakes.usage()
		return hasBacklog
	})

	s.clock.advance(2 * s.opt.HelloTimeout)
	release()
	wrap(t, conn).hello("ann")
}

func TestTLS_SkipsAbandonedHandshake(t *testing.T) {
	plainOnly(t)
	if defaultLoopCount() < 1 {
		t.Skip("only Linux reports a hang-up before the input is read")
	}
	s, _ := startTLS(t, newEcho(), nil)
	occupy(s.handshakes)
	p := dial(t, s)
	p.send(clientHello(t))
	testkit.Await(t, "the handshake is queued", awaitConn(t, s).isQueued)

	_ = p.Close()
	testkit.Await(t, "the connection is closed", func() bool { return s.Count() == 0 })
	if _, hasBacklog := s.handshakes.usage(); hasBacklog {
		t.Error("the handshake is still queued")
	}
}

func TestTLS_SplitClientHelloQueuesAgain(t *testing.T) {
	plainOnly(t)
	s, _ := startTLS(t, newEcho(), nil)
	message := clientHello(t)[recordHeaderLen:]
	record := func(b []byte) []byte { return append([]byte{22, 3, 1, byte(len(b) >> 8), byte(len(b))}, b...) }
	release := occupy(s.handshakes)
	p := dial(t, s)
	p.send(record(message[:10]))
	c := awaitConn(t, s)
	testkit.Await(t, "the first part is queued", c.isQueued)
	release()
	testkit.Await(t, "the handshake waits for the client", func() bool {
		running, hasBacklog := s.handshakes.usage()
		return running == 0 && !hasBacklog
	})

	release = occupy(s.handshakes)
	p.send(record(message[10:]))
	testkit.Await(t, "the second part is queued", c.isQueued)
	release()
	testkit.Await(t, "the handshake is computed", func() bool { return value(t, s.metrics.handshakes) == 1 })
}

// unreadSocket has had input since it was accepted.
type unreadSocket struct{ tape }

func (*unreadSocket) hasUnreadInput() bool    { return true }
func (*unreadSocket) queryTCPState() tcpState { return tcpState{silence: time.Hour} }

func TestPreHello_UnreadInputDoesNotTimeOut(t *testing.T) {
	s, err := New(Options{Listener: noListener{}}, newEcho())
	testkit.Must(t, err)
	c := &Conn{srv: s, transport: &unreadSocket{}}
	s.arrivals.add(c)

	for _, now := range []time.Duration{2 * s.opt.HelloTimeout, maxQueueTime} {
		s.enforceDeadlines(c, int64(now))
		if want := now == maxQueueTime; c.isClosing() != want {
			t.Errorf("isClosing = %v after %v, want %v", !want, now, want)
		}
	}
}

func TestTLS_RejectsLongHandshake(t *testing.T) {
	plainOnly(t)
	s, _ := startTLS(t, newEcho(), nil)
	p := dial(t, s)
	p.send([]byte{22, 3, 1, 0, 4, 1, 0, 0xff, 0xff}) // a ClientHello of 64 KiB begins
	c := awaitConn(t, s)

	record := append([]byte{22, 3, 1, 4, 0}, make([]byte, 1<<10)...)
	p.send(slices.Repeat(record, maxHandshakeInput>>10))
	testkit.Await(t, "the connection closes", c.isClosing)
}

func TestArrivals_WaitsBetweenRequestsAddUp(t *testing.T) {
	s, err := New(Options{Listener: noListener{}}, newEcho())
	testkit.Must(t, err)
	c := &Conn{srv: s, transport: &tape{}}
	s.arrivals.add(c)
	a := c.arrival.Load()

	for _, want := range []progress{served, stalled} {
		s.arrivals.setProgress(c, served)
		a.wait.since = s.clock.now() - int64(stallTimeout/2)
		c.restartWait()
		if a.progress != want {
			t.Errorf("progress = %d after %v in total, want %d", a.progress, a.wait.earlier, want)
		}
	}
}
