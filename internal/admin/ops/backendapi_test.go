package ops

import (
	"encoding/json"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/room/keyed"
	"gamed/protocol"
)

// If a power cut lost the idempotency key but not the purchase, the backend's retry would grant the item again.
func TestBackendAPI_PersistsIdempotencyKey(t *testing.T) {
	r := backendRequest{Key: "order-1", To: part.Address{Player: "ann", Topic: "shop:"}, Event: "grant", Payload: part.EmptyMap}
	request, _ := json.Marshal(&r)
	var c part.Context
	var tables keyed.Set
	begin := func() *part.Context {
		frame := c.Begin()
		frame.At = time.Unix(1, 0)
		frame.Entries = &tables
		return &c
	}

	new(backendRoom).OnCall(begin(), &part.Message{Payload: request})
	if out := c.Outcome(); !out.Durable || !out.HasDelivered {
		t.Errorf("outcome of Call = %+v, want Durable and HasDelivered", out)
	}

	new(backendRoom).OnDelivered(begin(), &part.Delivery{To: r.To, Event: r.Event, Payload: r.Payload, Code: protocol.CodeOK})
	if entry, _ := findIdempotencyEntry(&tables, r.Key); !c.Outcome().Durable || entry.Status != protocol.CodeOK {
		t.Errorf("after Delivered: outcome = %+v, entry = %+v, want Durable and status ok", c.Outcome(), entry)
	}
}
