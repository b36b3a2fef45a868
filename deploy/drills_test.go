//go:build integration && unix

package deploy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/config"
	"gamed/internal/node"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// TestDrills runs the operators' own script, with fewer players and shorter faults. The upgrade includes a node of the profile "more".
func TestDrills(t *testing.T) {
	tier.Require(t, tier.Full)
	s := startStack(t, "PLAYERS=200", "HOLD=9")
	s.env = append(s.env, "PROMETHEUS="+prometheus(t, "4s", s.admin[:]))
	for _, drill := range []string{"crash", "silent", "split", "drain", "outage", "powercut"} {
		t.Log(s.run("deploy/drills/drill.sh", drill))
	}
	s.compose("--profile", "more", "up", "--detach", "gamed-4")
	s.awaitHealthy(4)
	t.Log(s.run("deploy/drills/drill.sh", "upgrade"))
}

// TestAlerts_FireInPrometheus covers the failures that the drills leave out. Exactly the expected alerts must fire.
func TestAlerts_FireInPrometheus(t *testing.T) {
	t.Parallel()
	var nodes []*node.Node
	var targets, join []string
	var stopLast context.CancelFunc
	for _, name := range []string{"a", "b", "c", "d"} {
		n, stop := startNode(t, name, join)
		nodes = append(nodes, n)
		stopLast = stop
		targets, join = append(targets, n.Addrs().Admin), append(join, n.Addrs().Gossip)
	}

	page := prometheus(t, "500ms", targets)
	s := &stack{t: t}
	expect := func(what string, links int, want ...string) {
		t.Helper()
		s.await(time.Minute, fmt.Sprint(what, " ", want), func() error {
			up, errUp := query(page, "gamed_cluster_member_up == 1")
			got, err := query(page, `group by (alertname) (ALERTS{alertstate="firing",severity="page",alertname!="MessagesAreSlow"})`)
			if err = errors.Join(errUp, err); err == nil && (len(up) != links || !slices.Equal(got, want)) {
				err = fmt.Errorf("%d links, alerts %v", len(up), got)
			}
			return err
		})
	}

	cut := func(on bool) {
		for _, x := range nodes[:2] {
			for _, y := range nodes[2:] {
				x.Cluster().Cut(y.Addrs().Node, on)
				y.Cluster().Cut(x.Addrs().Node, on)
			}
		}
	}

	expect("the cluster is healthy", 16)
	checkDashboard(t, page)

	s.await(time.Minute, "a commit in the histogram", func() error {
		_ = logIn(t, nodes[0].Addrs().Players, "ann", nil).Close() // a login changes the player's state
		found, err := query(page, "gamed_replica_commit_seconds_sum > 0")
		if err == nil && len(found) == 0 {
			err = errors.New("no commit was measured")
		}
		return err
	})

	cut(true)
	expect("a 2|2 partition", 8, "ClusterSplit", "NodeCutOff", "NodeNotReady") // the side with one voter disconnects its players
	cut(false)
	expect("a healed partition", 16)
	stopLast()
	expect("one node stopped gracefully", 9)
	nodes[2].Kill()
	expect("one of three killed", 4, "NodeDown")
	nodes[1].Kill()
	expect("two of three killed", 1, "HalfTheClusterGone", "NodeDown", "NodeNotReady")
}

// checkDashboard checks that Prometheus accepts the query of each panel.
func checkDashboard(t *testing.T, page string) {
	t.Helper()
	for _, expr := range dashboardQueries(t) {
		if _, err := query(page, expr); err != nil {
			t.Errorf("dashboard query %s: %v", expr, err)
		}
	}
}

func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	var board struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	text, err := os.ReadFile("grafana/dashboards/gamed.json")
	if err = errors.Join(err, json.Unmarshal(text, &board)); err != nil {
		t.Fatal(err)
	}

	for _, p := range board.Panels {
		for _, target := range p.Targets {
			queries = append(queries, target.Expr)
		}
	}
	return queries
}

// startNode runs a node in this process until the test ends. The returned function makes it leave gracefully.
func startNode(t *testing.T, name string, join []string) (*node.Node, context.CancelFunc) {
	t.Helper()
	cfg := config.Default()
	cfg.Node = name
	cfg.Join = join
	cfg.Listen = "127.0.0.1:0"
	cfg.Mesh = "127.0.0.1:0"
	cfg.Gossip = "127.0.0.1:0"
	cfg.Admin = "127.0.0.1:0"

	n, err := node.New(node.Options{Config: cfg, Version: "v1.0.0", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() { n.Kill(); stop(); <-done })
	return n, stop
}

// query returns the label alertname of each series in the result, sorted.
func query(page, expr string) (names []string, err error) {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get(page + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()

	var answer struct {
		Error string
		Data  struct {
			Result []struct{ Metric map[string]string }
		}
	}

	if err := json.NewDecoder(res.Body).Decode(&answer); err != nil || answer.Error != "" {
		return nil, errors.Join(err, errors.New(answer.Error))
	}
	for _, r := range answer.Data.Result {
		names = append(names, r.Metric["alertname"])
	}

	slices.Sort(names)
	return names, nil
}

// prometheus starts a Prometheus and returns its URL. It has the real rules, but each fires after delay. TestAlerts covers the real delays.
func prometheus(t *testing.T, delay string, targets []string, alertmanagers ...string) string {
	t.Helper()
	path := tier.RequireProgram(t, "prometheus", "prometheus")
	dir := t.TempDir()
	addr := fmt.Sprint("127.0.0.1:", port.Free(t))

	rules, err := os.ReadFile("prometheus/alerts.yml")
	rules = regexp.MustCompile(`for: \w+`).ReplaceAll(rules, []byte("for: "+delay))
	// Only its long delay distinguishes this alert from a planned restart.
	rules = regexp.MustCompile(`(alert: NodeNotBack\n.*\n +for:) \w+`).ReplaceAll(rules, []byte("$1 3m"))
	settings := fmt.Sprintf(`{global: {scrape_interval: 500ms, evaluation_interval: 500ms}, rule_files: [alerts.yml],
  scrape_configs: [{job_name: gamed, static_configs: [{targets: %s}]}], alerting: {alertmanagers: [{static_configs: [{targets: %s}]}]}}`,
		yamlList(targets), yamlList(alertmanagers))
	if err := errors.Join(err, os.WriteFile(dir+"/alerts.yml", rules, 0o600),
		os.WriteFile(dir+"/prometheus.yml", []byte(settings), 0o600)); err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), path, "--config.file="+dir+"/prometheus.yml",
		"--storage.tsdb.path="+dir+"/data",
		"--web.listen-address="+addr, "--log.level=error")
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context was canceled
	(&stack{t: t}).await(time.Minute, "the first scrape", func() error {
		up, err := query("http://"+addr, "up == 1")
		if err == nil && len(up) != len(targets) {
			err = fmt.Errorf("%d targets are up", len(up))
		}
		return err
	})
	return "http://" + addr
}

func yamlList(items []string) string { return strings.ReplaceAll(fmt.Sprintf("%q", items), " ", ", ") }
