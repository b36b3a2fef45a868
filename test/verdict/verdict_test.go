package main

import (
	"fmt"
	"strings"
	"testing"
)

// resultsOf parses events of package a, each written as "ACTION TEST [KEY VALUE]". The test "-" is the package.
func resultsOf(script string) []*result {
	var events strings.Builder
	for line := range strings.SplitSeq(script, ";") {
		words := append(strings.SplitN(line, " ", 4), "", "")
		fmt.Fprintf(&events, `{"Package":"%s/a","Action":%q,"Test":%q,"Key":%q,"Value":%q}`+"\n",
			module, words[0], strings.Trim(words[1], "-"), words[2], words[3])
	}
	return parseResults(events.String())
}

func TestCheck_PromisedTestMustRun(t *testing.T) {
	const leftToFull = "attr TestP/large needs-tier full;skip TestP/large;pass TestP"
	const skipped = "SKIPPED, although a promise names it: a/TestP"
	const unfinished = "NOT FINISHED: 1 of the selected tests\n    a/TestP"
	for script, want := range map[string]string{
		"pass TestP;skip TestOther":                            "",
		"skip TestP;pass TestP":                                "",
		"pass TestP/small;" + leftToFull:                       "",
		leftToFull:                                             skipped + "/large",
		"pass TestP/small;skip TestP/large;pass TestP":         skipped + "/large",
		"skip TestP":                                           skipped,
		"pass TestOther;attr TestP needs-tier full;skip TestP": skipped,
		"pass -":                             unfinished,
		"run TestP":                          unfinished,
		"fail TestP/small;fail TestP;fail -": "FAILED a/TestP/small",
		"pass TestP;fail -":                  "FAILED a",
	} {
		if got := strings.TrimSpace(summarize(check(resultsOf(script), []string{"a/TestP", "a/Example"}, "`TestP`"))); got != want {
			t.Errorf("%s: summary = %q, want %q", script, got, want)
		}
	}
}

func TestTimes_ShowWorstBesidePrevious(t *testing.T) {
	got := compareTimes(resultsOf("attr TestP time 3s 2s a kill;attr TestP time 1s 2s a kill;attr TestP time 1s 2s a drain"),
		resultsOf("attr TestP time 1.5s 2s a kill"))
	want := "| TestP: a drain | 2s | 1s | not measured |  |\n| TestP: a kill | 2s | 3s | 1.5s | missed |\n"
	if !strings.HasSuffix(got, want) {
		t.Errorf("report = %q, want the rows %q", got, want)
	}
}
