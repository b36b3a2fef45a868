package check

import (
	"cmp"
	"fmt"
	"slices"
)

// Kind is a kind of broken promise.
type Kind uint8

// The kinds. The table kinds has their names for reports.
const (
	LoginFailed     Kind = iota // a player could not log in or join
	NodeDied                    // a node ended although the test did not kill it
	Stalled                     // the scenario did not reach its end
	SessionLost                 // a session was lost
	CallUnanswered              // the outcome of a call is unknown
	CallRefused                 // a call was refused with a wrong code
	RefusedEarly                // an answer got too_late before the question closed
	WrongAccept                 // an answer was accepted that must be refused
	AnswerChanged               // two ok replies to the same player and question contain different choices
	CountLost                   // a result counts fewer answers than were accepted
	CountExtra                  // a result counts more answers than were accepted
	VerdictLost                 // a player who was in got no verdict
	VerdictDoubled              // … got more than one verdict
	VerdictWrong                // … got a verdict that does not fit the accepted answer
	VerdictStray                // a player who was out got a verdict
	AliveWrong                  // a result contains a wrong number of players who are still in
	EventWrong                  // a question, a result or the winners with wrong content or in the wrong order
	WinnersWrong                // wrong number, share or names of the winners
	MoneyLost                   // an account has less than was acknowledged
	MoneyExtra                  // … has more
	ReplyWrong                  // the answer to a deposit contains a wrong balance
	StreamGap                   // a push of a stream is missing
	StreamDoubled               // … came twice
	StreamDiffers               // two players got different pushes with the same offset
	SayLost                     // nobody heard a word that was acknowledged
	SayDoubled                  // … it is in the stream twice
	SayReordered                // … it is in the stream before an earlier word of the same speaker
	SlowRecovery                // a player had to wait too long after a kill
	SlowResume                  // a session took too long to resume on another connection
	NotLinearizable             // no order of the operations on an account fits their answers
	kindCount
)

// Class groups the kinds by their effect: something was lost, doubled or wrong, or the scenario failed.
type Class uint8

// The classes.
const (
	Failed Class = iota
	Lost
	Doubled
	Wrong
)

var kinds = [kindCount]struct {
	name  string
	class Class
}{
	LoginFailed: {"login_failed", Failed}, NodeDied: {"node_died", Failed}, Stalled: {"stalled", Failed},
	SessionLost: {"session_lost", Lost}, CallUnanswered: {"call_unanswered", Lost}, CallRefused: {"call_refused", Wrong},
	RefusedEarly: {"refused_early", Wrong}, WrongAccept: {"wrong_accept", Wrong}, AnswerChanged: {"answer_changed", Wrong},
	CountLost: {"count_lost", Lost}, CountExtra: {"count_extra", Doubled}, VerdictLost: {"verdict_lost", Lost},
	VerdictDoubled: {"verdict_doubled", Doubled}, VerdictWrong: {"verdict_wrong", Wrong}, VerdictStray: {"verdict_stray", Wrong},
	AliveWrong: {"alive_wrong", Wrong}, EventWrong: {"event_wrong", Wrong}, WinnersWrong: {"winners_wrong", Wrong},
	MoneyLost: {"money_lost", Lost}, MoneyExtra: {"money_extra", Doubled}, ReplyWrong: {"reply_wrong", Wrong},
	StreamGap: {"stream_gap", Lost}, StreamDoubled: {"stream_doubled", Doubled}, StreamDiffers: {"stream_differs", Wrong},
	SayLost: {"say_lost", Lost}, SayDoubled: {"say_doubled", Doubled}, SayReordered: {"say_reordered", Wrong},
	SlowRecovery: {"slow_recovery", Failed}, SlowResume: {"slow_resume", Failed},
	NotLinearizable: {"not_linearizable", Wrong},
}

// Class returns the effect of the kind.
func (k Kind) Class() Class { return kinds[k].class }

// String returns the kind's name in reports.
func (k Kind) String() string { return kinds[k].name }

// MarshalText uses the same name in JSON.
func (k Kind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText reads a kind from a report.
func (k *Kind) UnmarshalText(name []byte) error {
	for i := range kinds {
		if kinds[i].name == string(name) {
			*k = Kind(i)
			return nil
		}
	}
	return fmt.Errorf("unknown kind of violation %q", name)
}

// maxExamples is how many cases of a kind are described in full.
const maxExamples = 5

// Violation is a kind of broken promise, with the number of cases and the first examples.
type Violation struct {
	Kind     Kind     `json:"kind"`
	Count    int64    `json:"count"`
	Examples []string `json:"examples"`
}

// Findings collects violations. Only one goroutine may use it.
type Findings struct{ found [kindCount]Violation }

// Add adds one case.
func (f *Findings) Add(k Kind, format string, args ...any) { f.addN(k, 1, format, args...) }

// addN adds n cases with one example.
func (f *Findings) addN(k Kind, n int64, format string, args ...any) {
	v := &f.found[k]
	v.Kind = k
	v.Count += n
	if len(v.Examples) < maxExamples {
		v.Examples = append(v.Examples, fmt.Sprintf(format, args...))
	}
}

// Take adds the findings of another judge.
func (f *Findings) Take(list ...Violation) {
	for _, found := range list {
		v := &f.found[found.Kind]
		v.Kind = found.Kind
		v.Count += found.Count
		v.Examples = append(v.Examples, found.Examples[:min(len(found.Examples), maxExamples-len(v.Examples))]...)
	}
}

// List returns the violations. The most frequent kind comes last, because a rare cause often has many effects, and the cause should stand
// first.
func (f *Findings) List() []Violation {
	out := []Violation{}
	for _, v := range f.found {
		if v.Count > 0 {
			out = append(out, v)
		}
	}
	slices.SortStableFunc(out, func(a, b Violation) int { return cmp.Compare(a.Count, b.Count) })
	return out
}

// Sum counts the cases of a class.
func Sum(list []Violation, c Class) (n int64) {
	for _, v := range list {
		if kinds[v.Kind].class == c {
			n += v.Count
		}
	}
	return n
}
