package audit

import (
	"slices"
	"testing"

	"gamed/internal/base/pending"
	"gamed/internal/shard"
)

var gateway, owner = shard.NodeID{Name: "gateway"}, shard.NodeID{Name: "owner"}

// harness has a gateway without sockets, and an owner of all partitions.
type harness struct {
	Auditor
	current shard.Table
	number  uint64
}

func newHarness() *harness {
	return &harness{current: shard.Table{Term: 1, Nodes: []shard.NodeID{owner, gateway}}, number: 100}
}

// report returns what a node sends to the gateway if a room of partition 7 has a socket with this hash.
func (h *harness) report(from shard.NodeID, hash uint64) *Report {
	collector := NewCollector(h.number, &h.current, h.current.OwnedBy(from))
	if hash != 0 {
		collector.Add(gateway, Rooms, 7, hash)
	}
	for to, report := range collector.Reports {
		if to == gateway {
			return report
		}
	}
	return nil
}

func (h *harness) begin() {
	h.number++
	h.Begin(h.number, new(h.current), new(Sums))
}

// checks runs a round for each hash, and returns the indexes of those that have started a check.
func (h *harness) checks(hashes ...uint64) (rounds []int) {
	for i, hash := range hashes {
		h.begin()
		if result := h.Compare(owner, h.report(owner, hash)); result.Check.Rooms.Has(7) {
			rounds = append(rounds, i)
		}
	}
	return rounds
}

func TestAuditor_ChecksLastingDifference(t *testing.T) {
	for name, c := range map[string]struct {
		differences []uint64
		want        []int
	}{
		"none":                     {differences: []uint64{0, 0, 0}},
		"with a pause":             {differences: []uint64{1, 0, 1}},
		"the same twice":           {differences: []uint64{1, 1, 1, 1}, want: []int{1, 3}},
		"changing for nine rounds": {differences: []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 0, 1}},
		"changing for ten rounds":  {differences: []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}, want: []int{9}},
	} {
		if got := newHarness().checks(c.differences...); !slices.Equal(got, c.want) {
			t.Errorf("%s: checks in the rounds %v, want %v", name, got, c.want)
		}
	}
}

func TestAuditor_IgnoresInvalidReport(t *testing.T) {
	for name, spoil := range map[string]func(*harness, *Report){
		"late":          func(_ *harness, r *Report) { r.Round-- },
		"another table": func(_ *harness, r *Report) { r.Term++ },
		"too short":     func(_ *harness, r *Report) { r.Sums = r.Sums[1:] },
		"repeated":      func(h *harness, r *Report) { h.Compare(owner, r) },
	} {
		h := newHarness()
		h.checks(1)
		h.begin()
		report := h.report(owner, 1)
		spoil(h, report)
		if got := h.Compare(owner, report); got != (Result{}) {
			t.Errorf("%s: the report has started a check", name)
		}
	}
}

func TestAuditor_StartsOverAfterGap(t *testing.T) {
	for name, interrupt := range map[string]func(*harness){
		"a new table":     func(h *harness) { h.current.Term++ },
		"a lost report":   (*harness).begin,
		"a skipped round": func(h *harness) { h.number++ },
	} {
		h := newHarness()
		h.checks(1)
		interrupt(h)
		if got := h.checks(1, 1); !slices.Equal(got, []int{1}) {
			t.Errorf("after %s: checks in the rounds %v, want only 1", name, got)
		}
	}
}

func TestAuditor_ComparesTopicsOnlyAfterCompleteRound(t *testing.T) {
	h := newHarness()
	for _, isComplete := range []bool{true, false} {
		h.checks(0)
		if isComplete {
			h.Compare(gateway, h.report(gateway, 0))
		}
		h.begin()
		if got := h.Compare(owner, h.report(owner, 0)).MayCompareTopics; got != isComplete {
			t.Errorf("MayCompareTopics = %v, want %v", got, isComplete)
		}
	}
}

func TestAuditor_ReportPending(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*harness)
		want    int
	}{
		"an owner that has never reported": {prepare: func(*harness) {}},
		"an owner that has stopped":        {prepare: func(h *harness) { h.checks(0) }, want: 1},
		"a node is missing":                {prepare: func(h *harness) { h.checks(0); h.current.Missing = make([]shard.Missing, 1) }},
		"a node is unhealthy":              {prepare: func(h *harness) { h.checks(0); h.current.Members = []shard.Member{{IsAiling: true}} }},
	} {
		h := newHarness()
		c.prepare(h)
		got := 0
		h.ReportPending(h.number+3, &h.current, gateway, func(pending.Work) { got++ })
		if got != c.want {
			t.Errorf("%s: %d overdue audits, want %d", name, got, c.want)
		}
	}
}
