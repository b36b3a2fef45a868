//go:build integration

package main

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"gamed/games"
	"gamed/internal/cli/catalog"
	"gamed/internal/config"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/node"
	"gamed/internal/show/demo"
	"gamed/internal/testkit/tier"
)

// TestMain also lets the test binary stand in for gamed and for generators, so that nothing has to be built.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) < 2 || strings.HasPrefix(os.Args[1], "-"):
		_ = flag.Set("test.parallel", "8") // the tests mostly wait
		goleak.VerifyTestMain(m)
	case os.Args[1] == "certs" || os.Args[1] == "token" || os.Args[1] == "demo":
		os.Exit(demo.Program().Main(os.Args[1:]))
	default:
		main()
	}
}

// start runs a node in this process and returns its address for players.
func start(t *testing.T, change func(*config.Config)) string {
	t.Helper()
	cfg := config.Default()
	cfg.Node = "a"
	cfg.Listen = "127.0.0.1:0"
	cfg.Mesh = "127.0.0.1:0"
	cfg.Gossip = "127.0.0.1:0"
	cfg.Admin = "127.0.0.1:0"

	if change != nil {
		change(&cfg)
	}

	n, err := node.New(node.Options{Config: cfg, Games: catalog.Of(games.All()...), Version: "v1.0.0", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	go func() { done <- n.Run(context.Background()) }()
	t.Cleanup(func() { n.Kill(); <-done })
	return n.Addrs().Players
}

// load runs the tool and returns the exit code and the output. A scenario gets the seed of this run, unless args have another.
func load(t *testing.T, stop <-chan struct{}, args ...string) (code int, out, errs string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if slices.ContainsFunc(scenario.All(), func(s command.Scenario) bool { return s.Name == args[0] }) {
		args = slices.Concat(args[:1], []string{"--seed", fmt.Sprint(tier.Seed(t))}, args[1:])
	}

	var o, e strings.Builder
	code = demo.LoadTest().Run(ctx, args, stop, &o, &e)
	return code, o.String(), e.String()
}

// TestScenarios plays every scenario for a moment against a running node.
func TestScenarios(t *testing.T) {
	addr := start(t, nil)
	for _, s := range scenario.All() {
		args := []string{s.Name, "--addr", addr, "--players", "20", "--json", "--max-errors", "100%"}
		switch s.Name {
		case "show":
			args = append(args, "--questions", "1", "--seconds", "0.5")
		case "churn":
			args = append(args, "--addr", addr, "--every", "200ms") // churn needs two addresses
			fallthrough
		default:
			args = append(args, "--stages", "1s:50")
		}

		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			code, out, errs := load(t, nil, args...)
			var r report.Report
			if err := json.Unmarshal([]byte(out), &r); err != nil || r.Version != report.Version || r.Scenario == "" {
				t.Fatalf("no valid report: exit code %d, %v\n%s%s", code, err, errs, out)
			}
			isOnlySlow := len(r.Violations) == 1 && r.Violations[0].Kind == check.SlowResume && len(r.Exceeded) == 0 // the machine may be busy
			if r.OK != (code == command.ExitOK) || !r.OK && !isOnlySlow {
				t.Fatalf("exit code = %d with violations %v and exceeded limits %q, want at most a slow resume\n%s",
					code, r.Violations, r.Exceeded, errs)
			}
			// On a busy machine the stage ends before the players have sent all calls. The events include the calls before and after it.
			if r.Errors != r.Codes[measure.Unsent] || slices.ContainsFunc(r.Events, func(e report.Event) bool { return e.Failed > 0 }) {
				t.Errorf("the calls have the codes %v, want no failure of a call that was sent\n%s", r.Codes, errs)
			}
			if s.Name != "idle" && (r.Calls == 0 || r.Answer.Count == 0 || len(r.Timeline) == 0 || len(r.Percentiles) == 0) {
				t.Errorf("nothing was measured: %s", out)
			}
		})
	}
}

func TestAddr_URLsWithTransportFlags(t *testing.T) {
	t.Parallel()
	addr := start(t, nil)
	proxy := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr}))
	defer proxy.Close()
	ca := write(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})))

	for _, flags := range [][]string{{"http://" + addr}, {proxy.URL, "--ca", ca}, {"tls://" + proxy.Listener.Addr().String(), "--ca", ca}} {
		args := append([]string{"echo", "--players", "2", "--stages", "1s:10", "--websocket", "--addr"}, flags...)
		if code, out, errs := load(t, nil, args...); code != command.ExitOK {
			t.Errorf("%q: exit code = %d, want 0\n%s%s", args, code, errs, out)
		}
	}
	if code, _, errs := load(t, nil, "echo", "--tls", "--addr", "http://"+addr); code != command.ExitUsage {
		t.Errorf("--tls with http://: exit code = %d, want a usage error\n%s", code, errs)
	}
}

func TestExitCodes(t *testing.T) {
	t.Parallel()
	addr := start(t, nil)
	stopped := make(chan struct{})
	close(stopped)

	file := filepath.Join(t.TempDir(), "other.json")
	if err := os.WriteFile(file, []byte(`{"version": 99}`), 0o644); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		stop chan struct{}
		args string
		want int
		says string
	}{
		"too slow":     {nil, "echo --players 5 --stages 1s:50 --max-p99 1us --addr " + addr, command.ExitBroken, "the limit is 1µs"},
		"interrupted":  {stopped, "bank --players 5 --stages 1h:10 --addr " + addr, command.ExitInterrupted, "verdict    INTERRUPTED"},
		"nobody there": {nil, "bank --players 5 --addr 127.0.0.1:1", command.ExitConnect, "cannot connect to 127.0.0.1:1"},
		"show interrupted": {stopped, "show --players 6 --generators 2 --seconds 60 --addr " + addr,
			command.ExitInterrupted, "verdict    INTERRUPTED"},
		"generators find nobody": {nil, "bank --generators 2 --addr 127.0.0.1:1", command.ExitConnect, "cannot connect to 127.0.0.1:1"},
		"agent without a key":    {nil, "agent --listen 0.0.0.0:0", command.ExitUsage, "--agent-key-file"},
		"no saved checks":        {nil, "verify " + file, command.ExitUsage, "line 1"},
		"no such scenario":       {nil, "dance", command.ExitUsage, "dance"},
		"no such flag":           {nil, "show --nonsense", command.ExitUsage, "nonsense"},
		"no such binary":         {nil, "show --gamed /nonexistent/gamed", command.ExitUsage, "/nonexistent/gamed"},
		"no such set":            {nil, "show --set none --addr " + addr, command.ExitUsage, "none"},
		"no such stages":         {nil, "bank --stages fast", command.ExitUsage, "DURATION:CALLS_PER_SECOND"},
		"no such fault":          {nil, "bank --fault 5s:tickle", command.ExitUsage, "10s:kill n2"},
		"no such node":           {nil, "bank --fault 5s:heal;6s:split=a", command.ExitUsage, "10s:kill n2"},
		"foreign nodes":          {nil, "bank --fault 5s:heal --addr " + addr, command.ExitUsage, "started itself"},
		"no such key":            {nil, "bank --auth-key-file /nonexistent", command.ExitUsage, "/nonexistent"},
		"another version":        {nil, "compare " + file + " " + file, command.ExitUsage, "version 99"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if code, out, errs := load(t, c.stop, strings.Fields(c.args)...); code != c.want || !strings.Contains(out+errs, c.says) {
				t.Errorf("exit code %d, want %d and %q\n%s%s", code, c.want, c.says, out, errs)
			}
		})
	}
}
