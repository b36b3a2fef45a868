//go:build integration

package cli

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/pending"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/part"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// warningCauses has a function for each kind of warning. It starts real nodes, provokes the warning, and returns their admin ports.
var warningCauses = map[admin.FindingKind]func(t *testing.T) []string{
	admin.KindCertificates: func(t *testing.T) []string {
		dir := t.TempDir()
		testkit.Must(t, signCertificate(t, nil, forNames("localhost"), -80, 10).Write(dir+"/players"))
		return servePair(t, "true", "--tls-cert", dir+"/players.pem", "--tls-key", dir+"/players.key")
	},
	admin.KindClocks: func(t *testing.T) []string {
		_, first, gossip := serveInShell(t, "export GAMED_FAULT=clock:1h", "--node", "a")
		// While all nodes are on loopback, it is only a note.
		_, second, _ := serveInShell(t, "true", "--node", "b", "--join", gossip, "--listen", "0.0.0.0:0", "--insecure")
		return []string{first, second}
	},
	admin.KindDisk: func(t *testing.T) []string {
		disk := t.TempDir()
		testkit.Must(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=256m"))
		t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
		nodes := runCluster(t, 2, disk+"/data", "")

		var space syscall.Statfs_t
		testkit.Must(t, syscall.Statfs(disk, &space))
		filler, err := os.Create(filepath.Join(disk, "filler"))
		testkit.Must(t, err)
		defer filler.Close()
		testkit.Must(t, syscall.Fallocate(int(filler.Fd()), 0, 0, int64(space.Bavail)*space.Bsize-10<<20))
		return adminPorts(nodes)
	},
	admin.KindMemory:   func(t *testing.T) []string { return servePair(t, "export GOMEMLIMIT=4MiB") },
	admin.KindSettings: func(t *testing.T) []string { return servePair(t, "true", "--session-ttl", "1h") },
	admin.KindPanics: func(t *testing.T) []string {
		nodes := runCluster(t, 2, t.TempDir(), "")
		_, err := nodes[0].login(t, "ann").Call(t.Context(), "cup:final", "begin", nil)
		testkit.Must(t, err)
		return adminPorts(nodes)
	},
	admin.KindStuck: func(t *testing.T) []string {
		tier.Require(t, tier.Full) // it waits for more than a minute
		db := storetest.StartPostgres(t)
		nodes := runCluster(t, 1, t.TempDir(), db.URL(t)) // a single node has nobody else to report for it
		ann := nodes[0].login(t, "ann")
		ann.bank("deposit", "", 5)

		db.Pause(t)
		t.Cleanup(func() { db.Resume(t) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = ann.Call(ctx, "bank:", "deposit", part.NewMap().Int("amount", 5)) // it cannot be saved, so it gets no reply
		return adminPorts(nodes)
	},
}

// servePair starts two nodes. Only the second has the limits and the flags.
func servePair(t *testing.T, limits string, flags ...string) []string {
	t.Helper()
	_, first, gossip := serveInShell(t, "true", "--node", "a")
	_, second, _ := serveInShell(t, limits, append(flags, "--node", "b", "--join", gossip)...)
	return []string{first, second}
}

func adminPorts(nodes []*testNode) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.Addrs().Admin)
	}
	return addrs
}

// measurement matches the numbers in a finding, which may change between two commands.
var measurement = regexp.MustCompile(`\b\d+\b`)

// checkFindings runs gamed check, and returns its warnings and critical findings, without measurements.
func checkFindings(addr string) []admin.Finding {
	tm := newTerminal()
	var verdict admin.Verdict
	if tm.run("check", "-o", "json", "--admin", addr) == cmdkit.ExitProblem {
		_ = json.Unmarshal([]byte(measurement.ReplaceAllString(tm.out.String(), "0")), &verdict) // the caller waits for findings
	}
	return verdict.Findings
}

func TestCheck_GivesEachWarningAtEveryNode(t *testing.T) {
	t.Parallel()
	for _, kind := range admin.FindingKinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			provoke := warningCauses[kind]
			if provoke == nil {
				t.Fatal("this kind of warning has no entry in warningCauses")
			}

			addrs := provoke(t)
			isOfKind := func(f admin.Finding) bool { return f.Kind == kind && f.Level == admin.Warning }
			var first, last []admin.Finding
			if !testkit.Within(2*pending.StuckAfter, func() bool {
				first = checkFindings(addrs[0])
				last = checkFindings(addrs[len(addrs)-1])
				return slices.ContainsFunc(first, isOfKind) && slices.Equal(first, last)
			}) {
				t.Fatalf("findings = %+v at one node, and %+v at the other; want the same, with a warning of this kind", first, last)
			}

			if kind == admin.KindStuck && !strings.Contains(first[slices.IndexFunc(first, isOfKind)].Text, "player/ann") {
				t.Errorf("findings = %+v, want the name of the stuck player", first)
			}
		})
	}
}
