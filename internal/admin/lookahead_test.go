package admin

import (
	"fmt"
	"strings"
	"testing"
)

func verdictOf(members ...Member) Verdict {
	table := Table{Partitions: []Partition{{Owner: members[0].Node, Copies: []string{members[len(members)-1].Node}}}}
	return NewVerdict(members, table, nil)
}

func TestFailover_RequiresMemoryHeadroom(t *testing.T) {
	for _, tc := range []struct {
		usedMiB  []uint64 // per node, out of 1000 MiB
		findings int
	}{
		{[]uint64{800}, 0},
		{[]uint64{420, 420}, 0},
		{[]uint64{430, 430}, 2},
		{[]uint64{560, 560, 560}, 0},
		{[]uint64{570, 570, 570}, 3},
		{[]uint64{700, 510, 490}, 2},
		{[]uint64{670, 670, 670, 670, 670}, 0},
	} {
		var members []Member
		for i, used := range tc.usedMiB {
			members = append(members, Member{Node: fmt.Sprint("n", i), State: "alive", Memory: used << 20, MemoryCapacity: 1000 << 20})
		}
		if v := verdictOf(members...); len(v.Findings) != tc.findings {
			t.Errorf("%v MiB used: findings = %+v, want %d", tc.usedMiB, v.Findings, tc.findings)
		}
	}
}

func TestFailover_ExcludesDrainedNode(t *testing.T) {
	half := Member{Node: "a", State: "alive", Memory: 500 << 20, MemoryCapacity: 1000 << 20}
	drained := Member{Node: "c", State: "draining", Memory: 20 << 20, MemoryCapacity: 1000 << 20}
	if got := diagnoseFailoverMemory([]Member{half, half, drained}); len(got) != 2 || !strings.Contains(got[0].Todo, "1177 MiB") {
		t.Errorf("findings = %+v, want 2 that recommend 1177 MiB", got)
	}
}

func TestUpgrade_IsInformational(t *testing.T) {
	v := verdictOf(Member{Node: "a", State: "alive", Settings: map[string]string{SettingVersion: "1", SettingGames: "chat"}},
		Member{Node: "b", State: "alive", Settings: map[string]string{SettingVersion: "2", SettingGames: "bank,chat", "new": "on"}})
	if v.Level != Healthy || len(v.Notes) != 2 {
		t.Errorf("verdict = %+v, want healthy with 2 notes", v)
	}
}

func TestIgnore_AppliesOnlyToWarnings(t *testing.T) {
	for level, want := range map[Level]Level{Warning: Healthy, Critical: Critical} {
		v := verdictOf(Member{Node: "a", State: "alive", Findings: []Finding{{Level: level, Kind: KindCertificates}}})
		v.IgnoreWarnings([]FindingKind{KindDisk})
		if v.Level != level {
			t.Errorf("verdict after ignoring another kind = %+v, want level %s", v, level)
		}

		v.IgnoreWarnings([]FindingKind{KindCertificates})
		if v.Level != want {
			t.Errorf("verdict after ignoring a %s finding = %+v, want level %s", level, v, want)
		}
	}
}

// Anyone who can send gossip can forge nodes. They never get a link, so the table never lists them.
func TestVerdict_IgnoresForgedNodes(t *testing.T) {
	v := verdictOf(Member{Node: "a", State: "alive", Role: "leader"}, Member{Node: "x", State: "suspect"}, Member{Node: "y", State: "suspect"})
	if v.Level != Healthy || len(v.Notes) != 1 || !strings.HasPrefix(v.Survives, "1 node:") {
		t.Errorf("verdict = %+v, want a healthy cluster of 1 node, with 1 note", v)
	}

	v = verdictOf(Member{Node: "a", State: "alive", Role: "leader"}, Member{Node: "b", State: "suspect", Role: "learner"})
	if v.Level == Healthy {
		t.Errorf("verdict with a suspect learner = %+v, want unhealthy", v)
	}
}
