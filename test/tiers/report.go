package main

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// shownLines is how many lines of a failed test's output are printed. The log has all.
const shownLines = 150

// report is the judged result of a job.
type report struct {
	job     job
	elapsed time.Duration
	tests   []testResult
}

// testResult is the judged result of a test with its subtests. Without a name it is a failure of the whole binary.
type testResult struct {
	name      string
	status    status
	elapsed   time.Duration
	note      string
	output    string // of what failed
	casesLeft int    // subtests that only a higher tier runs
	times     []measurement
}

func (r report) filter(wanted status) []testResult {
	return slices.DeleteFunc(slices.Clone(r.tests), func(t testResult) bool { return t.status != wanted })
}

func (r report) status() status {
	for _, s := range []status{failed, notRun, passed, skipped} {
		if len(r.filter(s)) > 0 {
			return s
		}
	}
	return passed // it has only examples
}

// judge makes the report of a job. errExit is the error with which its process ended.
func (r *runner) judge(j job, log *testLog, errExit error) report {
	result := report{job: j}
	for _, name := range j.tests {
		result.tests = append(result.tests, r.judgeTest(j, log, name))
	}

	// A timeout, a leaked goroutine or an example fails the binary, but none of its tests.
	if errExit != nil && len(result.filter(failed)) == 0 {
		text := log.text.String()
		note := cmp.Or(crash.FindString(text), errExit.Error())
		failure := testResult{status: failed, note: note, output: lastLines(text)}
		if j.name() != j.dir { // it was the only test
			failure.name = j.tests[0]
			failure.times = result.tests[0].times
			result.tests = nil
		}
		result.tests = append(result.tests, failure)
	}
	return result
}

func (r *runner) judgeTest(j job, log *testLog, name string) testResult {
	family := log.family(name)
	if len(family) == 0 {
		return testResult{name: name, status: notRun}
	}

	result := testResult{name: name, status: family[0].status(), elapsed: family[0].elapsed}
	for _, record := range append(slices.Clone(family[1:]), family[0]) { // subtests first: their failures say more
		result.times = append(result.times, record.times...)
		if record.needs != "" && record.name != name {
			result.casesLeft++
		}
		if record.status() != failed {
			continue
		}

		result.status = failed
		result.output += lastLines(strings.Join(record.output, ""))
		if line := record.firstError(filepath.Join(r.root, j.dir)); result.note == "" && line != "" {
			result.note = strings.TrimLeft(strings.TrimPrefix(record.name, name)+" "+line, "/ ")
		}
	}

	switch {
	case result.status == failed && result.note == "": // t.Fail prints nothing
		for _, record := range family {
			if record.status() == failed {
				result.note = cmp.Or(result.note, record.lastMessage())
			}
		}
	case result.status == failed || result.status == notRun:
	case r.promised[name]:
		if result.note = log.findBrokenPromise(name); result.note != "" {
			result.status = failed
		}
	case result.status == skipped:
		result.note = family[0].lastMessage()
	}
	return result
}

func lastLines(text string) string {
	lines := strings.SplitAfter(text, "\n")
	return strings.Join(lines[max(0, len(lines)-shownLines):], "")
}

// formatTable returns the table of a run in Markdown, and whether the run has passed. The tests of a package that ran together share a
// row. Failures and measured times have their own rows, and so do skipped tests if listsSkips is set.
func formatTable(title string, reports []report, listsSkips bool) (table string, isOK bool) {
	var b strings.Builder
	addRow := func(name string, s status, duration time.Duration, note string) {
		note = strings.NewReplacer("|", `\|`, "\n", " ").Replace(note)
		fmt.Fprintf(&b, "| %s | %s | %v | %.200s |\n", name, s, round(duration), note)
	}
	b.WriteString("| test | result | duration | note |\n|---|---|---|---|\n")

	counts := map[status]int{}
	for _, r := range reports {
		isSingle := r.job.name() != r.job.dir
		if !isSingle {
			addRow(r.job.dir, r.status(), r.elapsed, summarize(r))
		}

		for _, test := range r.tests {
			counts[test.status]++
			name := path.Join(r.job.dir, test.name)
			switch {
			case isSingle:
				addRow(name, test.status, r.elapsed, test.note)
			case test.status == failed || test.status == skipped && listsSkips:
				addRow(name, test.status, test.elapsed, test.note)
			}

			for _, m := range worstTimes(test.times) {
				s := passed
				if m.took > m.promised {
					s = failed
				}
				addRow(name+": "+m.what, s, m.took, fmt.Sprint("promised: ", round(m.promised)))
			}
		}
	}

	fmt.Fprintf(&b, "\n%s: %d passed, %d failed, %d skipped, %d not run\n", title, counts[passed], counts[failed], counts[skipped],
		counts[notRun])
	return b.String(), counts[failed]+counts[notRun] == 0
}

// summarize counts the results of a job's tests.
func summarize(r report) string {
	var parts []string
	for _, s := range []status{passed, failed, skipped, notRun} {
		if count := len(r.filter(s)); count > 0 {
			parts = append(parts, fmt.Sprint(count, " ", s))
		}
	}

	casesLeft := 0
	for _, test := range r.tests {
		casesLeft += test.casesLeft
	}
	if casesLeft > 0 {
		parts = append(parts, fmt.Sprint(casesLeft, " cases left to the full tier"))
	}
	return strings.Join(parts, ", ")
}

// worstTimes keeps one measurement of each kind: the one that has the least time to spare.
func worstTimes(times []measurement) []measurement {
	var worst []measurement
	for _, m := range times {
		i := slices.IndexFunc(worst, func(w measurement) bool { return w.what == m.what })
		if i < 0 {
			worst = append(worst, m)
		} else if m.promised-m.took < worst[i].promised-worst[i].took {
			worst[i] = m
		}
	}
	return worst
}

// round leaves at least three digits of a duration.
func round(d time.Duration) time.Duration {
	unit := time.Duration(1)
	for d.Abs() >= 1000*unit && unit < time.Second {
		unit *= 10
	}
	return d.Round(unit)
}
