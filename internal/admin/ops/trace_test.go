package ops

import (
	"testing"

	"gamed/internal/entity/handlers"
	"gamed/internal/shard"
)

func TestTraceReader_AccountsForEveryLine(t *testing.T) {
	var reader traceReader
	for poll := range uint64(100) { // the node drops 10 of 110 lines, and nobody reads
		response := traceResponse{Records: make([]handlers.Record, 100), Total: 110 * (poll + 1)}
		reader.merge([]shard.NodeID{{Name: "a"}}, []traceResponse{response}, []error{nil})
	}

	lines := reader.take()
	var total uint64
	for _, line := range lines {
		total += max(line.Lost, 1)
	}
	if len(lines) != maxTraceLines+1 || total != 11_000 {
		t.Errorf("%d lines account for %d, want %d for 11000", len(lines), total, maxTraceLines+1)
	}
}
