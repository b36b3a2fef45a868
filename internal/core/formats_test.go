package core

import (
	"reflect"
	"testing"

	"gamed/internal/base/budget"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &memoryUsage{}, &memoryReport{}, envelopetest.Renamed{Was: "healthProbe", Format: &healthPing{}}, &healthReply{})
}

func TestMemoryReport_LargeArrives(t *testing.T) {
	sent := budget.Report{Players: 3, Total: 4, Addresses: []budget.Consumer{{Name: "192.0.2.1", Bytes: 5}}}
	sent.Orphaned = []budget.Consumer{{Name: "ann", Bytes: 6}}
	for i := range int64(5000) {
		sent.InRooms = append(sent.InRooms, budget.Consumer{Name: "eve", Bytes: i})
	}

	arrived := envelopetest.As[memoryReport](envelope.Pack("", newMemoryReport(sent)))
	if !reflect.DeepEqual(arrived.toReport(), sent) {
		t.Error("the memory report changed in a round trip")
	}
}
