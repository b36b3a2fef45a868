package mesh

import (
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/testkit/simnet"
	"gamed/internal/testkit/tier"
)

// hostOf returns the simulated host of a node whose name is one letter.
func hostOf(name string) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, name[0]}) }

func addrOf(name string) string { return netip.AddrPortFrom(hostOf(name), 7301).String() }

// onNetwork makes a mesh listen and dial on a simulated network.
func onNetwork(t *testing.T, network *simnet.Network) func(*Options) {
	return func(o *Options) {
		listener, err := network.Listen(addrOf(o.Self.Name))
		if err != nil {
			t.Fatal(err)
		}

		host := hostOf(o.Self.Name)
		o.Listen = listener
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return network.Dial(ctx, host, addr) }
	}
}

// bubble runs two meshes, a and z, that are linked over a simulated network.
func bubble(t *testing.T, set func(*Options), test func(t *testing.T, network *simnet.Network, a, z *node)) {
	tier.InFakeTime(t, func(t *testing.T) {
		network := simnet.New(tier.FirstSeed())
		with := func(o *Options) {
			onNetwork(t, network)(o)
			if set != nil {
				set(o)
			}
		}
		a := start(t, id("a", 1), with)
		z := start(t, id("z", 2), with)
		know(a, z)
		time.Sleep(3 * time.Second)
		if !a.up(z.self()) || !z.up(a.self()) {
			t.Fatalf("not linked: %v %v\n%s\n%s", a.history(), z.history(), a.logged(), z.logged())
		}
		test(t, network, a, z)
	})
}

// foundAfter returns how long after since the node reported that its last link had closed, and the reason.
func (n *node) foundAfter(since time.Time) (time.Duration, string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, event := range slices.Backward(n.events) {
		if strings.HasPrefix(event, "down") {
			return n.when[i].Sub(since), event
		}
	}
	return time.Hour, "never"
}

func TestLink_DetectsSilence(t *testing.T) {
	for name, cut := range map[string][][2]string{
		"one way": {{"a", "z"}}, "the other way": {{"z", "a"}}, "both ways": {{"a", "z"}, {"z", "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, nil, func(t *testing.T, network *simnet.Network, a, z *node) {
				began := time.Now()
				for _, c := range cut {
					network.Cut(hostOf(c[0]), hostOf(c[1]), simnet.All)
				}

				time.Sleep(10 * time.Second)
				for _, n := range []*node{a, z} {
					if d, what := n.foundAfter(began); d > 3*time.Second || d < time.Second {
						t.Errorf("%s: silence detected after %v (%s), want 1 to 3 s", n.self(), d, what)
					}
					if err := n.Send(n.other(a, z).self(), text(1, "x")); err != ErrNoLink {
						t.Errorf("%s: Send without a link = %v, want ErrNoLink", n.self(), err)
					}
				}

				for _, c := range cut {
					network.Cut(hostOf(c[0]), hostOf(c[1]), 0)
				}

				time.Sleep(5 * time.Second)
				if !a.up(z.self()) || !z.up(a.self()) {
					t.Errorf("no link after the heal; link events: %v and %v", a.history(), z.history())
				}
			})
		})
	}
}

func (n *node) other(a, b *node) *node {
	if n == a {
		return b
	}
	return a
}

func TestLink_SurvivesShortStalls(t *testing.T) {
	bubble(t, nil, func(t *testing.T, network *simnet.Network, a, z *node) {
		for range 20 {
			network.Stall(time.Second)
			time.Sleep(2 * time.Second)
		}
		if h := slices.Concat(a.history(), z.history()); len(h) != 2 {
			t.Errorf("link events with stalls of 1 s = %v, want only the 2 initial ups", h)
		}
	})
}

func TestLink_IdleForAnHour(t *testing.T) {
	bubble(t, nil, func(t *testing.T, _ *simnet.Network, a, z *node) {
		time.Sleep(time.Hour)
		if h := slices.Concat(a.history(), z.history()); len(h) != 2 {
			t.Errorf("link events after an idle hour = %v, want only the 2 initial ups", h)
		}
	})
}

