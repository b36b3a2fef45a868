package command

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
)

// headerEvery is the number of lines after which the header line is repeated.
const headerEvery = 20

// progressPrinter writes one line for each second, so that people see what happens, and can scroll back to a fault.
type progressPrinter struct {
	out       io.Writer
	isEnabled bool
	seconds   int // length of the stages; 0: unknown
	lines     int
}

// printSecond writes one line.
func (p *progressPrinter) printSecond(s measure.Second) {
	if !p.isEnabled {
		return
	}
	if p.lines%headerEvery == 0 {
		fmt.Fprintf(p.out, "%6s %4s %9s %9s %9s %9s   %-24s %s\n", "time", "done", "players", "calls/s", "p50", "p99", "nodes", "errors")
	}

	p.lines++
	for _, f := range s.Faults {
		fmt.Fprintf(p.out, "%6s ----- %s\n", formatElapsed(s.At), f)
	}

	r := report.NewRow(&s)
	p50 := "-"
	p99 := "-"
	if len(s.Took) > 0 {
		p50 = measure.FormatMillis(r.P50)
		p99 = measure.FormatMillis(r.P99)
	}

	done := "-"
	if p.seconds > 0 {
		done = fmt.Sprint(min(100*(s.At+1)/p.seconds, 100), "%")
	}

	fmt.Fprintf(p.out, "%6s %4s %9d %9d %9s %9s   %-24s %s\n", formatElapsed(s.At), done, r.Players, r.Calls, p50,
		p99, formatNodeShares(r.Nodes), formatFailures(s.Codes))
}

func formatElapsed(seconds int) string { return fmt.Sprintf("%d:%02d", seconds/60, seconds%60) }

// formatNodeShares returns each node's share of the calls.
func formatNodeShares(nodes map[string]int64) string {
	var all int64
	for _, n := range nodes {
		all += n
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		parts = append(parts, fmt.Sprintf("%s %d%%", name, (100*nodes[name]+all/2)/all))
	}
	return strings.Join(parts, " ")
}

// formatFailures returns how often each code of a failed call came.
func formatFailures(codes map[string]int64) string {
	var parts []string
	for _, code := range slices.Sorted(maps.Keys(codes)) {
		if report.IsError(code) {
			parts = append(parts, fmt.Sprintf("%s %d", code, codes[code]))
		}
	}
	return strings.Join(parts, ", ")
}
