package gateway

import (
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	ownerA = envelope.NodeID{Name: "a", Boot: 1}
	ownerB = envelope.NodeID{Name: "b", Boot: 2}
)

func calls(refs ...uint64) []byte {
	var b []byte
	for _, r := range refs {
		b = wire.AppendCall(b, r, "echo:", "e", nil)
	}
	return b
}

func replies(refs ...uint64) []byte {
	var b []byte
	for _, r := range refs {
		b = wire.AppendReply(b, r, nil)
	}
	return b
}

func openRefs(f *openCalls) []uint64 {
	var refs []uint64
	for _, c := range f.open {
		refs = append(refs, c.ref)
	}
	return refs
}

func TestOpenCalls_TrackedUntilReply(t *testing.T) {
	var f openCalls
	now := time.Now()
	refuse := func([]byte) { t.Fatal("a call was rejected") }
	batch := calls(1, 0, 2, 3)
	if got := f.admitBytes(now, batch, refuse); string(got) != string(batch) {
		t.Fatal("admitCalls changed the batch")
	}
	if got := openRefs(&f); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Fatalf("open refs = %v, want [1 2 3] without the cast", got)
	}
	if got := f.closeAnsweredCalls(replies(2)); string(got) != string(replies(2)) {
		t.Fatal("closeAnsweredCalls dropped the reply to an open call")
	}
	if got := openRefs(&f); !slices.Equal(got, []uint64{1, 3}) {
		t.Fatalf("open refs = %v, want [1 3]", got)
	}
	for i := range f.open {
		f.open[i].wasResent = true // sent to a second owner
	}

	push := wire.AppendPush(nil, "chat:lobby", 7, "said", nil)
	mixed := append(append(replies(1), push...), replies(3)...)
	if got := f.closeAnsweredCalls(mixed); string(got) != string(mixed) {
		t.Fatal("closeAnsweredCalls dropped a first reply or a push")
	}
	if got := f.closeAnsweredCalls(mixed); string(got) != string(push) {
		t.Fatal("closeAnsweredCalls with duplicate replies did not return only the push")
	}

	f.admitBytes(now, calls(3), refuse) // the client itself retries the call
	if got := f.closeAnsweredCalls(replies(3)); string(got) != string(replies(3)) {
		t.Fatal("closeAnsweredCalls dropped the reply to the client's retry")
	}
	if len(f.open) != 0 || f.bytes != 0 {
		t.Fatalf("open refs = %v with %d bytes, want none", openRefs(&f), f.bytes)
	}
}

func TestOpenCalls_BoundsCount(t *testing.T) {
	var f openCalls
	var refused []uint64
	refuse := func(frame []byte) {
		c, _ := wire.ParseCall(frame[4:])
		refused = append(refused, c.Ref)
	}
	for ref := uint64(1); ref <= maxOpenCalls; ref++ {
		f.admitBytes(time.Now(), calls(ref), refuse)
	}

	batch := calls(1000, 0, 1001)
	before := slices.Clone(batch)
	got := f.admitBytes(time.Now(), batch, refuse)
	if !slices.Equal(refused, []uint64{1000, 1001}) || string(got) != string(calls(0)) {
		t.Fatalf("rejected refs = %v, admitted = %d bytes, want [1000 1001] and only the cast", refused, len(got))
	}
	if string(batch) != string(before) {
		t.Fatal("admitCalls modified the caller's buffer")
	}
}

