//go:build integration

package mesh

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/testkit"
)

// Every kind of rejection names its reason, and is counted and logged once on each side. Other links are not affected.
func TestHello_RejectionsAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		self NodeID
		set  func(*Options)
		want Refusal
	}{
		"another cluster":       {id("m", 9), func(o *Options) { o.Cluster = "other" }, RefusedCluster},
		"another configuration": {id("m", 9), func(o *Options) { o.ConfigHash = 8 }, RefusedConfig},
		"too new": {id("m", 9), func(o *Options) {
			o.WireMin = 2
			o.WireMax = 3
		}, RefusedWire},
		"a taken name":       {id("z", 9), nil, RefusedNameTaken},
		"the name of a link": {id("a", 9), nil, RefusedNameTaken},
	} {
		t.Run(name, func(t *testing.T) {
			a := start(t, id("a", 1), nil)
			z := start(t, id("z", 2), nil)
			know(a, z)
			awaitLinks(t, a, z)
			m := start(t, c.self, c.set)
			m.SetPeers([]Peer{z.peerOf()})

			if c.self.Name == "z" { // SetPeers ignores a peer with the node's own name, so the test sends the hello itself
				h := greeting(c.self, z.self(), Control, 1)
				if _, err := ask(t, z, h.appendTo(nil)); !isRefusal(err, c.want) {
					t.Fatalf("hello reply = %v, want %s", err, c.want)
				}
			} else {
				testkit.Await(t, "the dialer counts 3 rejections", func() bool {
					return m.refusals("peer", c.want) >= 3 && m.wasRefused("true "+c.want.String())
				})
				if n := strings.Count(m.logged(), "mesh hello refused by the peer"); n != 1 {
					t.Errorf("the dialer logged the rejection %d times, want 1:\n%s", n, m.logged())
				}
				testkit.Await(t, "DialError is set", func() bool { p := m.Peers()[0]; return !p.Up && strings.Contains(p.DialError, c.want.String()) })
			}

			testkit.Await(t, "the acceptor reports the rejection", func() bool { return z.wasRefused("false " + c.want.String()) })
			if n := strings.Count(z.logged(), "mesh hello refused"); n != 1 {
				t.Errorf("the acceptor logged the rejection %d times, want 1:\n%s", n, z.logged())
			}
			if !a.up(z.self()) || a.counted("down") > 0 || m.counted("up") > 0 {
				t.Errorf("link events of a = %v, of the rejected node = %v; want one up, and none", a.history(), m.history())
			}
		})
	}
}

func connect(t *testing.T, n *node) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", n.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	return c
}

// ask sends the first bytes of a connection and reads the reply.
func ask(t *testing.T, n *node, first []byte) (net.Conn, error) {
	t.Helper()
	c := connect(t, n)
	if _, err := c.Write(first); err != nil {
		t.Fatal(err)
	}

	body, err := readFrame(c)
	if err != nil {
		return c, err
	}

	_, err = parseHelloReply(body)
	return c, err
}

