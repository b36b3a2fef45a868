package listener

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// valve is a transport whose kernel buffer accepts a given number of bytes.
type valve struct {
	tape
	room       int
	ackedBytes uint64
}

func (v *valve) queryTCPState() tcpState { return tcpState{ackedBytes: v.ackedBytes} }

func (v *valve) write(b []byte) (int, error) {
	n := min(len(b), v.room)
	v.room -= n
	v.wrote = append(v.wrote, b[:n]...)
	return n, nil
}

// stuck returns a connection whose client does not read. Only the rest of one push is queued.
func stuck(t testing.TB, outbox int) (*Conn, *valve) {
	t.Helper()
	s, err := newInFakeTime(Options{Listener: noListener{}, SendQueueBytes: outbox}, &mirror{})
	if err != nil {
		t.Fatal(err)
	}

	v := &valve{room: 1 << 20}
	c := &Conn{srv: s, transport: v}
	if !c.dispatchInputByDialect(helloFrame("ann")) || phase(c.phase.Load()) != phaseLive {
		t.Fatal("the connection is not live after HELLO")
	}

	v.wrote = nil
	v.room = 5
	c.Send(numbered(1))
	if c.queuedBytes() != len(numbered(1))-5 {
		t.Fatalf("queuedBytes = %d, want one push minus 5 bytes", c.queuedBytes())
	}
	return c, v
}

// numbered returns a push of a stream, with this offset.
func numbered(offset uint64) []byte {
	return wire.AppendPush(nil, "chat:x", offset, "said", part.EmptyMap)
}

// pushed sends a push that belongs to no stream and contains the number n.
func (c *Conn) pushed(class part.Class, topic, key string, n int) {
	f := wire.AppendPush(nil, topic, 0, key, wire.AppendInt(nil, int64(n)))
	c.Push(f, []envelope.Mark{{End: len(f), Class: class, Topic: topic, Key: key}})
}

// open flushes the send queue and returns what the client receives: the offset of each stream push, and the topic, event and number of
// each other push.
func (v *valve) open(t testing.TB, c *Conn) (got []string) {
	t.Helper()
	v.room = 1 << 30
	if !c.flushSendQueue() || c.blocked.Load() || c.sendQueue != nil {
		t.Fatal("the send queue is not empty after a flush")
	}
	return heard(t, v.wrote)
}

func heard(t testing.TB, b []byte) (got []string) {
	t.Helper()
	for len(b) >= 4 {
		n := 4 + int(binary.BigEndian.Uint32(b))
		p, ok := wire.ParsePush(b[4:n])
		if !ok {
			t.Fatalf("frame = % x, want PUSH", b[:n])
		}
		b = b[n:]
		if p.Offset > 0 {
			got = append(got, fmt.Sprint(p.Offset))
			continue
		}
		cur := wire.NewCursor(p.Payload)
		number, _ := cur.Int()
		got = append(got, fmt.Sprintf("%s/%s=%d", p.Topic, p.Event, number))
	}

	if len(b) > 0 {
		t.Fatalf("the output ends with a partial frame: % x", b)
	}
	return got
}

func want(t testing.TB, got []string, what string) {
	t.Helper()
	if s := strings.Join(got, " "); s != what {
		t.Fatalf("received pushes = %s, want %s", s, what)
	}
}

// Of ClassLatest pushes, only the newest of each topic and key waits, at the end of the queue. Everything else keeps its order.
func TestSendQueue_Conflates(t *testing.T) {
	c, v := stuck(t, 1<<16)
	c.pushed(part.ClassLatest, "a", "n", 1)
	c.Send(numbered(2))
	c.pushed(part.ClassLatest, "a", "m", 2)
	c.pushed(part.ClassLatest, "b", "n", 3)
	c.pushed(part.ClassLatest, "a", "n", 4)
	c.Send(numbered(3))
	c.pushed(part.ClassLatest, "b", "n", 5)
	c.pushed(part.ClassKept, "a", "n", 6)
	f := append(numbered(4), numbered(5)...) // these are before the marked push
	f = append(wire.AppendPush(f, "a", 0, "m", wire.AppendInt(nil, 7)), numbered(6)...)
	c.Push(f, []envelope.Mark{{Start: 2 * len(numbered(4)), End: len(f) - len(numbered(6)), Class: part.ClassLatest, Topic: "a", Key: "m"}})
	want(t, v.open(t, c), "1 2 a/n=4 3 b/n=5 a/n=6 4 5 a/m=7 6")

	if n := value(t, c.srv.metrics.dropped[dropConflated]); n != 3 {
		t.Errorf("conflated pushes = %v, want 3", n)
	}

	c.pushed(part.ClassLatest, "a", "n", 8) // nothing waits, so this push is sent at once
	if c.sendQueue != nil {
		t.Error("a send queue is allocated for a client that keeps up")
	}
}

