package formats

import (
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/auth"
	"gamed/internal/cluster"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/testkit"
	"gamed/protocol"
)

// Nodes compute these values independently, and must agree. The wanted ones were printed by the code of 0.3.0.
func TestDerivedValues_AreStable(t *testing.T) {
	const keyFile = `{"keys":[{"kty":"oct","kid":"test","alg":"HS256","k":"b25seS1mb3ItdGVzdHMtb25seS1mb3ItdGVzdHMtb25seS1mb3I"}]}`
	const wantToken = "eyJhbGciOiJIUzI1NiIsImtpZCI6InRlc3QiLCJ0eXAiOiJKV1QifQ.eyJyb2xlIjoiaG9zdCIsImdhbWVkX3RvcGljcyI6WyJ0cml2aWE6YSJ" +
		"dLCJnYW1lZF9tYXhfcHJpemUiOjUsInN1YiI6ImFubiIsImF1ZCI6WyJsaXZlIl0sImV4cCI6MTcwMDAwMzYwMCwiaWF0IjoxNzAwMDAwMDAwf" +
		"Q.FQGKGbbrfjmdl8cd22ylCtqb5Pq3EGDlhb5l4r4KPRs"

	keys, err := auth.ParseKeys([]byte(keyFile))
	testkit.Must(t, err)
	issued := time.Unix(1_700_000_000, 0)
	claims := auth.Claims{Player: "ann", Role: "host", Topics: "trivia:a", MaxPrize: new(int64(5))}
	token, err := auth.Mint(keys[0], "live", claims, issued, issued.Add(time.Hour))
	testkit.Must(t, err)

	for name, c := range map[string]struct{ got, want any }{
		"Mint":        {got: token, want: wantToken},
		"ConfigHash":  {got: cluster.ConfigHash("live", cluster.Quorum, store.InFiles), want: uint64(11217128815648299854)},
		"PartitionOf": {got: shard.PartitionOf("player/ann"), want: uint16(78)},
		"RoomKey":     {got: envelope.RoomKey("chat:a"), want: "chat/a"},
		"PlayerOf":    {got: auth.PlayerOf("service|Ann Example"), want: "id-28662c8b37cda749d9cec14928c4b099"},
	} {
		if c.got != c.want {
			t.Errorf("%s = %v, want %v", name, c.got, c.want)
		}
	}
}

// The rejection may come from a node of another release, or from a stored outcome.
func TestIsReceiverErased_KnowsReleasedText(t *testing.T) {
	if !game.IsReceiverErased(game.Refuse(protocol.CodeNotFound, "the player was erased")) {
		t.Error("IsReceiverErased = false for the text that 0.5.0 sends, want true")
	}
}
