package listener

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

// species returns valid frames of each dialect, as seeds for mutation.
func species() [4][][]byte {
	list := wire.AppendArray(nil, 40)
	for i := range 40 {
		list = wire.AppendInt(list, int64(i)<<i)
	}

	payload := wire.AppendMap(nil, 3)
	payload = append(wire.AppendStr(payload, "amount"), wire.AppendUint(nil, 1<<40)...)
	payload = append(wire.AppendStr(payload, "text"), wire.AppendStr(nil, "grüß dich")...)
	payload = append(wire.AppendStr(payload, "list"), list...)
	binaryFrames := [][]byte{
		call(7, "x"), wire.AppendCall(nil, 1<<63, "bank:", "deposit", payload), wire.AppendCall(nil, 0, "chat:lobby", "say", list),
		wire.AppendPing(nil, wire.AppendUint(nil, 99)), wire.AppendPong(nil, wire.AppendInt(nil, -1)), wire.AppendBye(nil),
		helloFrame("ann"), wire.AppendPush(nil, "chat:x", 9, "said", payload), raw(0x93, 3, 0xcf, 0, 0, 0, 0, 0, 0, 0, 1, 0xa0),
	}

	return [4][][]byte{binaryFrames, {
		[]byte(`[3,7,"echo:","e",{"a":[1,2.5,"x",null,true]}]` + "\n"), []byte(`[3,18446744073709551615,"bank:","deposit",{"amount":5}]` + "\n"),
		[]byte(`[6,1]` + "\n"), []byte(`[9]` + "\n"), []byte(`[3,1,"chat:lobby","say",{"text":"gr\u00fc\u00df \ud83d\ude00"}]` + "\n"),
	}, {
		[]byte("call echo: e {\"a\":1}\n"), []byte("ping\n"), []byte("help\r\n"), []byte("bye\n"), []byte("call bank: deposit 5\n"),
		[]byte("again\n"),
	}, {
		webFrame(webText, `[3,7,"echo:","e",{"a":[1,2.5,"x",null,true]}]`), webFrame(webBinary, body(call(7, "x"))), webFrame(webPing, "x"),
		webFrame(webClose, "\x03\xe8"),
		append(webFrame(webBinary&^webFin, body(call(8, "x"))[:5]), webFrame(webFin, body(call(8, "x"))[5:])...),
		webFrame(webText|webRsv1, small(`[3,9,"echo:","e","`+strings.Repeat("again ", 200)+`"]`)),
	}}
}

var hellos = [4][]byte{helloFrame("ann"), []byte(`[1,{"v":1,"name":"ann"}]` + "\n"), []byte("hello ann\n"),
	append(webRequest(deflateOffer), webFrame(webText, webHello)...)}

// heavy contains bytes that are difficult for decoders.
var heavy = []byte{0x00, 0x80, 0x81, 0x8f, 0x90, 0x91, 0x9f, 0xc1, 0xc4, 0xc6, 0xc7, 0xc9, 0xca, 0xcb, 0xcf, 0xd3, 0xd6, 0xd9, 0xdb, 0xdc,
	0xdd, 0xde, 0xdf, 0xff,
	'[', ']', '{', '"', '\\', ',', '\n', ' ', '0', '-', 'e'}

// spoil applies up to three random mutations to b. It may splice in bytes of other.
func spoil(r *rand.Rand, b []byte, other []byte) []byte {
	for range 1 + r.IntN(3) {
		if len(b) == 0 {
			return append(b, other...)
		}

		at := r.IntN(len(b))
		switch r.IntN(8) {
		case 0:
			b[at] ^= 1 << r.IntN(8)
		case 1, 2:
			b[at] = heavy[r.IntN(len(heavy))]
		case 3:
			b = b[:at]
		case 4:
			b = append(b[:at], b[min(len(b), at+1+r.IntN(8)):]...)
		case 5:
			b = append(b[:at:at], append(bytes.Repeat(heavy[r.IntN(len(heavy)):][:1], 1+r.IntN(24)), b[at:]...)...)
		case 6:
			b = append(b[:at:at], other[r.IntN(len(other)):]...)
		case 7:
			b = append(b, b[at:]...)
		}
	}
	return b
}

// sink is a transport that returns its bytes in one or a few pieces.
type sink struct {
	in    []byte
	piece int
	wrote []byte
	over  bool
}