func TestHello_RejectsInvalid(t *testing.T) {
	z := start(t, id("z", 2), nil)
	m := id("m", 9)
	spoil := func(f func(*hello)) []byte {
		h := greeting(m, z.self(), Control, 1)
		f(h)
		return h.appendTo(nil)
	}

	for name, c := range map[string]struct {
		first []byte
		want  Refusal
	}{
		"another node meant":  {spoil(func(h *hello) { h.To.Name = "y" }), RefusedWrongPeer},
		"another life meant":  {spoil(func(h *hello) { h.To.Boot = 1 }), RefusedWrongPeer},
		"itself":              {spoil(func(h *hello) { h.Node = z.self() }), RefusedSelf},
		"data before control": {spoil(func(h *hello) { h.Lane = Data }), RefusedNoLink},
		"no such lane":        {spoil(func(h *hello) { h.Lane = 7 }), RefusedBadHello},
		"no boot":             {spoil(func(h *hello) { h.Node.Boot = 0 }), RefusedBadHello},
		"a bad name":          {spoil(func(h *hello) { h.Node.Name = "\xff\"" }), RefusedBadHello},
		"long state":          {spoil(func(h *hello) { h.State = make([]byte, MaxState+1) }), RefusedBadHello},
		"not a hello":         {appendPing(nil, 1, nil), RefusedBadHello},
		"an envelope":         {must(appendEnvelope(nil, text(1, "x"))), RefusedBadHello},
		"HTTP":                {[]byte("GET / HTTP/1.1\r\nHost: a\r\n\r\n"), RefusedBadHello},
		"length zero":         {make([]byte, 8), RefusedBadHello},
		"a bomb":              {framed([]byte{frameHello, 0xdd, 0xff, 0xff, 0xff, 0xff}), RefusedBadHello},
	} {
		if _, err := ask(t, z, c.first); !isRefusal(err, c.want) {
			t.Errorf("%s: hello reply = %v, want %s", name, err, c.want)
		}
	}

	if len(z.Peers()) != 0 {
		t.Errorf("Peers = %+v after rejected hellos, want none", z.Peers())
	}
}

func must(b []byte, ok bool) []byte {
	if !ok {
		panic("too large")
	}
	return b
}

