package check

import (
	"slices"
	"time"
)

// RoamRecord is everything that the players saw in a roam scenario, in which they keep reconnecting to other nodes.
type RoamRecord struct {
	Bank     *BankRecord
	Chat     *ChatRecord
	Troubled bool // the test injected faults
}

// resumeP99 limits the 99th percentile of resumes when all nodes are healthy. resumeWorst limits every single resume when the test injects
// faults.
const (
	resumeP99   = 250 * time.Millisecond
	resumeWorst = 5 * time.Second
)

// JudgeRoam lists every guarantee that was violated in a roam scenario. It uses nothing but the record.
func JudgeRoam(r *RoamRecord) []Violation {
	var f Findings
	f.Merge(slices.Concat(JudgeBank(r.Bank), JudgeChat(r.Chat))...)
	for _, t := range r.Chat.Talkers {
		for _, s := range t.Said {
			if s.Repeated {
				f.Add(CallUnanswered, "%s: message %d had an unknown outcome, and was retried", t.Name, s.N)
			}
		}
		for _, c := range t.Connections {
			for topic, missed := range c.Missed {
				if missed {
					f.Add(StreamGap, "%s: the history of %q did not reach back at %s on %s", t.Name, topic, c.At.Format(timeFormat), c.Node)
				}
			}
		}
	}

	if all := r.resumeDurations(nil); len(all) > 0 {
		if p99, worst := all[len(all)*99/100], all[len(all)-1]; r.Troubled && worst > resumeWorst {
			f.Add(SlowResume, "the slowest of %d resumes took %v", len(all), worst)
		} else if !r.Troubled && p99 > resumeP99 {
			f.Add(SlowResume, "the p99 of %d resumes is %v", len(all), p99)
		}
	}
	return f.List()
}

// resumeDurations returns how long the resumes took, sorted. It counts in onOtherNode the resumes in which the player changed nodes.
func (r *RoamRecord) resumeDurations(onOtherNode *int64) (all []time.Duration) {
	for _, t := range r.Chat.Talkers {
		for i, c := range t.Connections {
			if i == 0 || !c.Resumed {
				continue
			}
			all = append(all, c.Took)
			if onOtherNode != nil && c.Node != t.Connections[i-1].Node {
				*onOtherNode++
			}
		}
	}

	slices.Sort(all)
	return all
}

// Summary counts the resumes in which the player changed nodes, and the messages that a listener got in a replay.
func (r *RoamRecord) Summary() (elsewhere, replayed int64) {
	r.resumeDurations(&elsewhere)
	acknowledged := map[messageID]time.Time{}
	for _, t := range r.Chat.Talkers {
		for _, said := range t.Said {
			if said.Acknowledged {
				acknowledged[messageID{t.Name, said.N}] = said.Done
			}
		}
	}

	for _, t := range r.Chat.Talkers {
		at := 0
		for _, h := range t.Heard {
			for at+1 < len(t.Connections) && !t.Connections[at+1].At.After(h.At) {
				at++
			}
			if done, known := acknowledged[messageID{h.From, h.N}]; known && at < len(t.Connections) && done.Before(t.Connections[at].At) {
				replayed++
			}
		}
	}
	return elsewhere, replayed
}