func (p *sink) read(b []byte) (int, error) {
	n := copy(b[:min(len(b), p.piece)], p.in)
	p.in = p.in[n:]
	if n == 0 {
		return 0, errAgain
	}
	return n, nil
}
func (p *sink) write(b []byte) (int, error) { p.wrote = append(p.wrote, b...); return len(b), nil }
func (p *sink) flushWhenWritable()          {}
func (p *sink) discardUnsentOnClose()       {}
func (p *sink) limitUnsentBytes()           {}
func (p *sink) wakeReader()                 {}
func (p *sink) queryTCPState() tcpState     { return tcpState{} }
func (*sink) hasUnreadInput() bool          { return false }
func (p *sink) closeWrite()                 {}
func (p *sink) close()                      { p.over = true }

// breed feeds connections with damaged frames until all goroutines together have fed enough. It returns what went wrong, or "".
func breed(seed, worker uint64, fed *atomic.Int64, enough int64, known [4][][]byte) string {
	h := &strict{}
	s, err := newInFakeTime(Options{Listener: noListener{}, Words: testWords}, h)
	if err != nil {
		return err.Error()
	}

	r := rand.New(rand.NewPCG(seed, worker))
	buf := make([]byte, 4096)
	var script, spare []byte
	from := newCompactAddr(netip.MustParseAddrPort("127.0.0.1:1"))
	p := &sink{}
	for fed.Load() < enough {
		dialect := r.IntN(5) % 4 // the binary dialect gets twice as many
		list := known[dialect]
		script = append(script[:0], hellos[dialect]...)
		n := 1 + r.IntN(6)
		for range n {
			spare = append(spare[:0], list[r.IntN(len(list))]...)
			b := spoil(r, spare, list[r.IntN(len(list))])
			if dialect == 0 && r.IntN(4) > 0 && len(b) >= 4 { // with the right length in front, the body is checked too
				binary.BigEndian.PutUint32(b, uint32(len(b)-4))
			}
			script = append(script, b...)
		}

		*h = strict{}
		*p = sink{in: script, piece: 1 + r.IntN(len(script)), wrote: p.wrote[:0]}
		c := &Conn{id: 1, srv: s, transport: p, remote: from}
		for c.stage == stageOpen && len(p.in) > 0 {
			c.serveOnce(buf, true)
		}

		c.abort(ReasonStopped)
		for i := 0; c.serveOnce(buf, true) != serveClosed; i++ {
			if i > 100 {
				return "the connection does not close after abort"
			}
		}

		if !p.over || h.state == 1 || h.state == 2 || c.partial != nil || c.sendQueue != nil {
			return "the connection is not fully closed and released"
		}

		for w := p.wrote; dialect == 0 && len(w) > 0; {
			k := frameLen(w)
			if len(w) < 4+k || wire.CheckFrame(w[4:4+k]) != nil {
				return "the server wrote an invalid frame"
			}
			w = w[4+k:]
		}
		fed.Add(int64(n))
	}
	return ""
}

// TestMutations feeds damaged frames in all dialects, ten million in the full tier. Nothing panics, the handler gets only well-formed
// frames, every connection ends, and memory does not grow.
func TestMutations(t *testing.T) {
	tier.SkipUnderRace(t, "it takes too long")
	firstTransportOnly(t) // it has a transport of its own
	seed := tier.Seed(t)
	mutations := tier.Pick[int64](100_000, 100_000, 10_000_000)
	known := species()
	var fed atomic.Int64
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	begun := time.Now()

	var wg sync.WaitGroup
	for lane := range uint64(runtime.GOMAXPROCS(0)) {
		wg.Go(func() {
			defer func() {
				if e := recover(); e != nil {
					t.Errorf("seed %d, worker %d: panic: %v", seed, lane, e)
				}
			}()
			if wrong := breed(seed, lane, &fed, mutations, known); wrong != "" {
				t.Errorf("seed %d, worker %d: %s", seed, lane, wrong)
			}
		})
	}

	stop := make(chan struct{})
	go func() {
		tick := time.NewTicker(time.Minute)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				t.Logf("%d of %d frames after %v", fed.Load(), mutations, time.Since(begun).Round(time.Second))
			}
		}
	}()

	wg.Wait()
	close(stop)
	runtime.GC()
	runtime.ReadMemStats(&after)

	if grown := int64(after.HeapInuse) - int64(before.HeapInuse); grown > 16<<20 {
		t.Errorf("heap growth = %d MiB, want at most 16", grown>>20)
	}

	each := (after.TotalAlloc - before.TotalAlloc) / uint64(max(fed.Load(), 1))
	if each > 16<<10 {
		t.Errorf("allocated per frame = %d bytes, want at most 16 KiB", each)
	}
	t.Logf("%d frames in %v, %d bytes allocated for each", fed.Load(), time.Since(begun).Round(time.Millisecond), each)
}