func framed(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// intruder opens both lanes of a link to n by hand. Then the test can send any bytes as that peer.
func intruder(t *testing.T, n *node, self NodeID, seq uint64) (lanes [2]net.Conn) {
	t.Helper()
	for _, lane := range []Lane{Control, Data} {
		c, err := ask(t, n, greeting(self, n.self(), lane, seq).appendTo(nil))
		if err != nil {
			t.Fatalf("hello on lane %s: %v", lane, err)
		}
		lanes[lane] = c
	}
	testkit.Await(t, "the link is up", func() bool { return n.up(self) })
	return lanes
}

// patient lengthens the heartbeat interval, so that the link of an intruder, which ignores pings, stays open.
func patient(o *Options) { o.Heartbeat = time.Minute }

// A malformed frame immediately closes the link that it arrived on, and no other link.
func TestBadFrames(t *testing.T) {
	a := start(t, id("a", 1), nil)
	z := start(t, id("z", 2), nil)
	know(a, z)
	awaitLinks(t, a, z)

	deep := bytes.Repeat([]byte{0x91}, 60000)
	bad := map[string][]byte{
		"garbage":        []byte("\xde\xad\xbe\xef and more of it"),
		"length zero":    {0, 0, 0, 0},
		"oversize":       binary.BigEndian.AppendUint32(nil, envelope.MaxSize+1),
		"a huge length":  {0xff, 0xff, 0xff, 0xff},
		"a hello again":  greeting(id("m", 9), z.self(), Data, 1).appendTo(nil),
		"a bad ping":     framed([]byte{framePing, 0xa1, 'x'}),
		"an empty ping":  framed([]byte{framePing}),
		"a bomb":         framed([]byte{0xdd, 0xff, 0xff, 0xff, 0xff}),
		"a deep bomb":    framed(deep),
		"no array":       framed([]byte{0xc0}),
		"trailing bytes": framed(append(must(appendEnvelope(nil, text(1, "x")))[headerSize:], 0)),
	}

	seq := uint64(0)
	for name, frame := range bad {
		for _, lane := range []Lane{Data, Control} {
			seq++
			self := id("m", 9)
			lanes := intruder(t, z, self, seq)
			good := must(appendEnvelope(nil, text(seq, "before")))
			downs := z.counted("down")

			if _, err := lanes[lane].Write(append(good, frame...)); err != nil {
				t.Fatal(err)
			}

			testkit.Await(t, name+" closes the link", func() bool { return z.counted("down") == downs+1 })
			if h := z.history(); h[len(h)-1] != "down "+self.String()+" bad_frame" {
				t.Errorf("%s on lane %s: last link event = %q, want a close with bad_frame", name, lane, h[len(h)-1])
			}

			for _, c := range lanes {
				if _, err := io.Copy(io.Discard, c); err != nil && !strings.Contains(err.Error(), "reset") {
					t.Errorf("%s: the lanes are not closed: %v", name, err)
				}
			}

			if got := z.messages(); len(got) == 0 || got[len(got)-1].ref != seq {
				t.Errorf("%s: the preceding valid frame was not delivered", name)
			}
		}
	}

	if a.counted("down") > 0 || z.counted("down "+a.self().String()) > 0 {
		t.Errorf("an unrelated link closed: %v", a.history())
	}
	if err := a.Send(z.self(), text(1, "still here")); err != nil {
		t.Error(err)
	}
}

// Messages of a newer version are counted, and the link stays open.
func TestLink_SkipsUnknownKinds(t *testing.T) {
	z := start(t, id("z", 2), patient)
	lanes := intruder(t, z, id("m", 9), 1)
	before := envelope.UnknownKinds.Load()
	frames := append(framed([]byte{frameUnknown, 0x90}), framed([]byte{0x96, 0xcc, 0xff, 0, 0, 0, 0xa0, 0xc4, 0})...)
	if _, err := lanes[Data].Write(must(appendEnvelope(frames, text(1, "after")))); err != nil {
		t.Fatal(err)
	}

	testkit.Await(t, "the message after the unknown frames arrives", func() bool { return len(z.messages()) == 1 })
	if n := envelope.UnknownKinds.Load() - before; n != 2 || z.counted("down") > 0 {
		t.Errorf("UnknownKinds grew by %d, link events = %v; want 2 and no close", n, z.history())
	}
}

// A frame that is never completed is not delivered.
func TestLink_DropsTruncatedFrame(t *testing.T) {
	z := start(t, id("z", 2), patient)
	lanes := intruder(t, z, id("m", 9), 1)
	frame := must(appendEnvelope(nil, text(1, strings.Repeat("x", 1000))))
	if _, err := lanes[Data].Write(frame[:len(frame)-1]); err != nil {
		t.Fatal(err)
	}

	_ = lanes[Data].Close()
	testkit.Await(t, "the link closes", func() bool { return z.counted("down "+id("m", 9).String()) == 1 })
	if len(z.messages()) != 0 {
		t.Errorf("delivered messages = %v, want none", z.messages())
	}
}

// The data lane reaches EOF while the reader is busy, so the poller reports it together with the last frame.
func TestLink_EOFAfterFramesDetectedAtNextPing(t *testing.T) {
	got := make(chan struct{}, 2)
	goOn := make(chan struct{})
	z := start(t, id("z", 2), func(o *Options) {
		patient(o)
		o.Receive = func(NodeID, Lane, *envelope.Envelope) {
			got <- struct{}{}
			<-goOn
		}
	})

	m := id("m", 9)
	data, frame := intruder(t, z, m, 1)[Data], must(appendEnvelope(nil, text(1, "x")))
	lane := (*z.links.Load())[m].lanes[Data]
	_, err := data.Write(frame)
	testkit.Must(t, err)
	<-got
	_, err = data.Write(frame)
	testkit.Must(t, errors.Join(err, data.Close()))
	close(goOn)
	<-got
	lane.sendPing(z.sinceStart())
	testkit.Await(t, "the link closes", func() bool { return z.counted("down "+m.String()) == 1 })
}

// A peer announces a frame of the maximum length and sends no body. The reader must not allocate a buffer of that size.
func TestReader_DoesNotAllocateAnnouncedLength(t *testing.T) {
	z := start(t, id("z", 2), patient)
	lanes := intruder(t, z, id("m", 9), 1)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)

	v0, _ := z.metric("reads_total", "m", "data")
	if _, err := lanes[Data].Write(binary.BigEndian.AppendUint32(nil, envelope.MaxSize)); err != nil {
		t.Fatal(err)
	}

	testkit.Await(t, "the header is read", func() bool { v, _ := z.metric("reads_total", "m", "data"); return v > v0 })
	runtime.ReadMemStats(&after)
	if grew := after.TotalAlloc - before.TotalAlloc; grew > envelope.MaxSize/2 {
		t.Errorf("allocated %d bytes for a frame header, want at most %d", grew, envelope.MaxSize/2)
	}
}

