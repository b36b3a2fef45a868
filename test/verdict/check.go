package main

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"gamed/internal/testkit/tier"
)

// finding is a reason for which a run has failed.
type finding struct {
	title  string
	output []string
}

// check returns the findings of a run. promises is the text of the pages that cite tests as proof.
func check(results []*result, selected []string, promises string) (findings []finding) {
	finished := map[string]bool{}
	for _, r := range results {
		finished[r.name()] = r.hasFinished()
		topLevel, _, _ := strings.Cut(r.test, "/")
		switch {
		case r.hasFailed() && !hasChild(results, r.folder, r.test, (*result).hasFailed),
			!r.hasFinished() && slices.ContainsFunc(r.output, crash.MatchString):
			findings = append(findings, finding{title: "FAILED " + r.name(), output: r.output})
		case r.test != "" && r.isSkipped() && strings.Contains(promises, "`"+topLevel+"`") && !isLeftToFullTier(results, r):
			findings = append(findings, finding{title: "SKIPPED, although a promise names it: " + r.name(), output: r.output})
		}
	}

	unfinished := slices.DeleteFunc(slices.Clone(selected), func(name string) bool {
		return finished[name] || strings.HasPrefix(path.Base(name), "Example") // one without output is only compiled
	})
	if len(unfinished) > 0 {
		findings = append(findings, finding{title: fmt.Sprint("NOT FINISHED: ", len(unfinished), " of the selected tests"), output: unfinished})
	}
	return findings
}

// hasChild reports whether a subtest of parent matches. The empty parent stands for the package.
func hasChild(results []*result, folder, parent string, matches func(*result) bool) bool {
	return slices.ContainsFunc(results, func(r *result) bool {
		isChild := r.test != "" && (parent == "" || strings.HasPrefix(r.test, parent+"/"))
		return r.folder == folder && isChild && matches(r)
	})
}

// isLeftToFullTier reports whether tier.Require has skipped a case of a test, and another of its cases has passed.
func isLeftToFullTier(results []*result, r *result) bool {
	return r.neededTier == tier.Full.String() && hasChild(results, r.folder, path.Dir(r.test), (*result).hasPassed)
}

// The summary must fit on a screen or two, because a CI system may show only the end of a log.
const (
	maxFindings = 20
	maxExcerpts = 5
	maxLines    = 8
)

var (
	crash   = regexp.MustCompile(`^(panic|fatal error): `)
	message = regexp.MustCompile(`^\w+\.go:\d+: `)
)

func summarize(findings []finding) string {
	var b strings.Builder
	for i, f := range findings[:min(len(findings), maxFindings)] {
		fmt.Fprintln(&b, f.title)
		if i < maxExcerpts {
			for _, line := range excerpt(f.output) {
				fmt.Fprintf(&b, "    %.240s\n", line)
			}
		}
	}
	if len(findings) > maxFindings {
		fmt.Fprintln(&b, "and", len(findings)-maxFindings, "more")
	}
	return b.String()
}

// excerpt returns the beginning of a crash report, or else the first lines of the last messages. That leaves out traces and nodes' logs.
func excerpt(output []string) []string {
	if i := slices.IndexFunc(output, crash.MatchString); i >= 0 {
		return output[i:min(i+maxLines, len(output))]
	}
	if messages := slices.DeleteFunc(slices.Clone(output), func(line string) bool { return !message.MatchString(line) }); len(messages) > 0 {
		return messages[max(0, len(messages)-maxLines):]
	}
	return output[:min(maxLines, len(output))]
}
