package localhealth

import (
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/testkit/tier"
)

func TestMonitor_OnlyLongStallsAreOutages(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var m DelayMonitor
		m.ObserveQueueDelay(time.Minute)
		for i, step := range []struct {
			after          time.Duration
			hasLease, want bool
		}{
			{after: 0},
			{after: time.Minute, hasLease: true}, // the node has started
			{after: timing.LongStall - 1, hasLease: true},
			{after: timing.LongStall, hasLease: true, want: true},
			{after: timing.RetryGrace, hasLease: true},
			{after: timing.LongStall / 2},
			{after: timing.LongStall / 2, want: true},
		} {
			time.Sleep(step.after)
			before := m.HasOutage()
			m.Tick(time.Now(), step.hasLease)
			if after := m.HasOutage(); before != step.want || after != step.want {
				t.Errorf("step %d: HasOutage = %v before the tick and %v after it, want %v", i, before, after, step.want)
			}
		}
	})
}

func TestMonitor_ClockSkipsStalls(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var m DelayMonitor
		m.Tick(time.Now(), true)
		began := m.Now()
		time.Sleep(8 * time.Second)
		before := m.Now().Sub(began)
		m.Tick(time.Now(), true)
		if after := m.Now().Sub(began); before != MaxGap || after != MaxGap || m.Stalled() != 8*time.Second-MaxGap {
			t.Errorf("a stall of 8s took %v before the tick and %v after it, want %v; Stalled = %v", before, after, MaxGap, m.Stalled())
		}
	})
}

func TestMonitor_QueueDelayExpires(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var m DelayMonitor
		go m.Run(t.Context(), nil)
		m.ObserveQueueDelay(time.Second)
		m.ObserveQueueDelay(time.Millisecond)
		for _, want := range []time.Duration{time.Second, 0} {
			time.Sleep(queueDelayWindow + time.Second)
			if got := m.QueueDelay(); got != want || m.Stalled() != 0 {
				t.Errorf("QueueDelay = %v and Stalled = %v, want %v and 0", got, m.Stalled(), want)
			}
		}
	})
}
