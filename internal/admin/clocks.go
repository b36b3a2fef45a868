package admin

import (
	"fmt"
	"slices"
	"time"
)

// MemberClock compares the clock of a node's machine with cluster time.
type MemberClock struct {
	SkewMS     int64 `json:"skew_ms"`            // how far the machine's time of day is ahead of cluster time
	IsLoopback bool  `json:"loopback,omitempty"` // only this machine can reach the node, so a wrong clock is only a note
}

func (c *MemberClock) skew() time.Duration { return time.Duration(c.SkewMS) * time.Millisecond }

// maxClockSkew is how far two clocks may be apart without a finding. The alerts MachineClockWrong and ClusterTimeWrong use it too.
const maxClockSkew = time.Minute

func areApart(a, b time.Duration) bool { return (a - b).Abs() > maxClockSkew }

// diagnoseClocks names the machines whose clocks differ from the others. If most machines agree, it compares cluster time with them.
func diagnoseClocks(members []Member) (findings []Finding) {
	known := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Clock == nil })
	level := Note // a developer's laptop sleeps every day
	if slices.ContainsFunc(known, func(m Member) bool { return !m.Clock.IsLoopback }) {
		level = Warning
	}
	add := func(todo, format string, args ...any) {
		findings = append(findings, Finding{Level: level, Kind: KindClocks, Text: fmt.Sprintf(format, args...), Todo: todo})
	}

	common, hasMajority := findCommonSkew(known, len(members))
	isClusterWrong := hasMajority && areApart(common, 0)
	if isClusterWrong {
		add("Daily rewards and seasons are shifted. If the machines are right, stop all nodes at a quiet time, and then start them: "+
			"a rolling restart keeps cluster time. Until then, use gamed check --ignore clocks.",
			"cluster time is %s the clocks of the machines", describeSkew(-common))
	}

	for _, m := range known {
		switch skew := m.Clock.skew(); {
		case hasMajority && areApart(skew, common):
			add(adviceForWrongClock, "node %s: its machine's clock is %s the other machines", m.Node, describeSkew(skew-common))
		case !isClusterWrong && areApart(skew, 0):
			add(adviceForWrongClock, "node %s: its machine's clock is %s cluster time", m.Node, describeSkew(skew))
		}
	}
	return findings
}

const adviceForWrongClock = "The node judges tokens by that clock. Check it, and set it with NTP; the node needs no restart. " +
	"Until then, use gamed check --ignore clocks."

// findCommonSkew returns the median skew, and whether more than half of all nodes agree with it. A node that reports no clock does not
// agree: otherwise the first node of an upgrade would speak for all machines.
func findCommonSkew(known []Member, nodes int) (median time.Duration, hasMajority bool) {
	var skews []time.Duration
	for _, m := range known {
		skews = append(skews, m.Clock.skew())
	}
	if len(skews) == 0 {
		return 0, false
	}

	slices.Sort(skews)
	median = skews[len(skews)/2]
	agreeing := slices.DeleteFunc(skews, func(skew time.Duration) bool { return areApart(skew, median) })
	return median, 2*len(agreeing) > nodes
}

func describeSkew(skew time.Duration) string {
	if skew < 0 {
		return skew.Abs().Round(time.Second).String() + " behind"
	}
	return skew.Round(time.Second).String() + " ahead of"
}
