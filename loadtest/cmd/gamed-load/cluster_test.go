//go:build integration

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/config"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/internal/show/demo"
)

// exact runs the tool and returns its report. The exit code must be 0.
func exact(t *testing.T, line string, more ...string) (r report.Report) {
	t.Helper()
	code, out, errs := load(t, nil, append(strings.Fields(line+" --json"), more...)...)
	if err := json.Unmarshal([]byte(out), &r); err != nil || code != command.ExitOK {
		t.Fatalf("%s: exit code %d, %v\n%s", line, code, err, errs)
	}
	return r
}

// serve runs a command that listens, until end is called or the test ends.
func serve(t *testing.T, args ...string) (addr string, end func()) {
	t.Helper()
	out, in := io.Pipe()
	stop := make(chan struct{})
	done := make(chan int, 1)
	go func() {
		defer in.Close()
		done <- demo.LoadTest().Run(context.Background(), append(args, "--listen", "127.0.0.1:0"), stop, in, io.Discard)
	}()

	end = sync.OnceFunc(func() {
		close(stop)
		if <-done != command.ExitOK {
			t.Errorf("%v failed", args)
		}
	})

	t.Cleanup(end)
	line, _ := bufio.NewReader(out).ReadString('\n')
	return strings.TrimSpace(line[strings.LastIndex(line, " ")+1:]), end
}

func write(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// The players of three processes play one show. Its counts are correct only if the checker has the records of all three.
func TestGenerators_ShareShowThroughKill(t *testing.T) {
	t.Parallel()
	r := exact(t, "show --players 91 --generators 3 --questions 1 --seconds 5", "--fault", "500ms:kill n2")
	if r.Generators != 3 || r.Players != 91 || r.Winners == 0 || r.Recovery.Count != 91 || len(r.Faults) != 1 ||
		r.Faults[0].Fault != "kill n2" {
		t.Errorf("report = %+v, want 3 generators, 91 recovered players, winners and the fault kill n2", r)
	}
}

func TestAgents_ShareRate(t *testing.T) {
	t.Parallel()
	key := write(t, "a secret of the load test")
	one, _ := serve(t, "agent", "--agent-key-file", key)
	two, _ := serve(t, "agent", "--agent-key-file", key)

	line := fmt.Sprintf("bank --players 40 --stages 2s:1 --think 400ms --seed 1 --addr %s --agents %s,%s", start(t, nil), one, two)
	if r := exact(t, line, "--agent-key-file", key); r.Generators != 2 || r.Players != 40 || r.Calls == 0 ||
		r.Calls > 260 || r.Deposits.Acknowledged != r.Codes["ok"] {
		t.Errorf("report = %+v, want 2 generators, 40 players and about 200 acknowledged calls", r)
	}
	if code, _, errs := load(t, nil, strings.Fields(line)...); code != command.ExitConnect || !strings.Contains(errs, "--agent-key-file") {
		t.Errorf("without the key: exit code = %d, want ExitConnect and a hint at --agent-key-file: %s", code, errs)
	}
}

func TestSecuredCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	gamed := func(line string) string {
		out, err := exec.Command(os.Args[0], strings.Fields(strings.ReplaceAll(line, "DIR", dir))...).Output()
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		return string(out)
	}

	gamed("certs ca DIR")
	gamed("certs server DIR players 127.0.0.1")
	gamed("token --new-key EdDSA --kid first --auth-key-file DIR/sign.json --public DIR/check.json")
	const token = "token --auth-key-file DIR/sign.json "
	tokens := write(t, gamed(token+"ann")+gamed(token+"bob")+gamed(token+"eve --role host"))

	line := "show --players 2 --questions 1 --seconds 0.5 --ca " + dir + "/ca.pem --addr " + start(t, func(c *config.Config) {
		c.Auth = "jwt"
		c.AuthKeyFile = dir + "/check.json"
		c.TLSCert = dir + "/players.pem"
		c.TLSKey = dir + "/players.key"
	})

	exact(t, line, "--auth-key-file", dir+"/sign.json", "--websocket")
	exact(t, "bank --players 2 --stages 1s:10 "+line[strings.Index(line, "--ca"):], "--auth-key-file", dir+"/sign.json")
	exact(t, line, "--token-file", tokens, "--generators", "2")
	if code, _, errs := load(t, nil, strings.Fields(line)...); code != command.ExitConnect {
		t.Errorf("without tokens: exit code = %d, want ExitConnect: %s", code, errs)
	}
}

func TestFaults_InDemo(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	demo := exec.CommandContext(ctx, os.Args[0], "demo", "--bots", "0")
	_, _ = demo.StdinPipe() // the demo exits when its stdin closes; Start reports errors
	out, _ := demo.StdoutPipe()
	defer func() { stop(); _ = demo.Wait() }()

	if err := demo.Start(); err != nil {
		t.Fatal(err)
	}

	lines := bufio.NewScanner(out)
	after := func(text string) string {
		for lines.Scan() {
			if _, rest, found := strings.Cut(lines.Text(), text); found {
				return rest
			}
		}
		t.Fatalf("the demo never printed %q", text)
		return ""
	}

	exact(t, "bank --players 20 --stages 1s:100 --demo "+after("in your browser: "), "--fault", "200ms:drain n2; 400ms:start n2")
	after("draining node 2")
	after("started node 4")
}

func TestDuelAndOdds_SurviveKill(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"duel", "odds"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// Every call must succeed. The last stage lets players make the turns that were due during the failover.
			exact(t, name+" --players 100 --stages 2s:200,6s:0 --gamed "+os.Args[0], "--fault", "700ms:kill n2")
		})
	}
}
