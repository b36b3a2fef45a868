package sim

import (
	"regexp"
	"slices"
)

// expectedFailures lists the known bugs that are not fixed yet. Each pattern is matched against a test's name and its failure. Delete the
// line with the fix, and add the bug to test/mutants.
var expectedFailures []string

func isExpectedFailure(test, failure string) bool {
	return slices.ContainsFunc(expectedFailures, func(pattern string) bool {
		return regexp.MustCompile(pattern).MatchString(test + " " + failure)
	})
}
