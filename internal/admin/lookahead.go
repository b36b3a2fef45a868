package admin

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file has the findings that compare nodes. They warn of problems before they occur.

// FindingKind is a category of warnings that an operator can choose to ignore, for example while a rolling restart changes a setting.
type FindingKind string

// The values of FindingKind. Other findings have none.
const (
	KindCertificates FindingKind = "certificates"
	KindClocks       FindingKind = "clocks"
	KindDisk         FindingKind = "disk"
	KindMemory       FindingKind = "memory"
	KindPanics       FindingKind = "panics"
	KindSettings     FindingKind = "settings"
	KindStuck        FindingKind = "stuck"
)

// FindingKinds lists all values of FindingKind.
var FindingKinds = []FindingKind{KindCertificates, KindClocks, KindDisk, KindMemory, KindPanics, KindSettings, KindStuck}

// IgnoreWarnings turns the warnings of some kinds into notes. Critical findings stay.
func (v *Verdict) IgnoreWarnings(kinds []FindingKind) {
	findings := v.Findings
	v.Findings = []Finding{}
	for _, f := range findings {
		if f.Level == Warning && slices.Contains(kinds, f.Kind) {
			f.Level = Note
		}
		v.add(f)
	}

	if len(v.Findings) == 0 {
		v.Level = Healthy
		v.Title = titleHealthy
	}
}

// diagnoseFailoverMemory names the nodes that would reject players, or be killed, if another node stopped. It assumes that the node that
// uses the most memory fails, and that the others share its memory evenly. The alert NoMemoryForFailover computes the same.
func diagnoseFailoverMemory(members []Member) (findings []Finding) {
	takers := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.State != "alive" || m.Memory == 0 })
	if len(takers) < 2 {
		return nil
	}

	var fullest uint64
	for _, m := range takers {
		fullest = max(fullest, m.Memory)
	}

	for _, m := range takers {
		needed := m.Memory + fullest/uint64(len(takers)-1)
		if m.MemoryCapacity == 0 || needed*100 < m.MemoryCapacity*nearlyFullPercent {
			continue
		}

		text := fmt.Sprintf("node %s: its memory would not hold a failover: it uses %d of %d MiB, and needs about %d if another node stops",
			m.Node, m.Memory>>20, m.MemoryCapacity>>20, needed>>20)
		todo := fmt.Sprintf("Add a node before you stop one. Then give each node %d MiB or more.", needed*100/nearlyFullPercent>>20+1)
		findings = append(findings, Finding{Level: Warning, Kind: KindMemory, Text: text, Todo: todo})
	}
	return findings
}

// Keys of Member.Settings whose values depend on the build. They differ between nodes during each upgrade, so a difference is reported as a
// note, not as a warning.
const (
	SettingVersion = "version"
	SettingGames   = "games"
)

// diagnoseSettings names each setting in which the nodes differ. A node that does not report a setting is not compared.
func diagnoseSettings(members []Member) (findings []Finding) {
	nodesByValue := map[string]map[string][]string{} // by setting
	for _, m := range members {
		for setting, value := range m.Settings {
			if nodesByValue[setting] == nil {
				nodesByValue[setting] = map[string][]string{}
			}
			nodesByValue[setting][value] = append(nodesByValue[setting][value], m.Node)
		}
	}

	for _, setting := range slices.Sorted(maps.Keys(nodesByValue)) {
		var groups []string
		for _, value := range slices.Sorted(maps.Keys(nodesByValue[setting])) {
			groups = append(groups, fmt.Sprintf("%.200q on %s", value, strings.Join(nodesByValue[setting][value], ", ")))
		}

		difference := setting + ": " + strings.Join(groups, "; ")
		switch {
		case len(groups) == 1:
		case setting == SettingVersion || setting == SettingGames:
			findings = append(findings, Finding{Level: Note, Kind: KindSettings, Text: "the nodes differ in their " + difference,
				Todo: "Finish the upgrade, or roll it back."})
		default:
			findings = append(findings, Finding{Level: Warning, Kind: KindSettings, Text: "the nodes differ in --" + difference,
				Todo: "Use the same value on all nodes. During the rolling restart, use gamed check --ignore settings."})
		}
	}
	return findings
}
