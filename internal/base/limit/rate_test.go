package limit

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"gamed/internal/testkit/tier"
)

func TestBucket_RefillsUpToBurst(t *testing.T) {
	var b Bucket
	for _, step := range []struct {
		at   time.Duration
		want int
	}{
		{at: 0, want: 5},
		{at: 100*time.Millisecond - 1, want: 0},
		{at: 100 * time.Millisecond, want: 1},
		{at: 400 * time.Millisecond, want: 3},
		{at: time.Hour, want: 5},
	} {
		taken := 0
		for range 100 {
			if b.Take(int64(step.at), PerSecond(10, 5)) {
				taken++
			}
		}
		if taken != step.want {
			t.Errorf("at %v: took %d tokens, want %d", step.at, taken, step.want)
		}
	}
}

func TestBucket_ChargeOverdraws(t *testing.T) {
	rate := PerSecond(1, 5)
	var b Bucket
	b.Charge(0, rate, 8)
	b.Drain(0, rate) // must not forgive the overdraft
	if got := b.Delay(0, rate); got != 4*time.Second {
		t.Errorf("Delay = %v, want 4s", got)
	}
	if full := int64(8 * time.Second); b.IsFull(full-1) || !b.IsFull(full) {
		t.Errorf("the bucket is full after %v, want 8s", b.Debt(0))
	}
}

func TestBucket_DrainRemovesAllTokens(t *testing.T) {
	rate := PerSecond(1, 5)
	var b Bucket
	b.Drain(7, rate)
	if got := b.Delay(7, rate); got != time.Second {
		t.Errorf("Delay = %v, want 1s", got)
	}
}

func TestBucket_UnlimitedRateIgnoresDebt(t *testing.T) {
	for _, rate := range []Rate{{}, PerSecond(0, 5), PerSecond(math.MaxInt32, 1)} {
		var b Bucket
		b.AddDebt(0, time.Hour)
		if !b.Take(0, rate) {
			t.Errorf("Take = false with %+v, want true", rate)
		}
	}
}

func TestLimiter_WaitPacesAfterBurst(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		l := NewLimiter(PerSecond(10, 5))
		began := time.Now()
		for range 15 {
			if err := l.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if l.Allow() {
			t.Error("Allow = true with an empty bucket, want false")
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := l.Wait(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("Wait = %v, want context.Canceled", err)
		}
		if got := time.Since(began); got != time.Second {
			t.Errorf("15 tokens took %v, want 1s", got)
		}
	})
}
