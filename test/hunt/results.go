package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// seedResult is a line that the simulator prints with -hunt.
type seedResult struct {
	Seed    uint64
	IsDone  bool   // false: the seed begins
	Failure string // "": it has passed
	Faults  map[string]faultCount
}

// faultCount says how often a kind of fault was asked for, and how often the simulator did not skip it.
type faultCount struct{ Asked, Happened int }

// failure is a group of seeds whose messages differ only in numbers and names.
type failure struct {
	kind    string
	message string   // of the first seed
	replays []string // the commands for the first maxReplays seeds
	count   int
}

// maxReplays is more than one, because equal messages can have different causes.
const maxReplays = 3

type profileTotal struct {
	seeds, failed int
	cpu           time.Duration
}

// results collects the seeds of a hunt, and prints its progress. It belongs to one goroutine at a time.
type results struct {
	out               io.Writer
	began, reportedAt time.Time
	totals            map[string]profileTotal // by the profile's name
	faults            map[string]faultCount
	failures          []*failure
}

func newResults(out io.Writer) *results {
	now := time.Now()
	return &results{out: out, began: now, reportedAt: now, totals: map[string]profileTotal{}, faults: map[string]faultCount{}}
}

// details matches what differs between two failures of one kind: quoted texts, words with a digit, and lists.
var details = regexp.MustCompile(`"[^"]*"|\S*\d\S*|\[.*|\{.*|(?s:\n.*)`)

func (r *results) add(p profile, seeds []seedResult, cpu time.Duration) {
	total := r.totals[p.String()]
	total.cpu += cpu
	for _, seed := range seeds {
		total.seeds++
		for kind, count := range seed.Faults {
			r.faults[kind] = faultCount{Asked: r.faults[kind].Asked + count.Asked, Happened: r.faults[kind].Happened + count.Happened}
		}
		if seed.Failure != "" {
			total.failed++
			r.addFailure(p, seed)
		}
	}
	r.totals[p.String()] = total

	if time.Since(r.reportedAt) >= time.Minute {
		r.reportedAt = time.Now()
		fmt.Fprintf(r.out, "%8v  %d seeds, %d failed\n", r.elapsed(), r.sum().seeds, r.sum().failed)
	}
}

func (r *results) addFailure(p profile, seed seedResult) {
	kind := details.ReplaceAllString(seed.Failure, "")
	i := slices.IndexFunc(r.failures, func(f *failure) bool { return f.kind == kind })
	if i < 0 {
		i = len(r.failures)
		r.failures = append(r.failures, &failure{kind: kind, message: seed.Failure})
	}

	f := r.failures[i]
	f.count++
	if f.count <= maxReplays {
		f.replays = append(f.replays, p.replay(seed.Seed))
		fmt.Fprintf(r.out, "%8v  %s, seed %d: %.200s\n", r.elapsed(), p, seed.Seed, seed.Failure)
	}
}

func (r *results) elapsed() time.Duration { return time.Since(r.began).Round(time.Second) }

func (r *results) sum() (sum profileTotal) {
	for _, total := range r.totals {
		sum.seeds += total.seeds
		sum.failed += total.failed
		sum.cpu += total.cpu
	}
	return sum
}

// minAsked is how often a fault must have been asked for, before it counts against the hunt that it never happened.
const minAsked = 100

// summarize prints the totals, and commands that replay each kind of failure. It returns an error unless the hunt has passed.
func (r *results) summarize() (err error) {
	table := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nPROFILE\tSEEDS\tFAILED\tCPU A SEED")
	for _, name := range slices.Sorted(maps.Keys(r.totals)) {
		t := r.totals[name]
		fmt.Fprintf(table, "%s\t%d\t%d\t%.2f s\n", name, t.seeds, t.failed, t.cpu.Seconds()/float64(max(t.seeds, 1)))
	}
	err = table.Flush()

	var counts []string
	for _, kind := range slices.Sorted(maps.Keys(r.faults)) {
		count := r.faults[kind]
		counts = append(counts, fmt.Sprintf("%s %d/%d", kind, count.Happened, count.Asked))
		if count.Happened == 0 && count.Asked >= minAsked {
			err = errors.Join(err, fmt.Errorf("the fault %q was asked for %d times, and never happened", kind, count.Asked))
		}
	}
	fmt.Fprintf(r.out, "\nFaults that happened, of those that were asked for: %s\n", strings.Join(counts, ", "))

	for _, f := range r.failures {
		fmt.Fprintf(r.out, "\n%d × %.300s\n    %s\n", f.count, f.message, strings.Join(f.replays, "\n    "))
	}

	sum := r.sum()
	fmt.Fprintf(r.out, "\n%d seeds in %v, with %v of CPU time\n", sum.seeds, r.elapsed(), sum.cpu.Round(time.Second))
	if sum.failed > 0 {
		err = errors.Join(err, fmt.Errorf("%d seeds have failed, in %d ways", sum.failed, len(r.failures)))
	}
	return err
}
