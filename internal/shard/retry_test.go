package shard

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/testkit/tier"
)

func TestRetry_WrongNodeBouncesAndOriginReroutes(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		n, d := newNet("a", "b", "c")
		d[0].router.Install(tableOf(1, d[0].id, d[1].id))
		newer := tableOf(2, d[0].id, d[2].id)
		d[1].router.Install(newer)
		d[2].router.Install(newer)

		key := keyIn(1, "x") // node b owns it by the old table, node c by the new one
		for i := range 20 {
			if err := d[0].router.Route(reply(key, i+1)); err != nil {
				t.Fatal(err)
			}
		}

		n.run(20 * time.Millisecond)
		d[0].router.Install(newer)
		n.run(200 * time.Millisecond)
		if got := refs(d[2].posts()); len(got) != 20 || !slices.IsSorted(got) {
			t.Fatalf("refs delivered on c = %v, want 1 to 20 in order", got)
		}
		if e := d[2].posts()[0]; e.Hops != 1 || e.Term != 2 || e.Node != d[0].id {
			t.Fatalf("delivered envelope = %+v, want Hops 1, Term 2 and Node a", e)
		}
		if len(d[0].refusals())+len(d[1].refusals())+len(d[1].posts()) != 0 {
			t.Fatal("a message was rejected, or delivered on the old owner")
		}
		d[0].router.Close()
	})
}

func TestRetry_NeverLoopsForever(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		n, d := newNet("a", "b")
		onlyB := tableOf(1, d[1].id)
		onlyA := tableOf(1, d[0].id)
		d[0].router.Install(onlyB)
		d[1].router.Install(onlyA)
		start := time.Now()
		_ = d[0].router.Route(reply("player/ann", 1))

		for len(d[1].refusals()) == 0 && time.Since(start) < time.Minute {
			n.run(10 * time.Millisecond)
		}

		took := time.Since(start)
		if len(d[1].refusals()) != 1 || !errors.Is(d[1].refusals()[0], ErrNoOwner) {
			t.Fatalf("rejections = %v on a and %v on b, want one ErrNoOwner on b", d[0].refusals(), d[1].refusals())
		}
		if n.sent() != 1+2*maxHops { // the first send, plus a bounce and a retry for each hop
			t.Fatalf("sends = %d, want %d", n.sent(), 1+2*maxHops)
		}
		if least := (1 + 2 + 3) * retryDelay; took < least || took > least+maxHops*retryJitter+50*time.Millisecond {
			t.Fatalf("retries took %v, want %v plus jitter", took, least)
		}

		n.run(time.Minute)
		if n.sent() != 1+2*maxHops {
			t.Fatalf("sends a minute after the rejection = %d, want still %d", n.sent(), 1+2*maxHops)
		}
	})
}

func TestRetry_QueueIsBounded(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		_, d := newNet("a", "b")
		e := cast("player/ann", 1)
		e.Hops = 1
		moved := envelope.Envelope{Kind: envelope.Moved, Payload: e.Append(nil)}
		for range maxRetries.Value() {
			d[0].router.Receive(d[1].id, &moved)
		}
		if len(d[0].refusals()) != 0 {
			t.Fatalf("rejections within maxRetries = %d, want 0", len(d[0].refusals()))
		}

		d[0].router.Receive(d[1].id, &moved)
		if len(d[0].refusals()) != 1 || !errors.Is(d[0].refusals()[0], ErrBusy) {
			t.Fatalf("rejections beyond maxRetries = %v, want one ErrBusy", d[0].refusals())
		}

		d[0].router.Close()
		if len(d[0].refusals()) != maxRetries.Value()+1 {
			t.Fatalf("rejections after Close = %d, want %d", len(d[0].refusals()), maxRetries.Value()+1)
		}

		d[0].router.Receive(d[1].id, &moved)
		if len(d[0].refusals()) != maxRetries.Value()+2 {
			t.Fatal("a closed router queued a message, want it rejected")
		}

		time.Sleep(time.Minute)
		if d[0].net.sent() != 0 || len(d[0].posts()) != 0 {
			t.Fatal("a closed router sent or delivered a message")
		}
	})
}

func TestRetry_QueueIsBoundedInBytes(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		_, d := newNet("a", "b")
		e := cast("player/ann", 1)
		e.Payload = make([]byte, 3<<20)
		moved := envelope.Envelope{Kind: envelope.Moved, Payload: e.Append(nil)}
		for range 6 {
			d[0].router.Receive(d[1].id, &moved)
		}
		if len(d[0].refusals()) != 1 {
			t.Fatalf("rejections of 6 messages of 3 MiB = %d, want 1", len(d[0].refusals()))
		}

		time.Sleep(time.Second) // the partition has no owner: the message is rejected when it is due
		synctest.Wait()
		d[0].router.Receive(d[1].id, &moved)
		if len(d[0].refusals()) != 6 {
			t.Fatalf("rejections = %d, want 6: the drained queue must accept a new message", len(d[0].refusals()))
		}
		d[0].router.Close()
	})
}

func TestRetry_BackoffGrowsWithHopsAndIsCapped(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		for hops, want := range map[uint8]time.Duration{0: retryDelay, 1: retryDelay, 2: 2 * retryDelay, 3: 3 * retryDelay, 255: 3 * retryDelay} {
			_, d := newNet("a", "b")
			d[0].router.Install(tableOf(1, d[0].id))
			e := cast("player/ann", 1)
			e.Hops = hops
			d[0].router.Receive(d[1].id, &envelope.Envelope{Kind: envelope.Moved, Payload: e.Append(nil)})
			time.Sleep(want - 1)
			synctest.Wait()
			if len(d[0].posts()) != 0 {
				t.Errorf("hops %d: retried before the backoff of %v", hops, want)
			}
			time.Sleep(retryJitter + 1)
			synctest.Wait()
			if len(d[0].posts()) != 1 {
				t.Errorf("hops %d: not retried within %v", hops, want+retryJitter)
			}
		}
	})
}

func TestRetry_PreservesOrder(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		_, d := newNet("a", "b")
		d[0].router.Install(tableOf(1, d[0].id))
		for i, hops := range []uint8{2, 1, 3, 1, 1} {
			e := cast("player/ann", i+1)
			e.Hops = hops
			d[0].router.Receive(d[1].id, &envelope.Envelope{Kind: envelope.Moved, Payload: e.Append(nil)})
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if got := refs(d[0].posts()); !slices.Equal(got, []uint64{1, 2, 3, 4, 5}) {
			t.Fatalf("delivered refs = %v, want [1 2 3 4 5]", got)
		}
	})
}
