package core

import (
	"testing"
	"time"

	"gamed/internal/base/budget"
)

func TestCensus_RunsBeforeMemoryPressure(t *testing.T) {
	keeper := memoryKeeper{lowestUsed: 200}
	for usage, want := range map[budget.Usage]bool{
		{Limit: 800, Used: 299}: false,
		{Limit: 800, Used: 300}: true,
		{Limit: 0, Used: 300}:   false,
	} {
		if got := keeper.isSweepDue(time.Now(), budget.Ample, usage); got != want {
			t.Errorf("isSweepDue(%+v) = %v, want %v", usage, got, want)
		}
	}
}
