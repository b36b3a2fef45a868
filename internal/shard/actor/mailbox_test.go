package actor

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

func TestMailbox_Holds1024PerReceiver(t *testing.T) {
	m := NewMailbox[int]()
	for i := range PerReceiver.Value() {
		if err := m.Put(i, 7); err != nil {
			t.Fatalf("Put of item %d = %v, want nil", i, err)
		}
	}

	if err := m.Put(0, 7); !errors.Is(err, ErrFull) {
		t.Fatalf("Put of item 1,025 for one receiver = %v, want ErrFull", err)
	}
	if err := m.Put(0, 8); err != nil {
		t.Fatalf("Put for another receiver = %v, want nil", err)
	}

	batch, _ := m.Take(nil, nil)
	if err := m.Put(0, 7); !errors.Is(err, ErrFull) {
		t.Fatalf("Put while the batch is being handled = %v, want ErrFull", err)
	}
	if err := m.Put(0, 8); err != nil {
		t.Fatal(err)
	}
	if _, ok := m.Take(batch, nil); !ok {
		t.Fatal("Take = false on an open mailbox, want true")
	}
	if err := m.Put(0, 7); err != nil {
		t.Fatalf("Put after the batch was returned = %v, want nil", err)
	}
}

func TestMailbox_BoundedAcrossReceivers(t *testing.T) {
	m := NewMailbox[struct{}]()
	taken := 0
	for h := uint64(0); ; h++ {
		if err := m.Put(struct{}{}, h); err != nil {
			if !errors.Is(err, ErrFull) {
				t.Fatal(err)
			}
			break
		}
		taken++
	}

	if taken != PerMailbox.Value() || m.Len() != PerMailbox.Value() {
		t.Fatalf("accepted = %d, Len = %d; want %d", taken, m.Len(), PerMailbox.Value())
	}
	if err := m.PutAlways(struct{}{}); err != nil {
		t.Fatalf("PutAlways on a full mailbox = %v, want nil", err)
	}
}

// The counters are 16 bits wide. Items that the node sends to itself must neither overflow them nor use up a receiver's quota.
func TestMailbox_InternalItemsUseNoQuota(t *testing.T) {
	m := NewMailbox[int]()
	for range 1<<16 + 5 {
		if err := m.PutAlways(1); err != nil {
			t.Fatal(err)
		}
	}

	for range PerReceiver.Value() {
		if err := m.Put(2, 0); err != nil {
			t.Fatal(err)
		}
	}

	if err := m.Put(2, 0); !errors.Is(err, ErrFull) {
		t.Fatalf("Put beyond the quota = %v, want ErrFull", err)
	}

	batch, _ := m.Take(nil, nil)
	if len(batch) != 1<<16+5+PerReceiver.Value() {
		t.Fatalf("batch size = %d, want %d", len(batch), 1<<16+5+PerReceiver.Value())
	}
}

