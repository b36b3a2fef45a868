package node

import (
	"testing"
	"time"
)

func TestMinority_DisconnectsPlayersOnce(t *testing.T) {
	var m minorityDetector
	now := time.Now()
	steps := []struct {
		at   time.Duration
		held bool
		away bool
	}{
		{0, false, false}, {900 * time.Millisecond, false, false}, {950 * time.Millisecond, true, false},
		{time.Second, false, false}, {1900 * time.Millisecond, false, false}, {2 * time.Second, false, true},
		{3 * time.Second, false, false}, {4 * time.Second, true, false}, {5 * time.Second, false, false}, {6 * time.Second, false, true},
	}

	for _, s := range steps {
		if got := m.shouldDisconnectPlayers(now.Add(s.at), s.held); got != s.away {
			t.Fatalf("at %v: shouldDisconnectPlayers = %v, want %v", s.at, got, s.away)
		}
	}
}
