package listener

import (
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// noListener is a listener that never accepts a connection.
type noListener struct{}

func (noListener) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (noListener) Close() error              { return nil }
func (noListener) Addr() net.Addr            { return &net.TCPAddr{} }

// mirror is the cheapest echo handler. It replies to each CALL, with one write for all calls of one read. Each connection
// needs its own.
type mirror struct{ out []byte }

func (h *mirror) Hello(c *Conn, _ wire.Hello) { c.Welcome(welcomeFrame(c.Player())) }
func (h *mirror) Bye(c *Conn)                 { c.Close() }
func (h *mirror) Closed(*Conn, Reason)        {}
func (h *mirror) Frames(c *Conn, batch []byte) {
	h.out = h.out[:0]
	for len(batch) > 0 {
		n := frameLen(batch)
		if call, ok := wire.ParseCall(batch[4 : 4+n]); ok {
			h.out = wire.AppendReply(h.out, call.Ref, call.Payload)
		}
		batch = batch[4+n:]
	}
	c.Send(h.out)
}

// BenchmarkEcho measures a round trip over loopback, including the client, with n calls under way. One op is one call. Like all
// benchmarks here, it runs for each transport and with TLS, one after the other.
func BenchmarkEcho(b *testing.B) {
	for _, v := range []struct {
		name    string
		n, size int
	}{{"1", 1, 64}, {"16", 16, 64}, {"long", 1, 60_000}} {
		n := v.n
		b.Run(v.name, func(b *testing.B) {
			p := dial(b, start(b, &mirror{}, nil))
			_ = p.SetDeadline(noDeadline)
			p.hello("ann")
			text := strings.Repeat("x", v.size)
			b.SetBytes(int64(v.size))

			var out []byte
			for i := range uint64(n) {
				out = append(out, call(1000+i, text)...)
			}

			in := make([]byte, len(wire.AppendReply(nil, 1000, wire.AppendStr(nil, text)))*n)
			b.ReportAllocs()
			for i := 0; i < b.N; i += n {
				if _, err := p.Conn.Write(out); err != nil {
					b.Fatal(err)
				}
				if _, err := io.ReadFull(p.Conn, in); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkInput measures the listener's work on one read without the socket: 16 calls are checked and given to the handler.
func BenchmarkInput(b *testing.B) {
	s, err := New(Options{Listener: noListener{}, Rate: 1 << 30}, &mirror{})
	if err != nil {
		b.Fatal(err)
	}

	c := &Conn{srv: s, transport: &sinkhole{}}
	c.dispatchInputByDialect(helloFrame("ann"))
	var in []byte
	for i := range uint64(16) {
		in = append(in, call(1000+i, strings.Repeat("x", 64))...)
	}

	b.ReportAllocs()
	for i := 0; i < b.N; i += 16 {
		if !c.dispatchInputByDialect(in) {
			b.Fatal(c.closeInfo)
		}
	}
}

// BenchmarkPush measures a room's push to one member who reads.
func BenchmarkPush(b *testing.B) {
	s, err := New(Options{Listener: noListener{}}, &mirror{})
	if err != nil {
		b.Fatal(err)
	}

	f := wire.AppendPush(nil, "chat:x", 0, "count", wire.AppendInt(nil, 1000))
	for name, marks := range map[string][]envelope.Mark{"plain": nil,
		"latest": {{End: len(f), Class: part.ClassLatest, Topic: "chat:x", Key: "count"}}} {
		b.Run(name, func(b *testing.B) {
			c := &Conn{srv: s, transport: &sinkhole{}}
			c.dispatchInputByDialect(helloFrame("ann"))
			b.ReportAllocs()
			for b.Loop() {
				c.Push(f, marks)
			}
		})
	}
}

type sinkhole struct{ tape }

func (*sinkhole) write(b []byte) (int, error) { return len(b), nil }

// BenchmarkIdle measures the memory of an idle connection. It includes the client's share but not the kernel's memory.
func BenchmarkIdle(b *testing.B) {
	const n = 2000
	for range b.N {
		s := start(b, &mirror{}, nil)
		memory := func() (heap, stack uint64) {
			for range 5 { // each collection halves a stack at most
				runtime.GC()
			}
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			return m.HeapAlloc, m.StackInuse
		}

		heap0, stack0 := memory()
		conns := make([]net.Conn, n)
		for i := range conns {
			conn, err := net.Dial("tcp", s.Addr().String())
			if err != nil {
				b.Fatal(err)
			}
			conns[i] = conn
			if _, err := conn.Write(helloFrame("ann")); err != nil {
				b.Fatal(err)
			}
			if _, err := io.ReadFull(conn, make([]byte, len(welcomeFrame("ann")))); err != nil {
				b.Fatal(err)
			}
		}

		heap, stack := memory()
		b.ReportMetric(float64(heap-heap0)/n, "heapB/conn")
		b.ReportMetric(float64(stack-stack0)/n, "stackB/conn")
		b.ReportMetric(float64(unsafe.Sizeof(Conn{})), "B/Conn")

		for _, c := range conns {
			_ = c.Close()
		}
		testkit.Await(b, "all connections are closed", func() bool { return s.Count() == 0 })
	}
}
