package admin

import (
	"slices"
	"testing"
	"time"
)

func membersWithSkews(skews ...time.Duration) (members []Member) {
	for i, skew := range skews {
		members = append(members, Member{Node: string(rune('a' + i)), Clock: &MemberClock{SkewMS: skew.Milliseconds()}})
	}
	return members
}

func TestClocks_FindingsNameWhatIsWrong(t *testing.T) {
	const hour = time.Hour
	for name, c := range map[string]struct {
		members []Member
		want    []string
	}{
		"within a minute": {members: membersWithSkews(0, time.Minute, 10*time.Second)},
		"no reports":      {members: []Member{{Node: "a"}}},
		"one machine": {members: membersWithSkews(0, -hour, 0),
			want: []string{"node b: its machine's clock is 1h0m0s behind the other machines"}},
		"cluster time": {members: membersWithSkews(hour, hour, hour),
			want: []string{"cluster time is 1h0m0s behind the clocks of the machines"}},
		"the only node": {members: membersWithSkews(-hour),
			want: []string{"cluster time is 1h0m0s ahead of the clocks of the machines"}},
		"the machine that gave the cluster its time": {members: membersWithSkews(0, -hour, -hour),
			want: []string{"cluster time is 1h0m0s ahead of the clocks of the machines",
				"node a: its machine's clock is 1h0m0s ahead of the other machines"}},
		"no majority": {members: membersWithSkews(0, hour),
			want: []string{"node b: its machine's clock is 1h0m0s ahead of cluster time"}},
		"the first node of an upgrade": {members: append(membersWithSkews(hour), Member{Node: "b"}, Member{Node: "c"}),
			want: []string{"node a: its machine's clock is 1h0m0s ahead of cluster time"}},
	} {
		var got []string
		for _, f := range diagnoseClocks(c.members) {
			got = append(got, f.Text)
			if f.Level != Warning || f.Kind != KindClocks {
				t.Errorf("%s: finding = %+v, want a warning of the kind clocks", name, f)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: findings = %q, want %q", name, got, c.want)
		}
	}
}

func TestClocks_OnlyANoteOnLoopback(t *testing.T) {
	members := membersWithSkews(time.Hour)
	members[0].Clock.IsLoopback = true
	if got := diagnoseClocks(members); len(got) != 1 || got[0].Level != Note {
		t.Errorf("findings = %+v, want one note", got)
	}
}
