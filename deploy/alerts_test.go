//go:build integration && unix

package deploy

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestAlerts checks that Prometheus accepts the rules, and that each alert fires in its own case and in no other. The runbook must have
// an entry for each alert that says what players notice.
func TestAlerts(t *testing.T) {
	t.Parallel()
	promtool := tier.RequireProgram(t, "promtool", "prometheus")
	for _, args := range [][]string{{"check", "rules", "alerts.yml"}, {"test", "rules", "alerts_test.yml"}} {
		cmd := exec.CommandContext(t.Context(), promtool, args...)
		cmd.Dir = "prometheus"
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}

	read := func(file string) string {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}

	tests := read("prometheus/alerts_test.yml")
	runbook := read("../docs/guides/runbook.md")
	names := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(read("prometheus/alerts.yml"), -1)
	if len(names) < 10 {
		t.Fatalf("alerts.yml has %d alerts, want at least 10", len(names))
	}

	for _, n := range names {
		if !strings.Contains(tests, `alertname="`+n[1]+`"`) {
			t.Errorf("alert %s has no test in alerts_test.yml", n[1])
		}
		if !strings.Contains(runbook, "\n## "+n[1]+"\n\n**Players notice:** ") {
			t.Errorf("%s has no entry in docs/guides/runbook.md that begins with what players notice", n[1])
		}
	}
}

func alertQueries(t *testing.T) (queries []string) {
	t.Helper()
	var file struct {
		Groups []struct{ Rules []struct{ Expr string } }
	}
	text, err := os.ReadFile("prometheus/alerts.yml")
	testkit.Must(t, err)
	testkit.Must(t, yaml.Unmarshal(text, &file))

	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			queries = append(queries, rule.Expr)
		}
	}
	return queries
}

// A join with gamed_build_info fails while a node has two such series in range, as after an upgrade or a change of addresses.
func TestQueries_NeedNoJoinForNames(t *testing.T) {
	for _, expr := range append(dashboardQueries(t), alertQueries(t)...) {
		if strings.Contains(expr, "gamed_build_info") {
			t.Errorf("%s: use the labels instance and node, which have the node's name", expr)
		}
	}
}
