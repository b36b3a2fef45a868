package ops

import (
	"encoding/json"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/room/keyed"
	"gamed/protocol"
)

// If a power cut took back the key but not the purchase, the backend's next request would grant the item again.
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

	backendRoom{}.Call(begin(), &part.Message{Payload: request})
	if out := c.Outcome(); !out.Durable || !out.HasDelivered {
		t.Errorf("the request: %+v", out)
	}

	backendRoom{}.Delivered(begin(), &part.Delivery{To: r.To, Event: r.Event, Payload: r.Payload, Code: protocol.CodeOK})
	if entry, _ := findIdempotencyEntry(&tables, r.Key); !c.Outcome().Durable || entry.Status != protocol.CodeOK {
		t.Errorf("the outcome: %+v, %+v", c.Outcome(), entry)
	}
}
