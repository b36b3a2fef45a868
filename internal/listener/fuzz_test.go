package listener

import (
	"io"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// tape is a transport that returns given bytes in random pieces and takes only a part of what is written.
type tape struct {
	in     []byte
	cut    *rand.Rand
	wrote  []byte
	closed bool
}

func (p *tape) read(b []byte) (int, error) {
	for i := range b { // the bytes of a read are valid only during one serveOnce
		b[i] = 0xdd
	}

	switch {
	case len(p.in) == 0:
		return 0, io.EOF
	case p.cut.IntN(8) == 0:
		return 0, errAgain
	}

	n := copy(b, p.in[:1+p.cut.IntN(min(len(p.in), 1+p.cut.IntN(200)))])
	p.in = p.in[n:]
	return n, nil
}

func (p *tape) write(b []byte) (int, error) { p.wrote = append(p.wrote, b...); return len(b), nil }
func (p *tape) flushWhenWritable()          {}
func (p *tape) discardUnsentOnClose()       {}
func (p *tape) limitUnsentBytes()           {}
func (p *tape) wakeReader()                 {}
func (p *tape) queryTCPState() tcpState     { return tcpState{} }
func (*tape) hasUnreadInput() bool          { return false }
func (p *tape) closeWrite()                 {}
func (p *tape) close()                      { p.closed = true }

// play runs a connection on a tape until its end. No clock is running, so deadlines pass at once.
func play(c *Conn, all bool) {
	buf := make([]byte, 256)
	for c.serveOnce(buf, all) != serveClosed {
		c.srv.clock.skip(10 * time.Millisecond)
	}
}

// strict is a handler that panics if the listener violates the Handler contract.
type strict struct {
	state int // 0: nothing yet, 1: Hello, 2: Bye, 3: Closed
	calls int
}

func (h *strict) move(from ...int) {
	if slices.Contains(from, h.state) {
		return
	}
	panic("calls out of order")
}

func (h *strict) Hello(c *Conn, _ wire.Hello) {
	h.move(0)
	h.state = 1
	if !protocol.ValidPlayer(c.Player()) {
		panic("bad name")
	}
	c.Welcome(welcomeFrame(c.Player()))
}

func (h *strict) Frames(c *Conn, batch []byte) {
	h.move(1)
	if len(batch) == 0 {
		panic("empty batch")
	}

	for len(batch) > 0 {
		n := frameLen(batch)
		call, ok := wire.ParseCall(batch[4 : 4+n])
		if !ok {
			panic("no call")
		}
		if !c.Text() && wire.CheckFrame(batch[4:4+n]) != nil {
			panic("unchecked")
		}
		h.calls++
		c.Send(wire.AppendReply(nil, call.Ref, call.Payload))
		batch = batch[4+n:]
	}
}

func (h *strict) Bye(c *Conn)          { h.move(1); h.state = 2; c.Close() }
func (h *strict) Closed(*Conn, Reason) { h.move(1, 2); h.state = 3 }

// FuzzBytes feeds bytes in random pieces. Nothing panics, the connection always ends, and the output consists of whole frames. The same
// bytes in other pieces give the same calls.
func FuzzBytes(base *testing.F) {
	f := tier.NewFuzzer(base)
	hello := helloFrame("ann")
	f.Add(uint64(1), append(append(append([]byte{}, hello...), call(1, "x")...), wire.AppendBye(nil)...))
	f.Add(uint64(2), append(append([]byte{}, hello...), raw(0x95, 3, 1, 0xa0, 0xa1, 'e', 0xdd, 0xff, 0xff, 0xff, 0xff)...))
	f.Add(uint64(3), []byte(`[1,{"v":1,"name":"ann"}]`+"\n"+`[3,1,"echo:","e",{"a":[1,2.5,"x"]}]`+"\n[6,1]\n[9]\n"))
	f.Add(uint64(4), []byte("hello ann\njoin chat:x\nsay hi\ncall echo: e {\"a\":1}\nagain\nhelp\nping\nbye\n"))
	f.Add(uint64(5), []byte("GET / HTTP/1.1\r\n\r\n"))
	web := append(webRequest(deflateOffer), webFrame(webText, webHello)...)
	web = append(append(web, webFrame(webBinary&^webFin, body(call(1, "x"))[:4])...), webFrame(webFin, body(call(1, "x"))[4:])...)
	f.Add(uint64(7), append(append(web, webFrame(webText|webRsv1, small(`[3,2,"echo:","e",[]]`))...), webFrame(webText, "[9]")...))
	f.Add(uint64(6), []byte{0x16, 3, 1})

	f.Fuzz(func(t *testing.T, seed uint64, b []byte) {
		s, err := newInFakeTime(Options{Listener: noListener{}, Words: testWords}, &strict{})
		if err != nil {
			t.Fatal(err)
		}

		var calls [2]int
		for i := range calls {
			h := &strict{}
			s.handler = h
			tp := &tape{in: append([]byte(nil), b...), cut: rand.New(rand.NewPCG(seed, uint64(i)))}
			c := &Conn{id: 1, srv: s, transport: tp, remote: newCompactAddr(netip.MustParseAddrPort("127.0.0.1:1"))}
			play(c, i == 0)

			if c.dialect == dialectHTTP { // net/http replies on a goroutine of its own
				return
			}
			if !tp.closed || h.state == 1 || h.state == 2 || phase(c.phase.Load()) != phaseClosed || c.partial != nil || c.sendQueue != nil {
				t.Fatalf("the connection is not fully closed and released; handler state = %d", h.state)
			}

			if c.dialect == dialectBinary {
				for w := tp.wrote; len(w) > 0; {
					n := frameLen(w)
					if len(w) < 4+n || wire.CheckFrame(w[4:4+n]) != nil {
						t.Fatalf("output = % x, want valid frames", w)
					}
					w = w[4+n:]
				}
			}
			calls[i] = h.calls
		}

		if calls[0] != calls[1] {
			t.Fatalf("calls = %d and %d for two splits of the same input, want equal counts", calls[0], calls[1])
		}
	})
}