func TestLink_SurvivesSlowCallback(t *testing.T) {
	slow := func(o *Options) {
		if o.Self.Name != "z" {
			return
		}
		receive := o.Receive
		o.Receive = func(from NodeID, lane Lane, e *envelope.Envelope) {
			time.Sleep(4 * time.Second)
			receive(from, lane, e)
		}
	}

	bubble(t, slow, func(t *testing.T, _ *simnet.Network, a, z *node) {
		for i := range 20 {
			if err := a.Send(z.self(), text(uint64(i+1), "x")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
		}
		time.Sleep(5 * time.Second)
		if got := len(z.messages()); got != 20 {
			t.Errorf("received %d messages, want 20; link events: %v and %v", got, a.history(), z.history())
		}
		if h := slices.Concat(a.history(), z.history()); len(h) != 2 {
			t.Errorf("link events = %v, want only the 2 initial ups", h)
		}
	})
}

// The test sends 8 MiB through a data lane of 1 MiB/s. That must not delay heartbeats and the control lane. The link
// must stay up, although the data lane's own pings wait for seconds.
func TestLanes_DataDoesNotDelayControl(t *testing.T) {
	bubble(t, nil, func(t *testing.T, network *simnet.Network, a, z *node) {
		network.Throttle(hostOf("a"), hostOf("z"), 1<<20)

		chunk := strings.Repeat("x", 64<<10)
		sent := 0
		for {
			err := a.Send(z.self(), text(uint64(sent+1), chunk))
			if err == ErrBusy {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			sent++
		}

		if bytes := sent * len(chunk); bytes < 7<<20 || bytes > 9<<20 {
			t.Fatalf("%d bytes were queued, want about 8 MiB", bytes)
		}

		for i := range 6 {
			began := time.Now()
			if err := a.SendControl(z.self(), text(uint64(1000+i), "quick")); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			got := z.messages()
			if last := got[len(got)-1]; last.ref != uint64(1000+i) || time.Since(began) > 0 {
				t.Errorf("control message %d was not delivered immediately (%v elapsed)", i, time.Since(began))
			}
			time.Sleep(time.Second)
			for _, p := range a.Peers() {
				if !p.Up || p.RTT > 10*time.Millisecond {
					t.Errorf("peer = %+v, want up with an RTT of at most 10 ms", p)
				}
			}
		}

		time.Sleep(10 * time.Second)
		data := 0
		for _, m := range z.messages() {
			if m.lane == Data {
				data++
				if m.ref != uint64(data) {
					t.Fatalf("message ref = %d, want %d", m.ref, data)
				}
			}
		}

		if data != sent || a.counted("down")+z.counted("down") > 0 {
			t.Errorf("received %d messages, want %d and no closed link; link events: %v and %v", data, sent, a.history(), z.history())
		}
	})
}

func TestDialBackoff(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		network := simnet.New(tier.FirstSeed())
		var dialed, refused atomic.Int64
		a := start(t, id("a", 1), func(o *Options) {
			onNetwork(t, network)(o)
			dial := o.Dial
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				dialed.Add(1)
				return dial(ctx, addr)
			}
			o.OnDialError = func(_ NodeID, r bool, err error) {
				if r {
					refused.Add(1)
				}
			}
		})

		a.SetPeers([]Peer{{id("z", 2), addrOf("z")}})
		time.Sleep(time.Minute)
		dials := int(dialed.Load())

		if dials < 30 || dials > 70 {
			t.Errorf("%d dials in a minute, want about one each 1 to 2 s", dials)
		}
		if p := a.Peers()[0]; p.Up || p.DialError == "" || int(refused.Load()) != dials {
			t.Errorf("peer = %+v, refused dials = %d; want down with a DialError, and %d", p, refused.Load(), dials)
		}
		if n := strings.Count(a.logged(), "mesh dial failed"); n != 1 {
			t.Errorf("dial failure was logged %d times, want 1", n)
		}

		z := start(t, id("z", 2), onNetwork(t, network))
		time.Sleep(3 * time.Second)
		if !a.up(z.self()) {
			t.Errorf("no link 3 s after the peer started; log: %s", a.logged())
		}
	})
}

// failingListener has run out of file descriptors for its first calls.
type failingListener struct {
	net.Listener
	failures int
}

func (l *failingListener) Accept() (net.Conn, error) {
	if l.failures > 0 {
		l.failures--
		return nil, syscall.EMFILE
	}
	return l.Listener.Accept()
}

