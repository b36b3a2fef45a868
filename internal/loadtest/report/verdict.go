package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report/measure"
	"gamed/protocol"
)

// Outcome returns the first word of the verdict: PASSED, FAILED or INTERRUPTED.
func (r *Report) Outcome() string {
	switch {
	case r.isInterruptedShow() && len(r.Violations) == 0, r.Interrupted && r.OK:
		return "INTERRUPTED"
	case r.OK:
		return "PASSED"
	}
	return "FAILED"
}

func (r *Report) isInterruptedShow() bool { return r.Interrupted && r.Scenario == "show" }

// Verdict is the result in plain words. It begins with the [Report.Outcome], and then says what the run could not check.
//
// It calls the results exact only if the scenario checks them, and all were checked and right. The drills search for that word.
func (r *Report) Verdict() string {
	outcome := r.Outcome()
	switch {
	case r.Error != "":
		return "FAILED: nothing was checked, because the test could not run."
	case r.isInterruptedShow() && outcome != "FAILED":
		return "INTERRUPTED: a show can only be checked at its end."
	}

	notChecked := r.NotChecked()
	switch {
	case !r.OK:
		outcome += ": " + strings.Join(slices.Concat(r.describeViolations(), r.Exceeded), "; ")
	case len(r.Violations) > 0:
		outcome += " within --max-lost: " + strings.Join(r.describeViolations(), "; ")
	case !r.hasCheckedResults():
		outcome += ": all limits held. The scenario has reported no check of its results"
	case len(notChecked) > 0:
		outcome += " for what was checked"
	case r.Interrupted:
		outcome += ": exact until then. Nothing was lost, duplicated or wrong"
	default:
		outcome += ": the results are exact. Nothing was lost, duplicated or wrong"
	}

	sentences := []string{outcome}
	if len(notChecked) > 0 {
		sentences = append(sentences, "Not checked: "+strings.Join(notChecked, "; "))
	}
	return strings.Join(append(sentences, r.describeLoad()...), ". ") + "."
}

func (r *Report) hasCheckedResults() bool {
	return len(r.Checks) > 0 || r.Questions > 0 || r.Deposits != nil || r.Words != nil
}

// NotChecked lists what the scenario should have checked and did not, with the number of cases.
func (r *Report) NotChecked() (list []string) {
	for _, c := range r.Checks {
		if c.Unknown > 0 {
			list = append(list, fmt.Sprintf("%q in %s of %s", c.Name, formatCount(c.Unknown), countOf(c.Passed+c.Failed+c.Unknown, "case")))
		}
	}
	if r.Unfinished > 0 {
		list = append(list, "the final results of "+countOf(r.Unfinished, "player"))
	}
	if r.DoubtfulPushes > 0 {
		list = append(list, "the order of pushes in "+countOf(r.DoubtfulPushes, "case")+
			", which a repeated join, a lost session, a network partition or a power cut can explain")
	}
	if r.Unreplayed > 0 {
		list = append(list, "the pushes that a resume could not replay, in "+countOf(r.Unreplayed, "case"))
	}
	for _, name := range slices.Sorted(maps.Keys(r.NotJudged)) {
		list = append(list, name+" in "+countOf(r.NotJudged[name], "case")+", because the load generator ran late")
	}
	return list
}

// describeLoad returns a sentence for each reason why the run says less about the cluster's speed than it seems to.
func (r *Report) describeLoad() (sentences []string) {
	if failed := r.failedPercent(r.Codes[measure.Unsent]); r.OK && failed > 0 {
		sentences = append(sentences, fmt.Sprintf("%.3g%% of the calls failed, which --max-errors allows", failed))
	}
	if r.OK && r.Calls == 0 {
		sentences = append(sentences, "No call was made during the stages")
	}
	if r.OK && r.Calls > 0 && r.Codes[string(protocol.CodeOK)] == 0 {
		sentences = append(sentences, "No call of the stages succeeded")
	}
	if r.OK && r.LeftEarly > 0 {
		sentences = append(sentences, "The load was lower than --stages, because "+countOf(r.LeftEarly, "player")+" left the loop early")
	}
	for _, f := range r.Faults {
		if r.OK && r.Calls > 0 && f.Measured == 0 {
			sentences = append(sentences, fmt.Sprintf("No call was made after %q %s", f.Fault, f.describeTime()))
			break
		}
	}

	switch hasMissedLimit := len(r.Exceeded) > 0 && r.Calls > 0; {
	case r.TooSlow == GeneratorTooSlow:
		return append(sentences, "The cluster's speed was not measured, because the load generator was too slow")
	case r.TooSlow == ClusterTooSlow:
		return append(sentences, "The cluster was too slow for this load")
	case hasMissedLimit && r.ExplainPause() != "":
		return append(sentences, "The load generator stood still, which may be the cause")
	case hasMissedLimit && r.Late.P99 > maxLatenessMS:
		return append(sentences, "The load generator ran late, which may be the cause")
	}
	return sentences
}

// effects describes the kinds of violations that make no result lost, duplicated or wrong: what is counted, and what happened to it.
var effects = map[check.Kind]struct{ noun, effect string }{
	check.CallUnanswered: {noun: "call", effect: "with an unknown outcome"},
	check.BalanceUnread:  {noun: "balance", effect: "could not be read"},
	check.StatusUnread:   {noun: "final score", effect: "could not be read"},
	check.ExportUnread:   {noun: "export", effect: "could not be read"},
	check.ResultUnread:   {noun: "result", effect: "could not be read"},
	check.ResultInDoubt:  {noun: "result", effect: "in doubt after calls with an unknown outcome"},
	check.WinnersUnknown: {noun: "show", effect: "whose winners and prizes could not be checked"},
	check.CallRefused:    {noun: "call", effect: "rejected"},
	check.LoginFailed:    {noun: "player", effect: "could not log in or join"},
	check.NodeDied:       {noun: "node", effect: "died"},
}

// describeViolations counts the violations by their effect.
func (r *Report) describeViolations() []string {
	var parts []string
	add := func(n int64, noun, effect string) {
		if n > 0 {
			parts = append(parts, countOf(n, noun)+" "+effect)
		}
	}
	add(r.Lost, "result", "lost")
	add(r.Doubled, "result", "duplicated")
	add(r.Wrong, "result", "wrong")
	add(r.Wronged, "player", "unfairly lost a life, points or a prize")

	for _, v := range r.Violations {
		if e, ok := effects[v.Kind]; ok {
			add(v.Count, e.noun, e.effect)
		} else if v.Kind.Class() == check.Failed {
			parts = append(parts, strings.ReplaceAll(string(v.Kind), "_", " ")+" ("+countOf(v.Count, "case")+")")
		}
	}

	if len(parts) == 0 {
		return nil
	}
	return []string{strings.Join(parts, ", ")}
}

// countOf writes "1 case" or "1,200 cases".
func countOf(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return formatCount(n) + " " + noun
}
