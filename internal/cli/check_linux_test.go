//go:build integration

package cli

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func TestCheck_ReportsSettingsMismatch(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sign := filepath.Join(dir, "sign.json")
	public := filepath.Join(dir, "public.json")
	other := filepath.Join(dir, "other.json")
	ok(t, "token", "--new-key", "EdDSA", "--kid", "one", "--auth-key-file", sign, "--public", public)
	ok(t, "token", "--new-key", "EdDSA", "--kid", "one", "--auth-key-file", other)

	cfg := loopbackConfig("a")
	cfg.Auth = "jwt"
	cfg.AuthKeyFile = sign
	cfg.WebOrigins = []string{"https://a.example", "https://b.example"}
	a := runNode(t, cfg)

	cfg.Node = "b"
	cfg.Join = []string{a.Addrs().Gossip}
	cfg.Zone = "another"
	cfg.AuthKeyFile = other
	cfg.WebOrigins = []string{"https://b.example", "https://a.example"}
	cfg.SessionTTL = time.Hour
	b := runNode(t, cfg)

	testkit.Await(t, "a --session-ttl mismatch", func() bool { return a.says(`differ in --session-ttl: "1h0m0s" on b; "1m0s" on a`) })
	testkit.Await(t, "an --auth-key-file mismatch", func() bool { return b.says("differ in --auth-key-file") })
	testkit.Await(t, "gamed check --ignore to pass", func() bool {
		return newTerminal().run("check", "--ignore", "disk,settings", "--admin", a.Addrs().Admin) == cmdkit.ExitOK
	})

	testkit.Must(t, os.Rename(public, other)) // it accepts the same tokens as a's file
	testkit.Must(t, b.Reload())
	if said := a.ask(t, cmdkit.ExitProblem, "check"); strings.Count(said, "differ in") != 1 {
		t.Errorf("want exactly one settings mismatch, got:\n%s", said)
	}

	var metrics string
	testkit.Must(t, (&admin.Client{URL: "http://" + b.Addrs().Admin}).Do(t.Context(), "GET", "/metrics", &metrics))
	if !strings.Contains(metrics, `gamed_node_setting_info{setting="session-ttl",value="1h0m0s"} 1`) {
		t.Error("metrics are missing gamed_node_setting_info for session-ttl")
	}
}

// serveInShell starts a node after a shell command that sets its limits.
func serveInShell(t *testing.T, limits string, args ...string) (players, adminAddr, gossip string) {
	t.Helper()
	tier.SkipUnderRace(t, "it starts processes")
	p := testkit.Serve(t, exec.Command("sh", "-c", limits+`; exec gamed "$@"`, "-"), args...)
	return p.Players, p.Admin, p.Gossip
}

func awaitCommand(t *testing.T, code int, text string, args ...string) {
	t.Helper()
	testkit.Await(t, fmt.Sprintf("%q with exit code %d from %q", text, code, args), func() bool {
		tm := newTerminal()
		return tm.run(args...) == code && strings.Contains(tm.out.String(), text)
	})
}

// The node allows 100 connections. Players use 50, and an unauthenticated client takes the rest.
func TestCheck_OnlyPlayersFillNode(t *testing.T) {
	t.Parallel()
	players, addr, _ := serveInShell(t, "ulimit -n 150")
	awaitCommand(t, cmdkit.ExitOK, "the cluster is healthy", "check", "--admin", addr)
	var crowd []*client.Client
	addPlayers := func(count int) {
		for range count {
			c, err := client.Dial(t.Context(), []string{players}, client.Options{Name: fmt.Sprint("p", len(crowd))})
			testkit.Must(t, err)
			t.Cleanup(c.Abort)
			crowd = append(crowd, c)
		}
	}

	addPlayers(50)
	var silent []net.Conn
	for range 80 {
		c, err := net.Dial("tcp", players)
		testkit.Must(t, err)
		silent = append(silent, c)
	}
	awaitCommand(t, cmdkit.ExitOK, "connections (100) refused", "check", "--admin", addr)
	expect(t, cmdkit.ExitOK, "health", "--admin", addr)
	for _, c := range silent {
		_ = c.Close()
	}

	addPlayers(50)
	awaitCommand(t, cmdkit.ExitProblem, "players use all connections", "health", "--admin", addr)
	crowd[0].Abort()
	awaitCommand(t, cmdkit.ExitOK, "ready", "health", "--admin", addr)
	awaitCommand(t, cmdkit.ExitProblem, ": connections: 99 of 100", "check", "--admin", addr)
}

func TestCheck_NotReadyWhenMemoryIsFull(t *testing.T) {
	t.Parallel()
	_, _, gossip := serveInShell(t, "true", "--node", "large")
	_, small, _ := serveInShell(t, "export GOMEMLIMIT=4MiB", "--node", "small", "--join", gossip)
	awaitCommand(t, cmdkit.ExitProblem, "its memory is full", "health", "--admin", small)
	awaitCommand(t, cmdkit.ExitProblem, "node small: its memory would not hold a failover", "check", "--admin", small)
}
