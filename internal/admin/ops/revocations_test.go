package ops

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/part"
)

func TestRevocations_AreBounded(t *testing.T) {
	now := time.Unix(2_000_000_000, 0)
	list := &revocationList{Players: map[string]int64{"guest-a": now.Unix()}}
	for i := range maxRevocations - 1 {
		list.Players[fmt.Sprintf("%064d", i)] = now.Unix()
	}
	if text, _ := json.Marshal(list); len(text) > maxLetterBytes {
		t.Errorf("a full list has %d bytes", len(text))
	}

	const guestTTL = 366 * 24 * time.Hour
	end := now.Add(guestTTL + guestRevocationMargin)
	if _, err := list.withChange(revokeRequest{Player: "ann"}, end.Add(-time.Second), guestTTL); !errors.Is(err, admin.ErrConflict) {
		t.Errorf("one more than the limit: %v", err)
	}

	next, err := list.withChange(revokeRequest{Player: "ann"}, end, guestTTL)
	if err != nil || len(next.Players) != maxRevocations || next.Players["guest-a"] != 0 {
		t.Errorf("after the guest's tokens have expired: %v", err)
	}
}

func TestRevocations_UpdateIsDurableAndPreservesNewer(t *testing.T) {
	var room revocationsRoom
	isTaken := func(m part.Message, follows, version int64) bool {
		var c part.Context
		m.Payload, _ = json.Marshal(revocationsUpdate{Follows: follows, List: &revocationList{Version: version}})
		room.Call(&c, &m)
		return c.Outcome().Durable
	}

	if !isTaken(part.Message{}, 0, 5) {
		t.Error("an update is not durable")
	}
	if isTaken(part.Message{}, 0, 9) || isTaken(part.Message{Client: true}, 5, 9) || room.list.Version != 5 {
		t.Errorf("a late update or a client has changed the list to version %d", room.list.Version)
	}
}
