package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// measurement is one call of tier.ReportTime.
type measurement struct{ took, aim time.Duration }

// worstTimes returns the longest time of each kind. The keys leave out the package, which may have moved between two releases.
func worstTimes(results []*result) map[string]measurement {
	worst := map[string]measurement{}
	for _, r := range results {
		for _, value := range r.times {
			tookText, rest, _ := strings.Cut(value, " ")
			aimText, what, _ := strings.Cut(rest, " ")
			took, _ := time.ParseDuration(tookText) // Duration.String has written both
			aim, _ := time.ParseDuration(aimText)
			key := r.test + ": " + what
			if old, ok := worst[key]; !ok || took > old.took {
				worst[key] = measurement{took: took, aim: aim}
			}
		}
	}
	return worst
}

// compareTimes returns a table in Markdown.
func compareTimes(current, previous []*result) string {
	var b strings.Builder
	b.WriteString("| time | aim | this tree | previous release | |\n|---|---|---|---|---|\n")
	now, before := worstTimes(current), worstTimes(previous)
	for _, key := range slices.Sorted(maps.Keys(now)) {
		m := now[key]
		old, note := "not measured", ""
		if earlier, ok := before[key]; ok {
			old = round(earlier.took).String()
		}
		if m.took > m.aim {
			note = "missed"
		}
		fmt.Fprintf(&b, "| %s | %v | %v | %s | %s |\n", strings.ReplaceAll(key, "|", `\|`), round(m.aim), round(m.took), old, note)
	}
	return b.String()
}

// round leaves at least three digits of a duration.
func round(d time.Duration) time.Duration {
	unit := time.Duration(1)
	for d.Abs() >= 1000*unit && unit < time.Second {
		unit *= 10
	}
	return d.Round(unit)
}
