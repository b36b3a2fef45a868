package check

import (
	"cmp"
	"fmt"
	"slices"
)

// Kind is a kind of violated guarantee, by its name in reports.
type Kind string

// The kinds.
const (
	LoginFailed     Kind = "login_failed"     // a player could not log in or join
	NodeDied        Kind = "node_died"        // a node exited although the test did not kill it
	ScenarioFailed  Kind = "scenario_failed"  // the function of a player returned an error, or panicked
	Stalled         Kind = "stalled"          // the scenario did not reach its end
	SessionLost     Kind = "session_lost"     // a session was lost
	CallUnanswered  Kind = "call_unanswered"  // the outcome of a call is unknown
	CallRefused     Kind = "call_refused"     // a call or cast was rejected with a code that the scenario does not allow
	RefusedEarly    Kind = "refused_early"    // an answer got too_late before the question closed
	WrongAccept     Kind = "wrong_accept"     // an answer was accepted that must be rejected
	AnswerChanged   Kind = "answer_changed"   // two ok replies to the same player and question contain different choices
	CountLost       Kind = "count_lost"       // a result counts fewer answers than were accepted
	CountExtra      Kind = "count_extra"      // a result counts more answers than were accepted
	VerdictLost     Kind = "verdict_lost"     // a player who was in got no verdict
	VerdictDoubled  Kind = "verdict_doubled"  // … got more than one verdict
	VerdictWrong    Kind = "verdict_wrong"    // … got a verdict that does not fit the accepted answer
	VerdictStray    Kind = "verdict_stray"    // a player who was out got a verdict
	AliveWrong      Kind = "alive_wrong"      // a result contains a wrong number of players who are still in
	EventWrong      Kind = "event_wrong"      // a question, a result or the winners with wrong content or in the wrong order
	WinnersWrong    Kind = "winners_wrong"    // wrong number, share or names of the winners
	ExportWrong     Kind = "export_wrong"     // a row of the export is missing, repeated, or differs from what its player saw
	MoneyLost       Kind = "money_lost"       // an account has less than was acknowledged
	MoneyExtra      Kind = "money_extra"      // … has more
	ReplyWrong      Kind = "reply_wrong"      // the reply to a deposit contains a wrong balance
	StreamGap       Kind = "stream_gap"       // a push of a stream is missing
	StreamDoubled   Kind = "stream_doubled"   // … came twice
	StreamDiffers   Kind = "stream_differs"   // two players got different pushes with the same offset
	SayLost         Kind = "say_lost"         // nobody heard a message that was acknowledged
	SayDoubled      Kind = "say_doubled"      // … it is in the stream twice
	SayReordered    Kind = "say_reordered"    // … it is in the stream before an earlier message of the same speaker
	SlowRecovery    Kind = "slow_recovery"    // a player had to wait too long after a kill
	SlowResume      Kind = "slow_resume"      // a session took too long to resume on another connection
	NotLinearizable Kind = "not_linearizable" // no order of the operations on an account fits their replies
	WrongedLife     Kind = "wronged_life"     // a player was eliminated despite a correct press in time, or no chance to press
	WrongedPoints   Kind = "wronged_points"   // … has fewer points than the player's own times give
	WrongedPrize    Kind = "wronged_prize"    // … has earned a share of the prize, and got none
	Unearned        Kind = "unearned"         // a wrong, late or missing answer kept a player in, or gave points

	BalanceUnread  Kind = "balance_unread"  // an account could not be read
	StatusUnread   Kind = "status_unread"   // a player's role and points could not be read
	ExportUnread   Kind = "export_unread"   // the export of a show could not be read
	ResultUnread   Kind = "result_unread"   // the call of Verify failed
	ResultInDoubt  Kind = "result_in_doubt" // Verify found a difference, which a call with an unknown outcome may explain
	WinnersUnknown Kind = "winners_unknown" // nobody can tell who should have won, because a status could not be read

	ClockStopped        Kind = "clock_stopped"         // a deadline was extended more than faults and lag explain
	HeldOpen            Kind = "held_open"             // a question took longer than faults and lag explain
	ExcusedWithoutFault Kind = "excused_without_fault" // a result leaves players out although no fault was injected
	CheaterGained       Kind = "cheater_gained"        // a cheater got a life, points or a prize beyond the documented limits
)

// Class groups the kinds by their effect: something was lost, duplicated or wrong, a player was treated unfairly, something could not be
// checked, or the scenario failed.
type Class uint8

// The classes.
const (
	Failed Class = iota
	Lost
	Doubled
	Wrong
	Wronged
	Unchecked
)

// Class returns the class that this kind of violation belongs to, such as Lost or Doubled.
func (k Kind) Class() Class {
	switch k {
	case LoginFailed, ScenarioFailed, NodeDied, Stalled, SlowRecovery, SlowResume, CallRefused:
		return Failed
	case CallUnanswered, BalanceUnread, StatusUnread, ExportUnread, ResultUnread, ResultInDoubt, WinnersUnknown:
		return Unchecked
	case SessionLost, CountLost, VerdictLost, MoneyLost, StreamGap, SayLost:
		return Lost
	case CountExtra, VerdictDoubled, MoneyExtra, StreamDoubled, SayDoubled:
		return Doubled
	case WrongedLife, WrongedPoints, WrongedPrize:
		return Wronged
	default:
		return Wrong
	}
}

// maxExamples is how many cases of a kind are described in full.
const maxExamples = 5

// Violation is a kind of violated guarantee, with the number of cases and the first examples.
type Violation struct {
	Kind     Kind     `json:"kind"`
	Count    int64    `json:"count"`
	Examples []string `json:"examples"`
}

// Findings collects violations. It is not safe for concurrent use.
type Findings struct{ violations []Violation }

// Add adds one case.
func (f *Findings) Add(k Kind, format string, args ...any) { f.addCases(k, 1, format, args...) }

// addCases adds count cases with one example.
func (f *Findings) addCases(k Kind, count int64, format string, args ...any) {
	f.Merge(Violation{Kind: k, Count: count, Examples: []string{fmt.Sprintf(format, args...)}})
}

// Merge adds the findings of another checker.
func (f *Findings) Merge(list ...Violation) {
	for _, found := range list {
		i := slices.IndexFunc(f.violations, func(v Violation) bool { return v.Kind == found.Kind })
		if i < 0 {
			i = len(f.violations)
			f.violations = append(f.violations, Violation{Kind: found.Kind})
		}
		v := &f.violations[i]
		v.Count += found.Count
		v.Examples = append(v.Examples, found.Examples[:min(len(found.Examples), maxExamples-len(v.Examples))]...)
	}
}

// List returns the violations. The most frequent kind comes last, because a rare cause often has many effects, and the cause should stand
// first.
func (f *Findings) List() []Violation {
	out := append([]Violation{}, f.violations...)
	slices.SortFunc(out, func(a, b Violation) int { return cmp.Or(cmp.Compare(a.Count, b.Count), cmp.Compare(a.Kind, b.Kind)) })
	return out
}

// Sum counts the cases of a class.
func Sum(list []Violation, c Class) (n int64) {
	for _, v := range list {
		if v.Kind.Class() == c {
			n += v.Count
		}
	}
	return n
}
