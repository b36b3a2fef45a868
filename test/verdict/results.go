package main

import (
	"cmp"
	"encoding/json"
	"os"
	"strings"

	"gamed/internal/testkit/tier"
)

// result sums up all runs of a test, a subtest or a package. The listener, for example, runs its tests once for each transport.
type result struct {
	folder, test string         // test is empty for the package itself
	actions      map[string]int // counts run, pass, skip and fail
	output       []string
	neededTier   string   // the tier that would not skip it
	times        []string // the values of tier.TimeKey
}

func (r *result) name() string { return strings.TrimSuffix(r.folder+"/"+r.test, "/") }

func (r *result) hasPassed() bool { return r.actions["pass"] > 0 }
func (r *result) hasFailed() bool { return r.actions["fail"] > 0 }
func (r *result) isSkipped() bool { return r.actions["skip"] > 0 && !r.hasPassed() }

func (r *result) hasFinished() bool {
	return r.actions["run"] <= r.actions["pass"]+r.actions["skip"]+r.actions["fail"]
}

func readResults(file string) ([]*result, error) {
	events, err := os.ReadFile(file)
	return parseResults(string(events)), err
}

// parseResults ignores lines that are not events of a package, such as the compiler's output or the last one of an interrupted run.
func parseResults(events string) (results []*result) {
	known := map[[2]string]*result{}
	for line := range strings.Lines(events) {
		var event struct{ Action, Package, Test, Output, Key, Value string }
		if json.Unmarshal([]byte(line), &event) != nil || event.Package == "" {
			continue
		}

		id := [2]string{event.Package, event.Test}
		if known[id] == nil {
			folder := strings.TrimPrefix(strings.TrimPrefix(event.Package, module), "/")
			known[id] = &result{folder: cmp.Or(folder, "."), test: event.Test, actions: map[string]int{}}
			results = append(results, known[id])
		}

		r := known[id]
		r.actions[event.Action]++
		text := strings.TrimSpace(event.Output)
		switch {
		case event.Key == tier.NeedsKey:
			r.neededTier = event.Value
		case event.Key == tier.TimeKey:
			r.times = append(r.times, event.Value)
		case text != "" && !strings.HasPrefix(text, "=== ") && !strings.HasPrefix(text, "--- "):
			r.output = append(r.output, text)
		}
	}
	return results
}
