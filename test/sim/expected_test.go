package sim

import (
	"fmt"
	"regexp"
)

// expectedFailure is a known fault of gamed. A run that meets it is not failed for it. Whoever fixes the fault removes its entry.
type expectedFailure struct {
	name      string
	violation string // a regular expression for the invariant's message
	bound     string // if not empty, the entry applies only to runs that have reached this bound
	isSlow    bool   // it needs the scenario of TestSimSwarm_SlowNodes
	seed      uint64 // of TestSimExpectedFailures
}

var expectedFailures = []expectedFailure{
}

// violate reports a broken invariant. It fails the run, unless the violation is expected.
func (w *world) violate(format string, args ...any) {
	if w.failed {
		return
	}

	text := fmt.Sprintf(format, args...)
	for _, known := range expectedFailures {
		if regexp.MustCompile(known.violation).MatchString(text) && (known.bound == "" || w.reached[known.bound]) {
			w.logf("EXPECTED (%s): %s", known.name, text)
			w.reached[known.name] = true
			return
		}
	}
	w.fail("%s", text)
}
