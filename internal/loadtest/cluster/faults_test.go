package cluster

import (
	"strings"
	"testing"
)

func TestParseFaults(t *testing.T) {
	f, err := ParseFaults("10s:kill n2; 20s:start n2; 30s:split n1|n2,n3; 1m:heal; 50s:stop n3 8s; 5s:drain n1; 2m:stop n1")
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, s := range f.steps {
		got = append(got, s.at.String()+" "+s.describe())
	}

	want := "5s drain n1; 10s kill n2; 20s start n2; 30s split n1|n2,n3; 50s stop n3 8s; 58s continue n3; 1m0s heal; 2m0s stop n1"
	if all := strings.Join(got, "; "); all != want || !f.Has("split") {
		t.Errorf("steps = %s, want %s", all, want)
	}
	if err := f.ResolveNodeNames([]string{"n1", "n2", "n3"}); err != nil {
		t.Error(err)
	}
	if err := f.ResolveNodeNames([]string{"n1", "n2"}); err == nil || !strings.Contains(err.Error(), "n3") {
		t.Errorf("ResolveNodeNames without n3 = %v, want an error that names n3", err)
	}

	for _, wrong := range []string{"kill b", "5:kill b", "5s:kill", "5s:kill b c", "5s:heal b", "5s:stop",
		"5s:stop b fast", "-1s:kill b", "5s:", "5s:tickle b", "5s:split"} {
		if _, err := ParseFaults(wrong); err == nil {
			t.Errorf("ParseFaults(%q) succeeded, want an error", wrong)
		}
	}
}

func TestFaults_PowerCutClassification(t *testing.T) {
	for _, c := range []struct {
		plan  string
		nodes int
		want  bool
	}{
		{"1s:kill n1", 1, true}, {"1s:kill n1; 1s:kill n2", 3, true},
		{"1s:kill n1", 3, false}, {"1s:kill n1; 20s:kill n2", 5, false}, {"1s:stop n1 5s; 1s:stop n2 5s", 3, false},
	} {
		if f, err := ParseFaults(c.plan); err != nil || f.HasPowerCut(c.nodes) != c.want {
			t.Errorf("%s: want HasPowerCut(%d) = %v; parse error: %v", c.plan, c.nodes, c.want, err)
		}
	}
}