// TestSplitFrames: frames may arrive in pieces of any size.
func TestSplitFrames(t *testing.T) {
	z := start(t, id("z", 2), patient)
	lanes := intruder(t, z, id("m", 9), 1)
	var stream []byte
	sizes := []int{0, 1, 100, 60000, 65536, 200000, 3, 1 << 20, 5}
	for i, n := range sizes {
		stream = append(stream, must(appendEnvelope(nil, text(uint64(i+1), strings.Repeat(fmt.Sprint(i), n))))...)
	}

	for piece := 1; len(stream) > 0; piece = piece*3%50021 + 1 {
		n := min(piece, len(stream))
		if _, err := lanes[Data].Write(stream[:n]); err != nil {
			t.Fatal(err)
		}
		stream = stream[n:]
	}

	testkit.Await(t, "all messages arrive", func() bool { return len(z.messages()) == len(sizes) })
	for i, m := range z.messages() {
		if m.ref != uint64(i+1) || m.text != strings.Repeat(fmt.Sprint(i), sizes[i]) {
			t.Errorf("message %d: ref = %d with %d bytes, want %d with the %d bytes sent", i, m.ref, len(m.text), i+1, sizes[i])
		}
	}
}

// Silent connections fill all handshake slots and never time out. They must not prevent a link, whichever side dials.
func TestHandshake_SurvivesConnectionFlood(t *testing.T) {
	ca := newAuthority(t)
	with := func(name string) func(*Options) {
		return func(o *Options) {
			o.TLS = ca.config(name)
			o.Handshake = time.Hour
		}
	}

	a := start(t, id("a", 1), with("a"))
	z := start(t, id("z", 2), with("z"))
	for range maxHandshakes + 20 {
		connect(t, a)
		connect(t, z)
	}

	know(a, z)
	awaitLinks(t, a, z)
	for _, n := range []*node{a, z} {
		testkit.Await(t, "handshake evictions", func() bool { return n.refusals("us", RefusedCrowded) >= maxHandshakes+20-maxHandshakesPerAddr })
	}
}

// A node that died silently and came back under its name is linked within moments. A node that is alive keeps its link, unless
// SetPeers names the other one.
func TestLink_ReplacedAfterPeerRestart(t *testing.T) {
	a := start(t, id("a", 1), nil)
	old := start(t, id("z", 2), nil)
	know(a, old)
	awaitLinks(t, a, old)
	reborn := start(t, id("z", 3), nil)
	reborn.SetPeers([]Peer{a.peerOf()})
	testkit.Await(t, "the duplicate name is rejected", func() bool { return reborn.wasRefused("true name_taken") })

	if !a.up(old.self()) || a.counted("down") > 0 {
		t.Fatalf("the live node lost its link: %v", a.history())
	}

	a.SetPeers([]Peer{reborn.peerOf()})
	testkit.Await(t, "the link is replaced", func() bool { return a.up(reborn.self()) && a.counted("up "+reborn.self().String()) == 1 })
	if h := a.history(); h[1] != "down "+old.self().String()+" replaced" {
		t.Errorf("link events = %v, want the old link closed as replaced", h)
	}
	if err := a.Send(old.self(), text(1, "x")); err != ErrNoLink {
		t.Errorf("Send to the old process = %v, want ErrNoLink", err)
	}

	old.stop()
	reborn.stop()
	third := start(t, id("z", 4), nil)
	third.SetPeers([]Peer{a.peerOf()})
	testkit.Await(t, "the third process is linked without SetPeers", func() bool { return a.up(third.self()) })
}
