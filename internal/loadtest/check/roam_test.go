package check

import (
	"testing"
	"time"
)

func TestJudgeRoam(t *testing.T) {
	perfect := func() *RoamRecord {
		r := &RoamRecord{Bank: &BankRecord{Calm: true}, Chat: perfectChat()}
		for _, one := range r.Chat.Talkers {
			at := one.Said[0].Sent
			one.Connections = []Connection{{At: at.Add(-time.Second), Node: "a"},
				{At: at.Add(500 * time.Millisecond), Node: "b", Resumed: true, Took: time.Millisecond,
					Missed: map[string]bool{"": false, one.Room: false}}}
			r.Bank.Savers = append(r.Bank.Savers,
				&SaverRecord{Name: one.Name, Deposits: []Deposit{{ID: "d1", Amount: 5, Balance: 5}}, Balance: 5, Sessions: 1})
		}
		return r
	}

	for _, c := range []struct {
		name  string
		spoil func(*RoamRecord)
		want  []Kind
	}{
		{"all is well", func(*RoamRecord) {}, nil},
		{"a deposit twice", func(r *RoamRecord) { r.Bank.Savers[0].Balance = 10 }, []Kind{MoneyExtra}},
		{"a deposit lost, a word lost for one", func(r *RoamRecord) {
			r.Bank.Savers[0].Balance = 0
			h := r.Chat.Talkers[0].Heard
			r.Chat.Talkers[0].Heard = append(h[:2:2], h[3])
		}, []Kind{MoneyLost, StreamGap, StreamGap}},
		{"a deposit in doubt", func(r *RoamRecord) { r.Bank.Savers[0].InDoubt = &Deposit{ID: "d2"} }, []Kind{CallUnanswered}},
		{"another session", func(r *RoamRecord) { r.Bank.Savers[1].Sessions = 2 }, []Kind{SessionLost}},
		{"a word said again", func(r *RoamRecord) { r.Chat.Talkers[0].Said[1].Repeated = true }, []Kind{CallUnanswered}},
		{"no history", func(r *RoamRecord) { r.Chat.Talkers[0].Connections[1].Missed["chat:x"] = true }, []Kind{StreamGap}},
		{"slow in trouble", func(r *RoamRecord) {
			r.Troubled = true
			r.Chat.Talkers[1].Connections[1].Took = resumeP99 + 1
		}, nil},
		{"too slow in trouble", func(r *RoamRecord) {
			r.Troubled = true
			r.Chat.Talkers[1].Connections[1].Took = resumeWorst + 1
		},
			[]Kind{SlowResume}},
		{"slow", func(r *RoamRecord) { r.Chat.Talkers[1].Connections[1].Took = resumeP99 + 1 }, []Kind{SlowResume}},
	} {
		r := perfect()
		c.spoil(r)
		found := map[Kind]int64{}
		for _, v := range JudgeRoam(r) {
			found[v.Kind] = v.Count
		}

		want := map[Kind]int64{}
		for _, k := range c.want {
			want[k]++
		}
		if len(found) != len(want) {
			t.Errorf("%s: violations = %v, want %v", c.name, found, want)
		}

		for k, n := range want {
			if found[k] != n {
				t.Errorf("%s: count of %v = %d, want %d", c.name, k, found[k], n)
			}
		}
	}

	if elsewhere, replayed := perfect().Summary(); elsewhere != 2 || replayed != 0 {
		t.Errorf("Summary = %d elsewhere, %d replayed, want 2 and 0", elsewhere, replayed)
	}

	late := perfect()
	late.Chat.Talkers[1].Connections[1].At = late.Chat.Talkers[0].Said[1].Done.Add(time.Second)
	late.Chat.Talkers[1].Heard[3].At = late.Chat.Talkers[1].Connections[1].At.Add(time.Millisecond)
	if _, replayed := late.Summary(); replayed != 1 {
		t.Errorf("Summary after a late resume = %d replayed, want 1", replayed)
	}
}
