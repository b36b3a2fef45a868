package health

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/internal/shard"
)

const ms = time.Millisecond

// harness connects the pingers of all members to one detector.
type harness struct {
	View
	now      time.Duration
	pingers  []Pinger
	detector Detector

	roundTrip time.Duration // of all pings. The latencies of run are added as the time of the stores
	areQueues bool          // the latencies of run are added to the round trip instead
}

func newHarness(size int) *harness {
	h := &harness{pingers: make([]Pinger, size), roundTrip: ms}
	for i := range size {
		node := shard.NodeID{Name: fmt.Sprint("n", i), Boot: uint64(i)}
		h.Members = append(h.Members, shard.Member{ID: shard.MemberID(i + 1), Node: node, Presence: shard.Up})
	}
	return h
}

// latencies returns the latency of a ping between two members, by their indexes.
type latencies func(from, to int) time.Duration

// byNode gives the first members these latencies, and the others 1 ms.
func byNode(first ...time.Duration) latencies {
	return func(_, to int) time.Duration {
		if to < len(first) {
			return first[to]
		}
		return ms
	}
}

// run advances time, and returns the indexes of the unhealthy members.
func (h *harness) run(d time.Duration, latency latencies) (ailing []int) {
	for end := h.now + d; h.now < end; h.now += time.Second {
		h.Reports = map[shard.MemberID]Report{}
		for i, m := range h.Members {
			if m.Presence == shard.Up {
				h.Reports[m.ID] = h.ping(i, latency)
			}
		}
		h.detector.Step(h.now, h.View)
	}

	for i, m := range h.Members {
		if m.IsAiling {
			ailing = append(ailing, i)
		}
	}
	return ailing
}

func (h *harness) ping(from int, latency latencies) Report {
	targets := Targets(h.Members, h.Members[from].Node)
	for i, target := range targets {
		if h.Members[target.Node.Boot].Presence == shard.Up {
			targets[i].Link = 1
		}
	}

	p := &h.pingers[from]
	for _, ping := range p.Tick(h.now, targets, latency(from, from)) {
		inStore, inQueue := latency(from, int(ping.To.Boot)), time.Duration(0)
		if h.areQueues {
			inStore, inQueue = inQueue, inStore
		}
		p.HandleReply(h.now+h.roundTrip+inQueue, ping.To, ping.SentAt, inStore)
	}
	return Report{SlowPeers: p.Observations(), IsOverloaded: p.IsOverloaded()}
}

func TestDetector_MarksOnlyOutliers(t *testing.T) {
	slowLink := func(from, to int) time.Duration {
		if from+to == 1 {
			return time.Second
		}
		return ms
	}
	for name, c := range map[string]struct {
		size    int
		latency latencies
		want    []int
	}{
		"one of three":       {size: 3, latency: byNode(300 * ms), want: []int{0}},
		"one of thirty":      {size: 30, latency: byNode(300 * ms), want: []int{0}},
		"one at a time":      {size: 5, latency: byNode(300*ms, 300*ms), want: []int{0}},
		"below the limit":    {size: 3, latency: byNode(240 * ms)},
		"three times slower": {size: 3, latency: byNode(900*ms, 300*ms, 300*ms)},
		"one slow link":      {size: 3, latency: slowLink},
		"one observer":       {size: 2, latency: byNode(time.Second)},
	} {
		if got := newHarness(c.size).run(time.Minute, c.latency); !slices.Equal(got, c.want) {
			t.Errorf("%s: unhealthy members = %v, want %v", name, got, c.want)
		}
	}
}

func TestDetector_WaitsUntilOverloadEnds(t *testing.T) {
	for _, size := range []int{3, 7, 30} {
		h := newHarness(size)
		h.run(Window, byNode())
		h.roundTrip = 500 * ms
		h.areQueues = true
		if got := h.run(time.Minute, byNode(4*time.Second)); got != nil {
			t.Errorf("%d members: unhealthy members = %v during the overload, want none", size, got)
		}

		h.roundTrip = ms
		if got := h.run(Window, byNode(4*time.Second)); got != nil {
			t.Errorf("%d members: unhealthy members = %v while one works off its backlog, want none", size, got)
		}
		if got := h.run(Window, byNode(4*time.Second)); !slices.Equal(got, []int{0}) {
			t.Errorf("%d members: unhealthy members = %v after the overload, want [0]", size, got)
		}
	}
}