func TestMailbox_PrivateHasOneQuota(t *testing.T) {
	m := NewPrivateMailbox[int]()
	for i := range PerReceiver.Value() {
		if err := m.Put(i, uint64(i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Put(0, 99); !errors.Is(err, ErrFull) {
		t.Fatalf("Put beyond the quota = %v, want ErrFull", err)
	}
}

func TestTake_WaitsForItemAlarmOrClose(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		m := NewMailbox[int]()
		type took struct {
			n  int
			ok bool
		}
		got := make(chan took)
		alarm := make(chan time.Time)
		go func() {
			for {
				b, ok := m.Take(nil, alarm)
				got <- took{len(b), ok}
				if !ok {
					return
				}
			}
		}()

		synctest.Wait()
		select {
		case r := <-got:
			t.Fatalf("Take on an empty mailbox = %v, want it to block", r)
		default:
		}

		alarm <- time.Now()
		if r := <-got; r != (took{0, true}) {
			t.Fatalf("Take after the alarm = %v, want {0 true}", r)
		}
		if err := m.Put(1, 1); err != nil {
			t.Fatal(err)
		}
		if r := <-got; r != (took{1, true}) {
			t.Fatalf("Take after Put = %v, want {1 true}", r)
		}

		m.Close()
		for r := range got {
			if r.n != 0 {
				t.Fatalf("Take after Close = %v, want no items", r)
			}
			if !r.ok {
				return
			}
		}
	})
}

func TestMailbox_DrainsAfterClose(t *testing.T) {
	m := NewMailbox[int]()
	_ = m.Put(1, 1)
	if m.CloseIfEmpty() {
		t.Fatal("CloseIfEmpty = true with a queued item, want false")
	}

	_ = m.Put(2, 1)
	m.Close()
	if err := m.Put(3, 1); !errors.Is(err, ErrClosed) {
		t.Fatalf("Put after Close = %v, want ErrClosed", err)
	}
	if err := m.PutAlways(3); !errors.Is(err, ErrClosed) {
		t.Fatalf("PutAlways after Close = %v, want ErrClosed", err)
	}

	b, ok := m.Take(nil, nil)
	if !ok || len(b) != 2 {
		t.Fatalf("Take after Close = %v, %v; want [1 2], true", b, ok)
	}
	if b, ok = m.Take(b, nil); ok || len(b) != 0 {
		t.Fatalf("Take after the last item = %v, %v; want [], false", b, ok)
	}

	empty := NewMailbox[int]()
	if !empty.CloseIfEmpty() {
		t.Fatal("CloseIfEmpty = false on an empty mailbox, want true")
	}
	if err := empty.Put(1, 1); !errors.Is(err, ErrClosed) {
		t.Fatalf("Put after CloseIfEmpty = %v, want ErrClosed", err)
	}
}

// An idle worker that exits must not lose an item that arrives at the same time.
func TestCloseIfEmpty_LosesNoItem(t *testing.T) {
	for range 3000 {
		m := NewPrivateMailbox[int]()
		put := make(chan int)
		go func() {
			n := 0
			for m.Put(1, 0) == nil {
				n++
			}
			put <- n
		}()

		taken := 0
		var b []int
		for !m.CloseIfEmpty() {
			b, _ = m.Take(b, nil)
			taken += len(b)
		}
		if n := <-put; n != taken || m.Len() != 0 {
			t.Fatalf("%d items put and %d taken, want equal counts and an empty mailbox", n, taken)
		}
	}
}

func TestMailbox_PreservesOrderPerSender(t *testing.T) {
	type item struct{ sender, n int }
	const senders, each = 8, 20000
	m := NewMailbox[item]()
	var wg sync.WaitGroup
	var refused [senders]int
	for s := range senders {
		wg.Go(func() {
			for n := range each {
				if m.Put(item{s, n}, uint64(s)) != nil {
					refused[s]++
				}
			}
		})
	}

	go func() { wg.Wait(); m.Close() }()
	var last, seen [senders]int
	for s := range last {
		last[s] = -1
	}

	var batch []item
	for ok := true; ok; {
		batch, ok = m.Take(batch, nil)
		for _, it := range batch {
			if it.n <= last[it.sender] {
				t.Fatalf("sender %d: item %d follows %d, want ascending order", it.sender, it.n, last[it.sender])
			}
			last[it.sender] = it.n
			seen[it.sender]++
		}
	}

	for s := range senders {
		if seen[s]+refused[s] != each {
			t.Errorf("sender %d: %d delivered and %d rejected, want %d in total", s, seen[s], refused[s], each)
		}
	}
}

// The mailbox behaves like a plain list.
func TestMailboxModel(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		m := NewMailbox[int]()
		var want, out []int
		var next int
		closed := false
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				next++
				err := m.Put(next, rapid.Uint64Range(0, 3).Draw(t, "hash"))
				if (err != nil) != closed {
					t.Fatalf("Put = %v with closed = %v, want an error only if closed", err, closed)
				}
				if err == nil {
					want = append(want, next)
				}
			},
			"take": func(t *rapid.T) {
				fired := make(chan time.Time, 1)
				fired <- time.Time{}
				b, ok := m.Take(out, fired)
				if ok != (!closed || len(want) > 0) || len(b) != len(want) {
					t.Fatalf("Take = %v, %v; want %v (closed = %v)", b, ok, want, closed)
				}
				for i := range b {
					if b[i] != want[i] {
						t.Fatalf("Take = %v, want %v", b, want)
					}
				}
				out = b
				want = want[:0]
			},
			"close": func(t *rapid.T) {
				if rapid.IntRange(0, 9).Draw(t, "really") == 0 {
					m.Close()
					closed = true
				}
			},
			"": func(t *rapid.T) {
				if m.Len() != len(want) {
					t.Fatalf("Len = %d, want %d", m.Len(), len(want))
				}
			},
		})
	})
}

func BenchmarkMailboxPutTake(b *testing.B) {
	b.ReportAllocs()
	m := NewMailbox[[32]uint64]()
	var it [32]uint64
	var batch [][32]uint64
	for i := 0; i < b.N; {
		for range 64 {
			if err := m.Put(it, uint64(i)); err != nil {
				b.Fatal(err)
			}
			i++
		}
		batch, _ = m.Take(batch, nil)
	}
}

func TestMailbox_DoesNotAllocate(t *testing.T) {
	m := NewMailbox[[32]uint64]()
	var it [32]uint64
	var batch [][32]uint64
	round := func() {
		for i := range 64 {
			_ = m.Put(it, uint64(i))
		}
		batch, _ = m.Take(batch, nil)
	}

	round()
	round()
	if n := testing.AllocsPerRun(100, round); n != 0 {
		t.Fatalf("%v allocations in 64 puts and a take, want 0", n)
	}
}

func TestMailbox_ByteLimitRejectsHeavyUsers(t *testing.T) {
	const large, small, maxBytes = 10_000, 100, 25_000
	box := NewMailbox[int]()
	count := func(receiver uint64, bytes int) (n int) {
		for box.PutSized(0, receiver, bytes, maxBytes) == nil {
			n++
		}
		return n
	}

	if first, other, quiet := count(1, large), count(2, large), count(3, small); first != 3 || other != 0 || quiet != fewItems {
		t.Errorf("PutSized accepted %d and %d large items and %d small ones, want 3, 0 and %d", first, other, quiet, fewItems)
	}

	batch, _ := box.Take(nil, nil)
	if count(2, large) != 0 {
		t.Error("PutSized ignores the bytes of the batch that is being handled")
	}
	_ = box.PutAlways(0)
	box.Take(batch, nil)
	if count(2, large) != 3 {
		t.Error("PutSized still counts the bytes of a finished batch")
	}
}