// Droppable pushes may fill half of the send queue, to the byte. When more than that would wait, they are dropped, and only they.
// Everything else may fill the whole send queue. One byte more closes the connection.
func TestSendQueue_DropsDroppableFirst(t *testing.T) {
	const bound = 8 << 10
	size := len(wire.AppendPush(nil, "a", 0, "n", wire.AppendInt(nil, 1))) + markCost
	for _, over := range []int{0, 1} {
		c, v := stuck(t, bound)
		filler := bound/2 - c.queuedBytes() - 2*size + over
		c.Send(pushOf(filler))
		c.pushed(part.ClassDroppable, "a", "n", 1)
		c.pushed(part.ClassDroppable, "a", "n", 2)

		dropped := value(t, c.srv.metrics.dropped[dropDroppable])
		if dropped != float64(over) || c.queuedBytes() != bound/2+over-over*size {
			t.Fatalf("%d bytes over half the limit: dropped = %v, queuedBytes = %d, want only the excess push dropped",
				over, dropped, c.queuedBytes())
		}

		c.pushed(part.ClassLatest, "a", "n", 3)
		if n := value(t, c.srv.metrics.dropped[dropDroppable]); n != 2 {
			t.Fatalf("dropped pushes = %v after a ClassLatest push, want 2", n)
		}

		c.Send(pushOf(bound - c.queuedBytes()))
		if c.isClosing() || c.queuedBytes() != bound {
			t.Fatalf("queuedBytes = %d, want %d on an open connection; closeInfo = %+v", c.queuedBytes(), bound, c.closeInfo)
		}

		c.pushed(part.ClassDroppable, "a", "n", 4)
		c.pushed(part.ClassLatest, "a", "n", 5) // as long as the one that it replaces
		if c.isClosing() {
			t.Fatalf("pushes that need no extra space closed the connection: %+v", c.closeInfo)
		}
		if over == 0 {
			want(t, v.open(t, c), "1 2 2 a/n=5")
			continue
		}

		c.Send(numbered(9))
		if !c.isClosing() || c.closeInfo.reason != ReasonSlowConsumer {
			t.Fatal("a send queue overflow did not close the connection as a slow consumer")
		}
	}

	c, _ := stuck(t, bound)
	for i := range bound {
		c.pushed(part.ClassLatest, "a", fmt.Sprint(i), i)
	}
	if !c.isClosing() || c.closeInfo.reason != ReasonSlowConsumer {
		t.Fatal("an overflow with distinct keys did not close the connection as a slow consumer")
	}
}

// pushOf returns a push of the stream with n bytes.
func pushOf(n int) []byte {
	for text := n; ; text-- {
		if f := wire.AppendPush(nil, "chat:x", 2, "said", wire.AppendBin(nil, make([]byte, text))); len(f) == n {
			return f
		}
	}
}

// Random pushes are sent while the kernel sometimes takes bytes and sometimes does not. The client gets everything in order. No push of
// the stream is missing, the last ClassLatest push is there, and all others were counted as dropped.
func TestSendQueue_RandomReads(t *testing.T) {
	for seed := range tier.Seeds(t, 200, 0) {
		r := rand.New(rand.NewPCG(seed, 3))
		c, v := stuck(t, 1<<20)
		order := map[string]int{"1": 0}
		sent := []string{"1"}
		last := map[string]string{}
		for i := 2; i < 400; i++ {
			what := fmt.Sprint(i)
			topic := string(rune('a' + r.IntN(2)))
			key := string(rune('m' + r.IntN(3)))
			switch r.IntN(5) {
			case 0, 1:
				c.Send(numbered(uint64(i)))
			case 2, 3:
				c.pushed(part.ClassLatest, topic, key, i)
				what = fmt.Sprintf("%s/%s=%d", topic, key, i)
				last[topic+key] = what
			default:
				c.pushed(part.ClassDroppable, "d", "d", i)
				what = fmt.Sprintf("d/d=%d", i)
			}

			order[what] = i
			sent = append(sent, what)
			if r.IntN(10) == 0 {
				v.room += r.IntN(300)
				c.flushSendQueue()
			}

			if r.IntN(30) == 0 {
				v.room += 1 << 20
				c.flushSendQueue()
				v.room = 0
			}

			if c.sendQueue != nil {
				c.sendQueue.backlog.checkCounters(t)
			}
		}

		got := v.open(t, c)
		there := map[string]bool{}
		before := -1
		for _, what := range got {
			at, ok := order[what]
			if !ok || at <= before {
				t.Fatalf("seed %d: push %s arrived out of order, after push %d", seed, what, before)
			}
			there[what] = true
			before = at
		}

		for _, what := range sent {
			if !strings.Contains(what, "/") && !there[what] {
				t.Fatalf("seed %d: stream push %s is missing", seed, what)
			}
		}

		for _, what := range last {
			if !there[what] {
				t.Fatalf("seed %d: push %s, the latest of its key, is missing", seed, what)
			}
		}

		if n := value(t, c.srv.metrics.dropped[dropConflated]) + value(t, c.srv.metrics.dropped[dropDroppable]); int(n) != len(sent)-len(got) {
			t.Fatalf("seed %d: dropped = %v, want %d sent - %d received", seed, n, len(sent), len(got))
		}
	}
}