func TestDetector_MarksOnlySlowStoreInOverload(t *testing.T) {
	for name, c := range map[string]struct {
		stores latencies
		want   []int
	}{
		"very slow":            {stores: byNode(3 * time.Second), want: []int{0}},
		"hidden by the queues": {stores: byNode(400 * ms), want: []int{0}},
		"not the only one":     {stores: byNode(3*time.Second, time.Second)},
	} {
		h := newHarness(5)
		h.run(Window, byNode())
		h.roundTrip = 500 * ms
		h.run(Window, byNode())
		if got := h.run(Window, c.stores); !slices.Equal(got, c.want) {
			t.Errorf("%s: unhealthy members = %v, want %v", name, got, c.want)
		}
	}
}

func TestDetector_DistanceAndSlowDisksAreNoOverload(t *testing.T) {
	h := newHarness(3)
	h.roundTrip = 150 * ms
	if got := h.run(time.Minute, byNode(4*time.Second, 400*ms, 400*ms)); !slices.Equal(got, []int{0}) {
		t.Errorf("unhealthy members = %v, want [0]", got)
	}
}

func TestPinger_LongerRouteIsNoLastingOverload(t *testing.T) {
	h := newHarness(3)
	h.run(Window, byNode())
	h.roundTrip = 200 * ms
	h.run(time.Minute, byNode())
	if h.pingers[0].IsOverloaded() {
		t.Error("IsOverloaded = true a minute after all routes got longer, want false")
	}
}

func TestPinger_OneLatePeerIsNoOverload(t *testing.T) {
	h := newHarness(2)
	h.run(Window, byNode())
	h.roundTrip = time.Second
	h.run(Window, byNode())
	if h.pingers[0].IsOverloaded() {
		t.Error("IsOverloaded = true with one slow peer, want false")
	}
}

func TestDetector_IgnoresShortSpike(t *testing.T) {
	h := newHarness(3)
	h.run(5*time.Second, byNode(time.Second))
	if got := h.run(Window, byNode()); got != nil {
		t.Errorf("unhealthy members = %v, want none", got)
	}
}

func TestDetector_RelapsesDoubleProbation(t *testing.T) {
	h := newHarness(3)
	checkProbation := func(want time.Duration) {
		t.Helper()
		h.run(Window, byNode(time.Second))
		before := h.run(want, byNode())
		after := h.run(2*Window, byNode())
		if before == nil || after != nil {
			t.Fatalf("unhealthy members = %v after %v and %v soon afterwards, want [0] and none", before, want, after)
		}
	}

	for _, minutes := range []int{1, 2, 4, 8, 16, 16} {
		checkProbation(time.Duration(minutes) * time.Minute)
	}
	h.run(time.Hour, byNode())
	checkProbation(time.Minute)
}

func TestDetector_OnlyLiveSlowMemberBlocksOthers(t *testing.T) {
	for presence, want := range map[shard.Presence][]int{shard.Ended: {0, 1}, shard.Up: {1}} {
		h := newHarness(5)
		h.run(Window, byNode(time.Second))
		h.Members[0].Presence = presence
		if got := h.run(2*Window, byNode(ms, time.Second)); !slices.Equal(got, want) {
			t.Errorf("presence %v: ailing = %v, want %v", presence, got, want)
		}
	}
}

func TestEvidence_NamesMemberThatCannotBeMarked(t *testing.T) {
	h := newHarness(2)
	h.run(Window, byNode(799*ms))
	if got, want := h.Evidence(&h.Members[0]), "a test write takes 800 ms from n1 (elsewhere 1 ms)"; got != want {
		t.Errorf("Evidence = %q, want %q", got, want)
	}
}

func TestPinger_CountsMissingRepliesOnlyWhileLinked(t *testing.T) {
	for link, want := range []int{0, 1} {
		var p Pinger
		for now := time.Duration(0); now < time.Minute; now += 100 * ms {
			p.Tick(now, []Target{{Member: 1, Link: uint64(link)}}, 0)
		}
		if got := p.Observations(); len(got) != want {
			t.Errorf("link %d: observations = %v, want %d", link, got, want)
		}
	}
}

// A peer reports one slow write, and then stops replying. That shows a slow peer, but not a slow store.
func TestPinger_CountsStoreLatencyOnce(t *testing.T) {
	h := newHarness(3)
	h.run(2*time.Second, byNode(ms, time.Second))

	targets := Targets(h.Members, h.Members[0].Node)
	for i := range targets {
		targets[i].Link = 1
	}
	for end := h.now + Window; h.now < end; h.now += time.Second {
		h.pingers[0].Tick(h.now, targets, ms)
	}
	if got := h.pingers[0].Observations(); slices.ContainsFunc(got, func(o Observation) bool { return o.HasSlowStore }) {
		t.Errorf("Observations = %+v, want none with a slow store", got)
	}
}