// One call stays open while thousands after it complete. The open call must not retain their memory, nor lose its own frame.
func TestOpenCalls_BoundsMemory(t *testing.T) {
	var f openCalls
	now := time.Now()
	refuse := func([]byte) { t.Fatal("a call was rejected") }
	f.admitBytes(now, calls(1, 2), refuse)
	f.closeAnsweredCalls(replies(1))

	last := uint64(2)
	for range 2000 {
		f.admitBytes(now, calls(last+1, last+2, last+3), refuse)
		f.closeAnsweredCalls(replies(last+1, last+3))
		if last > 2 {
			f.closeAnsweredCalls(replies(last))
		}
		last += 2 // the call stays open until the next but one read
		f.closeAnsweredCalls(replies(last + 1))
	}

	if n := cap(f.buf.frames); n > 4*maxPooled {
		t.Errorf("buffer capacity = %d bytes for %d open calls, want at most 4*maxPooled", n, len(f.open))
	}
	if n := cap(f.buf.list); n > 64 {
		t.Errorf("list capacity = %d for %d open calls, want at most 64", n, len(f.open))
	}

	want := string(calls(openRefs(&f)...))
	if got := f.collectAll()[0].frames; string(got) != want || len(want) == 0 {
		t.Errorf("collectAll = %q, want %q", got, want)
	}
}

func TestCall_RetryKeepsAge(t *testing.T) {
	var c openCalls
	first := time.Now()
	now := first.Add(timing.CallWithoutOwner + time.Second)
	c.admitBytes(first, calls(1, 2), nil)
	c.markUnsent(0)
	c.expireOldCalls(now, timing.CallWithoutOwner, func(uint64) {})

	if c.isIdle(now) || !c.isIdle(now.Add(timing.RetryGrace)) {
		t.Error("isIdle is wrong after calls timed out, want false until timing.RetryGrace has passed")
	}

	c.admitBytes(now, wire.AppendCall(calls(1), 2, "echo:", "another", nil), nil)
	if all := c.collectAll(); len(all) != 2 || !all[0].received.Equal(first) || !all[1].received.Equal(now) {
		t.Errorf("collectAll = %v, want the original time for the retry and a new time for the other call", all)
	}
}

func TestOpenCalls_KeepsRepeatedRefOnce(t *testing.T) {
	var open openCalls
	for range 2 {
		open.admitBytes(time.Now(), calls(7, 7, 3, 7, 3), func([]byte) { t.Error("a call was rejected") })
	}
	if got, want := openRefs(&open), []uint64{7, 3}; !slices.Equal(got, want) {
		t.Errorf("open refs = %v, want %v", got, want)
	}

	open.closeAnsweredCalls(replies(3, 7))
	if !open.isIdle(time.Now()) {
		t.Errorf("open refs = %v after one reply to each, want none", openRefs(&open))
	}
}

func TestOpenCalls_ClientCannotBackdateCall(t *testing.T) {
	first := time.Now()
	later := first.Add(5 * time.Second)
	for name, delay := range map[string]func(*openCalls){
		"behind a slow login": func(c *openCalls) { c.resetAges(later) },
		"by a retry after a reply": func(c *openCalls) {
			c.collectAll()
			c.closeAnsweredCalls(replies(1))
			c.admitBytes(later, calls(1), nil)
		},
	} {
		var open openCalls
		open.admitBytes(first, calls(1), nil)
		delay(&open)
		if got := open.collectAll()[0].received; !got.Equal(later) {
			t.Errorf("%s: the call is backdated by %v, want 0", name, later.Sub(got))
		}
	}
}

func (c *openCalls) collectAll() []callBatch {
	c.markAllLost()
	return c.collectBacklog()
}

func (c *openCalls) admitBytes(now time.Time, frames []byte, refuse func([]byte)) (admitted []byte) {
	read := cutRead(frames)
	defer read.release()
	c.admitCalls(now, read, refuse)
	return read.data
}

func TestClientRead_FindsFramesAfterDrop(t *testing.T) {
	got := cutRead(calls(1, 300, 0, 1, 2))
	got.dropCalls([]uint64{1})
	if want := cutRead(calls(300, 0, 2)); !slices.Equal(got.data, want.data) || !slices.Equal(got.frames, want.frames) {
		t.Errorf("read = %v after dropping ref 1, want %v", got, want)
	}
}

func BenchmarkOpenCalls(b *testing.B) {
	var open openCalls
	now := time.Now()
	in := calls(1, 2, 3, 4)
	out := replies(1, 2, 3, 4)
	b.ReportAllocs()
	for b.Loop() {
		open.admitBytes(now, in, nil)
		open.closeAnsweredCalls(out)
	}
}