func TestWriteDeadline_NeedsOnlyProgress(t *testing.T) {
	for name, read := range map[string]func(c *Conn, v *valve, bytes int){
		"the kernel takes bytes": func(c *Conn, v *valve, bytes int) {
			v.room = bytes
			c.flushSendQueue()
		},
		"the kernel is full, and the client acknowledges bytes": func(_ *Conn, v *valve, bytes int) { v.ackedBytes += uint64(bytes) },
	} {
		c, v := stuck(t, 256<<10)
		c.Send(pushOf(100 << 10))
		readFor := func(seconds, bytesPerSecond int) {
			for range seconds {
				c.srv.clock.skip(time.Second)
				read(c, v, bytesPerSecond)
				c.srv.enforceDeadlines(c, c.srv.clock.now())
			}
		}

		readFor(20, 4000)
		if c.isClosing() {
			t.Fatalf("%s: a client that reads 4 KB a second was closed", name)
		}
		readFor(5, 1)
		if !c.isClosing() || c.closeInfo.reason != ReasonSlowConsumer {
			t.Fatalf("%s: a client that reads a byte a second is not closed as a slow consumer after 5 s", name)
		}
	}
}

func TestWriteDeadline_FramesBridgeAStall(t *testing.T) {
	for name, tc := range map[string]struct {
		isInterleaved             bool
		pingSeconds, closedSecond int
		reason                    Reason
	}{
		"silent":          {isInterleaved: true, closedSecond: 30, reason: "idle"},
		"falls silent":    {isInterleaved: true, pingSeconds: 40, closedSecond: 70, reason: "idle"},
		"never reads":     {isInterleaved: true, pingSeconds: 1000, closedSecond: 120, reason: ReasonSlowConsumer},
		"not interleaved": {pingSeconds: 1000, closedSecond: 5, reason: ReasonSlowConsumer},
	} {
		c, _ := stuck(t, 256<<10)
		if tc.isInterleaved {
			c.Interleave()
		}

		second := 0
		for !c.isClosing() && second < 1000 {
			second++
			c.srv.clock.skip(time.Second + time.Microsecond) // just past a deadline
			if second%20 == 0 && second <= tc.pingSeconds {  // the libraries' keepalive
				c.dispatchInputByDialect(wire.AppendPing(nil, wire.AppendUint(nil, 1)))
			}
			c.srv.enforceDeadlines(c, c.srv.clock.now())
		}
		if second != tc.closedSecond || c.closeInfo.reason != tc.reason {
			t.Errorf("%s: closed as %v after %d s, want %v after %d s", name, c.closeInfo.reason, second, tc.reason, tc.closedSecond)
		}
	}
}

func TestIsBehind_CountsOnlyWhatDelaysTheTopic(t *testing.T) {
	c, _ := stuck(t, 256<<10)
	c.Interleave()
	large := wire.AppendPush(nil, "world:a", 0, "sync", wire.AppendStr(nil, strings.Repeat("x", maxBytesAhead)))
	c.Push(large, []envelope.Mark{{End: len(large), Class: part.ClassLatest, Topic: "world:a", Key: "feed"}})
	if c.IsBehind("world:a") {
		t.Error("IsBehind = true for a push that can be replaced")
	}

	c.Send(large)
	if own, other := c.IsBehind("world:a"), c.IsBehind("world:b"); !own || other {
		t.Errorf("IsBehind = %t, and %t for another topic, want true and false", own, other)
	}
}

