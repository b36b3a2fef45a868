package measure

import "slices"

// Second has the calls that completed in one second.
type Second struct {
	At      int              `json:"t"` // seconds since the start
	Players int              `json:"players"`
	Codes   map[string]int64 `json:"codes,omitempty"` // calls by outcome
	Nodes   map[string]int64 `json:"nodes,omitempty"` // calls by the node that the player was connected to
	Faults  []string         `json:"faults,omitempty"`
	Took    Bins             `json:"took,omitempty"` // how long the calls took, from the moment when each was due

	// Succeeded is the part of Took whose code was ok.
	Succeeded Bins `json:"succeeded,omitempty"`

	Outside Bins `json:"outside,omitempty"` // how long the calls before and after the stages took; no other field counts them
	Late    Bins `json:"late,omitempty"`    // how late the generator began calls that it could have begun in time
	Logins  Bins `json:"logins,omitempty"`
	Resumes Bins `json:"resumes,omitempty"`

	Sent     int64 `json:"sent,omitempty"`     // bytes that the players wrote
	Received int64 `json:"received,omitempty"` // bytes that the players read
}

func (s *Second) countCall(code, node string) {
	if s.Codes == nil {
		s.Codes = map[string]int64{}
		s.Nodes = map[string]int64{}
	}
	s.Codes[code]++
	if node != "" {
		s.Nodes[node]++
	}
}

// merge adds another second, such as the same one of another process.
func (s *Second) merge(other Second) {
	s.Players += other.Players
	s.Sent += other.Sent
	s.Received += other.Received
	s.Codes = sumCounts(s.Codes, other.Codes)
	s.Nodes = sumCounts(s.Nodes, other.Nodes)
	s.Took = mergeBins(s.Took, other.Took)
	s.Succeeded = mergeBins(s.Succeeded, other.Succeeded)
	s.Outside = mergeBins(s.Outside, other.Outside)
	s.Late = mergeBins(s.Late, other.Late)
	s.Logins = mergeBins(s.Logins, other.Logins)
	s.Resumes = mergeBins(s.Resumes, other.Resumes)
	for _, f := range other.Faults {
		if !slices.Contains(s.Faults, f) { // each process reports the same faults
			s.Faults = append(s.Faults, f)
		}
	}
}

func sumCounts(a, b map[string]int64) map[string]int64 {
	out := map[string]int64{}
	for _, m := range []map[string]int64{a, b} {
		for k, n := range m {
			out[k] += n
		}
	}
	return out
}

func mergeBins(a, b Bins) Bins {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y Bin) int { return int(x[0] - y[0]) })
	out := all[:0]
	for _, one := range all {
		if n := len(out); n > 0 && out[n-1][0] == one[0] {
			out[n-1][1] += one[1]
		} else {
			out = append(out, one)
		}
	}
	return out
}

// Timeline is what happened, second by second.
type Timeline struct{ Seconds []Second }

// Add adds a second. If there is one with the same time, from another process, it becomes their sum.
func (t *Timeline) Add(s Second) {
	i, found := slices.BinarySearchFunc(t.Seconds, s.At, func(one Second, at int) int { return one.At - at })
	if found {
		t.Seconds[i].merge(s)
	} else {
		t.Seconds = slices.Insert(t.Seconds, i, s)
	}
}

// Sum adds the counts of all seconds.
func (t *Timeline) Sum() Second {
	sum := Second{Codes: map[string]int64{}}
	for _, s := range t.Seconds {
		sum.merge(s)
	}
	return sum
}
