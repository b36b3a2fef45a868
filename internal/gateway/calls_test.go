package gateway

import (
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"gamed/internal/envelope"
	"gamed/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	ownerA = envelope.NodeID{Name: "a", Boot: 1}
	ownerB = envelope.NodeID{Name: "b", Boot: 2}
)

func calls(refs ...uint64) []byte {
	var b []byte
	for _, r := range refs {
		b = protocol.AppendCall(b, r, "echo:", "e", nil)
	}
	return b
}

func replies(refs ...uint64) []byte {
	var b []byte
	for _, r := range refs {
		b = protocol.AppendReply(b, r, nil)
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

func TestKeepsCallsUntilTheyAreAnswered(t *testing.T) {
	var f openCalls
	now := time.Now()
	refuse := func([]byte) { t.Fatal("refused") }
	batch := calls(1, 0, 2, 3)
	if got := f.admitCalls(now, batch, refuse); string(got) != string(batch) {
		t.Fatal("the batch was changed")
	}
	if got := openRefs(&f); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Fatalf("kept %v: casts must not be", got)
	}
	if got := f.closeAnsweredCalls(replies(2)); string(got) != string(replies(2)) {
		t.Fatal("an answer did not get through")
	}
	if got := openRefs(&f); !slices.Equal(got, []uint64{1, 3}) {
		t.Fatalf("open %v", got)
	}
	for i := range f.open {
		f.open[i].wasResent = true // sent to a second owner
	}

	push := protocol.AppendPush(nil, "chat:lobby", 7, "said", nil)
	mixed := append(append(replies(1), push...), replies(3)...)
	if got := f.closeAnsweredCalls(mixed); string(got) != string(mixed) {
		t.Fatal("first answers and pushes must get through")
	}
	if got := f.closeAnsweredCalls(mixed); string(got) != string(push) {
		t.Fatal("the second answers must not reach the client, the push must")
	}

	f.admitCalls(now, calls(3), refuse) // the client itself sends the call again
	if got := f.closeAnsweredCalls(replies(3)); string(got) != string(replies(3)) {
		t.Fatal("a call that the client sent again must be answered")
	}
	if len(f.open) != 0 || f.bytes != 0 {
		t.Fatalf("left: %v, %d bytes", openRefs(&f), f.bytes)
	}
}

func TestIsBounded(t *testing.T) {
	var f openCalls
	var refused []uint64
	refuse := func(frame []byte) {
		c, _ := protocol.ParseCall(frame[4:])
		refused = append(refused, c.Ref)
	}
	for ref := uint64(1); ref <= maxOpenCalls; ref++ {
		f.admitCalls(time.Now(), calls(ref), refuse)
	}

	batch := calls(1000, 0, 1001)
	before := slices.Clone(batch)
	got := f.admitCalls(time.Now(), batch, refuse)
	if !slices.Equal(refused, []uint64{1000, 1001}) || string(got) != string(calls(0)) {
		t.Fatalf("refused %v, %d bytes left of the batch", refused, len(got))
	}
	if string(batch) != string(before) {
		t.Fatal("the caller's bytes were changed")
	}
}

// TestMemoryIsBoundedByWhatIsOpen: one call has no answer, and thousands after it have. The open call must not keep their memory, nor lose
// its own frame.
func TestMemoryIsBoundedByWhatIsOpen(t *testing.T) {
	var f openCalls
	now := time.Now()
	refuse := func([]byte) { t.Fatal("refused") }
	f.admitCalls(now, calls(1, 2), refuse)
	f.closeAnsweredCalls(replies(1))

	last := uint64(2)
	for range 2000 {
		f.admitCalls(now, calls(last+1, last+2, last+3), refuse)
		f.closeAnsweredCalls(replies(last+1, last+3))
		if last > 2 {
			f.closeAnsweredCalls(replies(last))
		}
		last += 2 // the call stays open until the next but one read
		f.closeAnsweredCalls(replies(last + 1))
	}

	if n := cap(f.buf.frames); n > 4*maxPooled {
		t.Errorf("%d bytes for %d open calls", n, len(f.open))
	}
	if n := cap(f.buf.list); n > 64 {
		t.Errorf("a list of %d for %d open calls", n, len(f.open))
	}

	want := string(calls(openRefs(&f)...))
	if got := f.collectForResend()[0].frames; string(got) != want || len(want) == 0 {
		t.Errorf("sent again: %q, want %q", got, want)
	}
}

func TestCall_RetryKeepsAge(t *testing.T) {
	var c openCalls
	first := time.Now()
	now := first.Add(noOwnerTimeout + time.Second)
	c.admitCalls(first, calls(1, 2), nil)
	c.markUnsent(0)
	c.expireOldCalls(now, noOwnerTimeout, func(uint64) {})

	if c.isIdle(now) || !c.isIdle(now.Add(retryWindow)) {
		t.Error("a count must wait a moment for calls that were given up")
	}

	c.admitCalls(now, protocol.AppendCall(calls(1), 2, "echo:", "another", nil), nil)
	if all := c.collectForResend(); len(all) != 2 || !all[0].received.Equal(first) || !all[1].received.Equal(now) {
		t.Errorf("the same call must keep its time, and another one must not: %v", all)
	}
}

func TestOpenCalls_KeepsRepeatedRefOnce(t *testing.T) {
	var open openCalls
	for range 2 {
		open.admitCalls(time.Now(), calls(7, 7, 3, 7, 3), func([]byte) { t.Error("a call was rejected") })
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
			c.collectForResend()
			c.closeAnsweredCalls(replies(1))
			c.admitCalls(later, calls(1), nil)
		},
	} {
		var open openCalls
		open.admitCalls(first, calls(1), nil)
		delay(&open)
		if got := open.collectForResend()[0].received; !got.Equal(later) {
			t.Errorf("%s: the call counts as %v older", name, later.Sub(got))
		}
	}
}