// checkCounters checks that the queue's counters agree with its content.
func (q *sendBacklog) checkCounters(t testing.TB) {
	t.Helper()
	size := 0
	droppable := 0
	latest := 0
	for _, l := range append([]*topicQueue{&q.common}, q.topics...) {
		var prev *queueEntry
		before := size
		for p := l.head; p != nil; prev, p = p, p.next {
			size += p.accountedBytes()
			switch p.class {
			case part.ClassDroppable:
				droppable++
			case part.ClassLatest:
				latest++
				if q.latest[p.id] != p {
					t.Fatalf("queued entry %v is not in the latest index", p.id)
				}
			case part.ClassKept, part.ClassCorked:
			}
			if p.prev != prev || p.queue != l {
				t.Fatal("a queue entry has a wrong prev or queue pointer")
			}
		}

		if l.tail != prev || l.size != size-before {
			t.Fatalf("topic queue %q: size = %d, want %d and the last entry as its tail", l.topic, l.size, size-before)
		}
	}

	if size != q.size || droppable != q.droppable || latest != len(q.latest) {
		t.Fatalf("size, droppable, latest = %d, %d, %d, want %d, %d, %d", q.size, q.droppable, len(q.latest), size, droppable, latest)
	}
}

// Marked pushes allocate no memory, whether the client reads or not.
func TestMarks_DoNotAllocate(t *testing.T) {
	f := wire.AppendPush(nil, "a", 0, "n", part.EmptyMap)
	marks := []envelope.Mark{{End: len(f), Class: part.ClassLatest, Topic: "a", Key: "n"}}
	for _, reads := range []bool{true, false} {
		c, v := stuck(t, 1<<16)
		if reads {
			v.open(t, c)
			c.transport = &sinkhole{}
		}
		if n := testing.AllocsPerRun(1000, func() { c.Push(f, marks) }); n != 0 || reads != (c.sendQueue == nil) {
			t.Fatalf("client reads=%v: allocations = %v, want 0, and a send queue only if it does not read", reads, n)
		}
	}
}

// With a real socket, in each dialect and with TLS: a client that starts to read again gets the newest pushes and the whole stream.
func TestSlowClient_GetsLatest(t *testing.T) {
	for _, text := range []bool{false, true} {
		h := newEcho()
		s := start(t, h, slowOptions)
		p := dial(t, s)
		_ = p.tcp.SetReadBuffer(64 << 10)

		if text {
			p.send([]byte(`[1,{"v":1,"name":"ann"}]` + "\n"))
			p.line()
		} else {
			p.hello("ann")
		}

		c := h.only(t)
		n := 0
		for ; c.backlog() == 0; n++ {
			c.Send(wire.AppendPush(nil, "chat:x", uint64(n+1), "said", wire.AppendStr(nil, strings.Repeat("x", 2000))))
		}

		many := 0
		var outbox limit.Limit
		for ; value(t, s.metrics.dropped[dropConflated]) < 1000 || outbox.By == "" && many < 1e6; many++ { // until the kernel takes no more
			c.pushed(part.ClassLatest, "a", "count", many)
			outbox = s.Limits()[7] // read here, because the kernel may empty the send queue at any later moment
		}

		c.Send(numbered(uint64(n + 1)))
		if outbox.Name != "outbox_bytes" || outbox.By != "ann" || outbox.Used <= 0 || outbox.Used > 2*chunkSize {
			t.Fatalf("limit = %+v, want outbox_bytes with up to two chunks used by ann", outbox)
		}

		c.Goaway(protocol.CodeDraining, "", 0)
		next := func() string { return heard(t, whole(p.frame()))[0] }
		newest := fmt.Sprintf("a/count=%d", many-1)
		end := fmt.Sprint(n + 1)
		if text {
			next = p.line
			newest, end = fmt.Sprintf(`[5,"a",0,"count",%d]`, many-1), fmt.Sprintf(`[5,"chat:x",%d,"said",{}]`, n+1)
		}

		var got []string
		for len(got) == 0 || got[len(got)-1] != end {
			got = append(got, next())
		}
		if last := got[len(got)-2]; last != newest {
			t.Fatalf("last ClassLatest push = %s, want %s", last, newest)
		}
		if dropped := value(t, s.metrics.dropped[dropConflated]); int(dropped)+len(got) != n+many+1 {
			t.Fatalf("conflated = %v, want %d sent - %d received", dropped, n+many+1, len(got))
		}

		if text {
			p.line()
			p.expectEnd()
		} else {
			p.expectGoaway(protocol.CodeDraining)
		}
	}
}

// whole puts a frame's length in front of it again.
func whole(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}
