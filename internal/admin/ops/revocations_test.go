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
		t.Errorf("size of a full list = %d bytes, want at most %d", len(text), maxLetterBytes)
	}

	const guestTTL = 366 * 24 * time.Hour
	end := now.Add(guestTTL + guestRevocationMargin)
	if _, err := list.withChange(revokeRequest{Names: []string{"ann"}}, end.Add(-time.Second), guestTTL); !errors.Is(err, admin.ErrConflict) {
		t.Errorf("withChange on a full list = %v, want ErrConflict", err)
	}

	next, err := list.withChange(revokeRequest{Names: []string{"ann"}}, end, guestTTL)
	if err != nil || len(next.Players) != maxRevocations || next.Players["guest-a"] != 0 {
		t.Errorf("withChange after the guest's tokens expired: error = %v, want ann to replace the guest", err)
	}
}

func TestRevocations_UpdateIsDurableAndPreservesNewer(t *testing.T) {
	var room revocationsRoom
	isTaken := func(m part.Message, follows, version int64) bool {
		var c part.Context
		m.Payload, _ = json.Marshal(revocationsUpdate{Follows: follows, List: &revocationList{Version: version}})
		room.OnCall(&c, &m)
		return c.Outcome().Durable
	}

	if !isTaken(part.Message{}, 0, 5) {
		t.Error("Durable = false after an update, want true")
	}
	if isTaken(part.Message{}, 0, 9) || isTaken(part.Message{Client: true}, 5, 9) || room.list.Version != 5 {
		t.Errorf("a stale update or a client's update was accepted: version = %d, want 5", room.list.Version)
	}
}
