package core

import (
	"testing"
	"time"

	"gamed/internal/base/budget"
)

func TestCensus_RunsBeforeMemoryPressure(t *testing.T) {
	keeper := memoryKeeper{lowestUsed: 200}
	for usage, want := range map[budget.Usage]bool{
		{Limit: 800, Used: 249}: false,
		{Limit: 800, Used: 250}: true,
		{Limit: 0, Used: 300}:   false,
	} {
		if got := keeper.isSweepDue(time.Now(), budget.Ample, usage, false); got != want {
			t.Errorf("isSweepDue(%+v) = %v, want %v", usage, got, want)
		}
	}
}

func TestCensus_RepeatsWhileAddressIsLimited(t *testing.T) {
	keeper := memoryKeeper{lowestUsed: 200}
	if !keeper.isSweepDue(time.Now(), budget.Ample, budget.Usage{Limit: 800, Used: 100}, true) {
		t.Error("isSweepDue = false, so an address would stay limited after its players have left")
	}
}
