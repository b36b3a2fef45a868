package cluster

import (
	"slices"
	"strings"
)

// DamageIn returns the lines of a node's log that report damaged files or an unreadable entity.
func DamageIn(log string) (reports []string) {
	for line := range strings.Lines(log) {
		if strings.Contains(line, "the data directory was damaged") || strings.Contains(line, "an entity cannot be read") {
			reports = append(reports, line)
		}
	}
	return reports
}

// ExpectDamage declares that the caller corrupts a store on purpose.
func (n *Nodes) ExpectDamage() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isDamageExpected = true
}

// DamageReports returns what any process has logged about damage, unless that was expected.
func (n *Nodes) DamageReports() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isDamageExpected {
		return nil
	}

	reports := slices.Clone(n.damage)
	for _, p := range n.procs {
		reports = append(reports, DamageIn(p.Log())...)
	}
	return reports
}