func TestAccept_SurvivesErrors(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		network := simnet.New(tier.FirstSeed())
		a := start(t, id("a", 1), func(o *Options) {
			onNetwork(t, network)(o)
			o.Listen = &failingListener{Listener: o.Listen, failures: 8}
		})

		z := start(t, id("z", 2), onNetwork(t, network))
		z.SetPeers([]Peer{a.peerOf()})
		time.Sleep(10 * time.Second)
		if !a.up(z.self()) {
			t.Errorf("no link after Accept recovered; logs: %s %s", a.logged(), z.logged())
		}
		if n := strings.Count(a.logged(), "accept failed"); n != 1 {
			t.Errorf("accept failure was logged %d times, want 1", n)
		}
	})
}

func TestLink_TimesOutWithoutDataLane(t *testing.T) {
	bubble(t, nil, func(t *testing.T, network *simnet.Network, a, z *node) {
		// A node sends a hello on the control lane and never opens the data lane. It must not block the link for ever.
		c, err := network.Dial(t.Context(), hostOf("m"), addrOf("z"))
		if err != nil {
			t.Fatal(err)
		}

		h := greeting(id("m", 9), z.self(), Control, 1)
		if _, err := c.Write(h.appendTo(nil)); err != nil {
			t.Fatal(err)
		}
		if _, err := readFrame(c); err != nil {
			t.Fatalf("reading the welcome: %v", err)
		}
		if len(z.Peers()) != 2 {
			t.Errorf("Peers = %+v, want 2", z.Peers())
		}

		time.Sleep(10 * time.Second)
		if len(z.Peers()) != 1 || z.counted("up m") != 0 {
			t.Errorf("half-open link did not time out: peers = %+v, link events = %v", z.Peers(), z.history())
		}
		_ = c.Close()
	})
}

// A peer sends heartbeats but never replies to ours. It is not receiving, so the link must close.
func TestLink_ClosesWithoutHeartbeatReplies(t *testing.T) {
	bubble(t, nil, func(t *testing.T, network *simnet.Network, a, z *node) {
		began := time.Now()
		var conns [laneCount]io.Writer
		for _, lane := range []Lane{Control, Data} {
			c, err := network.Dial(t.Context(), hostOf("m"), addrOf("z"))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = c.Close() }()
			if _, err := c.Write(greeting(id("m", 9), z.self(), lane, 1).appendTo(nil)); err != nil {
				t.Fatal(err)
			}
			if _, err := readFrame(c); err != nil {
				t.Fatal(err)
			}
			conns[lane] = c
			go func() { _, _ = io.Copy(io.Discard, c) }()
		}

		time.Sleep(wait.Tick / 2) // a check that coincides with a ping may find the reader busy, and does not count
		for seq := uint64(1); seq < 20; seq++ {
			for _, c := range conns {
				_, _ = c.Write(appendPing(nil, seq, nil))
			}
			time.Sleep(500 * time.Millisecond)
		}

		if d, what := z.foundAfter(began); d > 3*time.Second || what != "down "+id("m", 9).String()+" silent" {
			t.Errorf("link event after %v = %q, want a close for silence within 3 s", d, what)
		}
	})
}

// A new link waits until the last callback of the old one has returned.
func TestLink_WaitsForPreviousCallbacks(t *testing.T) {
	var during atomic.Bool
	slow := func(o *Options) {
		if o.Self.Name != "z" {
			return
		}

		receive := o.Receive
		onLink := o.OnLink
		o.Receive = func(from NodeID, lane Lane, e *envelope.Envelope) {
			during.Store(true)
			time.Sleep(time.Second)
			receive(from, lane, e)
			during.Store(false)
		}

		o.OnLink = func(peer NodeID, up bool, why string) {
			if during.Load() {
				t.Errorf("OnLink(%v, %s) while Receive runs", up, why)
			}
			onLink(peer, up, why)
		}
	}

	bubble(t, slow, func(t *testing.T, _ *simnet.Network, a, z *node) {
		if err := a.Send(z.self(), text(1, "x")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		a.Cut("z", true)
		a.Cut("z", false)
		time.Sleep(10 * time.Second)
		if h := z.history(); len(h) != 3 || z.counted("up") != 2 || len(z.messages()) != 1 {
			t.Errorf("link events = %v, messages = %v; want up, down, up and 1 message", h, z.messages())
		}
	})
}
