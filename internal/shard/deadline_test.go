package shard

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/testkit/tier"
)

// A call is not executed if its caller no longer waits. The remaining time travels with the call.
func TestDeadline_SkipsExpiredCall(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		refused := map[uint64]error{}
		begun := map[uint64]time.Duration{}
		tr := newTrace()
		tr.handle = func(_ *Worker, _ *probe, e *envelope.Envelope) {
			begun[e.Ref] = e.TTL
			if e.Ref == 1 {
				time.Sleep(400 * time.Millisecond) // blocks the worker
			}
		}

		opt := tr.options(Single)
		opt.Refuse = func(e *envelope.Envelope, reason error) { refused[e.Ref] = reason }
		ws := NewWorkers(opt)
		defer ws.Close()

		post := func(kind envelope.Kind, ref uint64, ttl time.Duration) {
			e := message("player/ann")
			e.Kind = kind
			e.Ref = ref
			e.TTL = ttl
			if err := ws.Post(e); err != nil {
				t.Fatal(err)
			}
		}

		post(envelope.Call, 1, time.Minute)
		synctest.Wait()
		post(envelope.Call, 2, 300*time.Millisecond)
		post(envelope.Call, 3, 1400*time.Millisecond)
		post(envelope.Call, 4, 0)
		post(envelope.Cast, 5, time.Second) // no caller waits for a cast
		time.Sleep(400 * time.Millisecond)
		synctest.Wait()

		want := map[uint64]time.Duration{1: time.Minute, 3: time.Second, 4: 0, 5: time.Second}
		for ref, ttl := range want {
			if got, ok := begun[ref]; !ok || got != ttl {
				t.Errorf("message %d: handled = %v, TTL = %v; want true and %v", ref, ok, got, ttl)
			}
		}

		if _, ok := begun[2]; ok || !errors.Is(refused[2], ErrLate) || len(refused) != 1 {
			t.Errorf("expired call 2: handled = %v, rejections = %v; want false and only its ErrLate", ok, refused)
		}
	})
}
