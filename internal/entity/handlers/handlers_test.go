package handlers

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

func TestStopwatch_EstimatesTimeAndBoundsCodes(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		handler := NewRegistry(reg).Get(ID{Game: "paint"})
		var watch Stopwatch
		for i := range 1000 {
			watch.Start(handler, false)
			time.Sleep(10 * time.Microsecond)
			watch.Stop(handler, protocol.Code(fmt.Sprint("invented", i)))
		}

		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		if runs := families[0].GetMetric(); len(runs) != 1 || runs[0].GetCounter().GetValue() != 1000 {
			t.Errorf("%d series of runs, want one with 1000: %v", len(runs), runs[0])
		}
		if seconds := families[1].GetMetric()[0].GetCounter().GetValue(); math.Abs(seconds-0.01) > 0.0002 {
			t.Errorf("handler time = %v s, want 0.01", seconds)
		}
	})
}

func TestTraces_AreBoundedAndExpire(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		var traces Traces
		for id := range uint64(maxTraces + 1) {
			if _, _, err := traces.Poll(id, "ann"); (err != nil) != (id == maxTraces) {
				t.Fatalf("Poll(%d) = %v, want an error only beyond maxTraces", id, err)
			}
		}
		for range maxRecords + 7 {
			traces.Add(Subject{Room: "paint:cat", Player: "ann"}, Record{})
			traces.Add(Subject{Room: "paint:cat", Player: "bob"}, Record{})
		}
		if records, total, _ := traces.Poll(0, "ann"); len(records) != maxRecords || total != maxRecords+7 {
			t.Errorf("%d records of %d, want %d of %d", len(records), total, maxRecords, maxRecords+7)
		}

		time.Sleep(traceTTL + time.Second)
		traces.Expire()
		if traces.IsOn() {
			t.Error("IsOn = true after all traces have expired")
		}
	})
}
