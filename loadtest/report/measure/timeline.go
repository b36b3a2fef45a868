package measure

import "slices"

// Second has the calls that were answered in one second.
type Second struct {
	At      int              `json:"t"` // seconds since the begin
	Players int              `json:"players"`
	Codes   map[string]int64 `json:"codes,omitempty"` // calls by outcome
	Nodes   map[string]int64 `json:"nodes,omitempty"` // calls by the node that the player was connected to
	Faults  []string         `json:"faults,omitempty"`
	Took    Bins             `json:"took,omitempty"` // how long the calls took, from the moment when each was due
	Late    Bins             `json:"late,omitempty"` // how late the generator began calls that it could have begun in time
	Logins  Bins             `json:"logins,omitempty"`
	Resumes Bins             `json:"resumes,omitempty"`
}

func (s *Second) count(code, node string) {
	if s.Codes == nil {
		s.Codes = map[string]int64{}
		s.Nodes = map[string]int64{}
	}
	s.Codes[code]++
	if node != "" {
		s.Nodes[node]++
	}
}

// add adds another second, such as the same one of another process.
func (s *Second) add(o Second) {
	s.Players += o.Players
	s.Codes, s.Nodes = plus(s.Codes, o.Codes), plus(s.Nodes, o.Nodes)
	s.Took, s.Late = merge(s.Took, o.Took), merge(s.Late, o.Late)
	s.Logins, s.Resumes = merge(s.Logins, o.Logins), merge(s.Resumes, o.Resumes)
	for _, f := range o.Faults {
		if !slices.Contains(s.Faults, f) { // each process reports the same faults
			s.Faults = append(s.Faults, f)
		}
	}
}

func plus(a, b map[string]int64) map[string]int64 {
	out := map[string]int64{}
	for _, m := range []map[string]int64{a, b} {
		for k, n := range m {
			out[k] += n
		}
	}
	return out
}

func merge(a, b Bins) Bins {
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
		t.Seconds[i].add(s)
	} else {
		t.Seconds = slices.Insert(t.Seconds, i, s)
	}
}

// Sum adds the counts of all seconds.
func (t *Timeline) Sum() Second {
	sum := Second{Codes: map[string]int64{}}
	for _, s := range t.Seconds {
		sum.add(s)
	}
	return sum
}
