package sim

import (
	"regexp"
	"slices"
)

// expectedFailures lists the known bugs that are not fixed yet. Each pattern is matched against a test's name and its failure. Delete the
// line with the fix, and add the bug to test/mutants.
var expectedFailures = []string{
	// A Deliver that is not durable stays held while the store is down.
	`^TestSimFault_DelaysOnlyDependents/\w*down.* still waits for \[Deliver`,
	// Neither a room's new owner nor a resume repairs the broadcasts that have no offset.
	`^(TestSimSwarm|TestSimFault_\S+|TestSimPush_SurvivesLoss/(crash|resume)\S+) .* has lost the push of (Except|Latest)`,
}

func isExpectedFailure(test, failure string) bool {
	return slices.ContainsFunc(expectedFailures, func(pattern string) bool {
		return regexp.MustCompile(pattern).MatchString(test + " " + failure)
	})
}
