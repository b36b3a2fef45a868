package consensus

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/shard"
)

func TestFormats(t *testing.T) {
	table := &shard.Table{Term: 9, Members: []shard.Member{{ID: 5}, {ID: 6}}}
	table.Assignments[0] = shard.Assignment{Term: 8, OwnerTerm: 7, StartTerm: 6, NeedsTwoDisks: true, LoneSince: 4,
		Replicas: []shard.Replica{{Member: 6, Role: shard.Owner}, {Member: 5, Role: shard.Spare, Cold: true, HeldUntil: 4}}}
	var stored storedTable
	if err := envelope.Unmarshal(encodeTable(table), &stored); err != nil {
		t.Fatal(err)
	}
	envelopetest.Golden(t, &Message{}, &Report{}, &storedTable{}, &savedLog{},
		envelopetest.Bytes{Name: "the first two lines", Encoded: stored.Assignments[:16]},
		envelopetest.Bytes{Name: "the first eight partitions that need two disks", Encoded: stored.TwoDisks[:1]},
		envelopetest.Bytes{Name: "a lone partition", Encoded: stored.LoneSince})
}
