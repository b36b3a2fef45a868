package shard

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

// leased is a set of workers whose lease the test revokes and renews.
type leased struct {
	*Workers
	t     *testing.T
	until atomic.Int64 // the lease's expiry, in ms since start
	start time.Time

	mu      sync.Mutex // guards what follows
	handled []uint64
	refused map[uint64]error
	woken   int
}

func startLeased(t *testing.T) *leased {
	l := &leased{t: t, start: time.Now(), refused: map[uint64]error{}}
	tr := newTrace()
	tr.handle = func(w *Worker, _ *probe, e *envelope.Envelope) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.handled = append(l.handled, e.Ref)
		if e.Ref == 1 {
			w.WakeAt(w.Now().Add(10 * time.Millisecond))
		}
	}

	tr.wake = func(*Worker, *probe) { l.mu.Lock(); defer l.mu.Unlock(); l.woken++ }
	opt := tr.options(Single)
	opt.HasLease = func(now time.Time) bool { return now.Sub(l.start).Milliseconds() < l.until.Load() }

	opt.Refuse = func(e *envelope.Envelope, reason error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.refused[e.Ref] = reason
	}

	l.Workers = NewWorkers(opt)
	return l
}

func (l *leased) grant(d time.Duration) { l.until.Store((time.Since(l.start) + d).Milliseconds()) }

func (l *leased) post(key string, ref uint64) {
	l.t.Helper()
	if err := l.Post(&envelope.Envelope{Kind: envelope.Cast, Key: key, Partition: PartitionOf(key), Ref: ref,
		Payload: []byte(strconv.FormatUint(ref, 10))}); err != nil {
		l.t.Fatal(err)
	}
}

// rung returns how often the entity was woken.
func (l *leased) rung() int {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.woken
}

// refusals returns the errors of the rejected messages, by ref.
func (l *leased) refusals() map[uint64]error {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.refused)
}

func (l *leased) want(what string, refs ...uint64) {
	l.t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.handled, refs) {
		l.t.Fatalf("%s: handled %v, want %v", what, l.handled, refs)
	}
}

func TestLease_MessagesQueueInOrderWithoutIt(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		l := startLeased(t)
		defer l.Close()

		l.grant(time.Second)
		l.post("chat/a", 1)
		l.want("with a lease", 1)
		l.until.Store(0)

		for ref := range uint64(20) {
			l.post("chat/a", 2+ref)
		}

		l.want("without", 1)
		ran := false
		if err := l.WithEntity("chat/a", func(*Worker, Entity) { ran = true }); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Second)
		synctest.Wait()
		if !ran {
			t.Fatal("WithEntity did not run without a lease, want it to run")
		}
		if l.rung() != 0 {
			t.Fatal("the entity was woken without a lease")
		}

		l.grant(time.Hour)
		time.Sleep(2 * leaseRetryInterval)
		l.post("chat/a", 22)
		var all []uint64
		for ref := range uint64(22) {
			all = append(all, ref+1)
		}

		l.want("with a lease again", all...)
		if n, got := l.rung(), l.refusals(); n != 1 || len(got) != 0 {
			t.Fatalf("wake-ups = %d, rejections = %v; want 1 and none", n, got)
		}
	})
}

func TestLease_ExpiryStopsBatch(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		l := startLeased(t)
		defer l.Close()

		block := make(chan struct{})
		if err := l.WithEntity("chat/a", func(*Worker, Entity) { <-block }); err != nil {
			t.Fatal(err)
		}

		synctest.Wait()
		looked := 0
		l.opt.HasLease = func(time.Time) bool { looked++; return looked == 1 } // expires after the first check
		for ref := range uint64(3 * messagesPerLeaseCheck) {
			l.post("chat/a", ref)
		}

		close(block)
		synctest.Wait()
		l.mu.Lock()
		defer l.mu.Unlock()

		if n := len(l.handled); n != messagesPerLeaseCheck-1 {
			t.Fatalf("messages handled before the next lease check = %d, want %d", n, messagesPerLeaseCheck-1)
		}
	})
}

// Messages that are parked for a partition go with it when it moves to another node. If the
// partition comes back, they must not reach the entity before its state does.
func TestParkedMessages_FollowPartition(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		l := startLeased(t)
		defer l.Close()

		var strayed []uint64
		l.opt.Reroute = func(e *envelope.Envelope) { strayed = append(strayed, e.Ref) }
		for ref := range uint64(6) {
			l.post([]string{"chat/a", "chat/b"}[ref%2], ref)
		}

		synctest.Wait()
		gone := PartitionOf("chat/a")
		l.Each(func(w *Worker) {
			w.Release(func(p uint16) bool { return p != gone }, func(NodeID) bool { return true }, true, func(string, uint16, *state.Change) {})
		}, nil)
		synctest.Wait()

		if !slices.Equal(strayed, []uint64{0, 2, 4}) {
			t.Fatalf("rerouted refs = %v, want [0 2 4]", strayed)
		}

		l.grant(time.Hour)
		time.Sleep(2 * leaseRetryInterval)
		l.want("with a lease again", 1, 3, 5)
	})
}

func TestParkedMessages_AreBoundedAndExpire(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		l := startLeased(t)
		defer l.Close()

		for ref := range uint64(actor.PerReceiver.Value() + 1) {
			l.post("chat/a", ref)
			synctest.Wait() // wait until they are out of the mailbox, which has its own limits
		}

		l.post("chat/b", 5000)
		synctest.Wait()
		if got := l.refusals(); len(got) != 1 || !errors.Is(got[uint64(actor.PerReceiver.Value())], actor.ErrFull) {
			t.Fatalf("rejections = %v, want only ErrFull for the message beyond the quota", got)
		}

		time.Sleep(timing.CallWithoutOwner + 2*leaseRetryInterval)
		synctest.Wait()
		if got := l.refusals(); len(got) != actor.PerReceiver.Value()+2 || !errors.Is(got[0], ErrNoOwner) {
			t.Fatalf("rejections after timing.CallWithoutOwner = %d, want %d, the first with ErrNoOwner", len(got), actor.PerReceiver.Value()+2)
		}

		l.grant(time.Hour)
		l.post("chat/a", 9999)
		l.want("with a lease again", 9999)
	})
}

func TestParkedCalls_RejectedTogetherPerClient(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		l := startLeased(t)
		defer l.Close()
		for i, key := range []string{"player/ann", "player/bob", "player/ann"} {
			if err := l.Post(&envelope.Envelope{Kind: envelope.Frames, Key: key, Partition: PartitionOf(key), Ref: uint64(i + 1)}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(timing.CallWithoutOwner/3 + leaseRetryInterval)
		}
		l.grant(time.Hour)
		time.Sleep(2 * leaseRetryInterval)
		l.want("after ann's first call was rejected", 2)
	})
}
