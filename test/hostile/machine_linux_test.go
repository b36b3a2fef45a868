//go:build integration

package hostile

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// onSmallMachine returns a command that sees a machine of mib MiB, and that the kernel kills at that size. A node ignores a control group
// that is as large as its machine. It needs root.
func onSmallMachine(t *testing.T, binary string, mib int) *exec.Cmd {
	meminfo := filepath.Join(t.TempDir(), "meminfo")
	testkit.Must(t, os.WriteFile(meminfo, fmt.Appendf(nil, "MemTotal: %d kB\n", mib<<10), 0o600))
	return inControlGroup(t, exec.Command("unshare", "-m", "sh", "-c", `mount --bind "$0" /proc/meminfo && exec "$@"`, meminfo, binary), mib)
}

// TestDefaultLimit_GuestsOutagesAndShow: nodes on small machines have no configured limit. The guests of one address come and go until
// they are refused, and keep trying. Meanwhile the database hangs again and again. Others must still play a show, and log in as guests.
func TestDefaultLimit_GuestsOutagesAndShow(t *testing.T) {
	tier.Require(t, tier.Full)
	t.Run("one release", func(t *testing.T) { playOnSmallMachines(t, onSmallMachine(t, testkit.Gamed(t), smallMachineMiB)) })
	t.Run("a node of the previous release", func(t *testing.T) {
		old := filepath.Join(t.TempDir(), "gamed")
		build := exec.Command("go", "build", "-o", old, "./cmd/gamed")
		build.Dir = testkit.PredecessorSource(t, "../..")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", build, err, out)
		}
		playOnSmallMachines(t, onSmallMachine(t, old, smallMachineMiB))
	})
}

const smallMachineMiB = 64

func playOnSmallMachines(t *testing.T, third *exec.Cmd) {
	v := newVault(t, "unused")
	database := storetest.StartPostgres(t)
	args := []string{"--expect", "3", "--store", database.URL(t), "--auth", "jwt", "--auth-key-file", v.file("sign.json"), "--guests",
		"--guests-per-address", "off", "--tls-cert", v.file("players.pem"), "--tls-key", v.file("players.key")}
	nodes := []*node{launch(t, onSmallMachine(t, testkit.Gamed(t), smallMachineMiB), append(args, "--node", "n0")...)}
	for i, cmd := range []*exec.Cmd{onSmallMachine(t, testkit.Gamed(t), smallMachineMiB), third} {
		nodes = append(nodes, launch(t, cmd, append(args, "--node", fmt.Sprint("n", i+1), "--join", nodes[0].Gossip)...))
	}
	for _, n := range nodes {
		n.forgiven = true
		testkit.Await(t, "the node is ready, and the cluster has its copies", func() bool {
			_, notReady := n.get("/readyz")
			table, err := admin.GetTable.Call(t.Context(), n.Client(""), admin.None{})
			return notReady == nil && err == nil && table.Full
		})
	}
	if limit := nodes[0].metric("gamed_node_memory_limit_bytes"); limit != smallMachineMiB<<20/4*3 {
		t.Fatalf("gamed_node_memory_limit_bytes = %v, want three quarters of %d MiB", limit, smallMachineMiB)
	}
	defer logMemory(t, nodes)

	host, err := dialHonest(t, nodes[0], v.mintToken("host", "host"), nil)
	testkit.Must(t, err)
	prepareShows(t, nodes[0], host, v.mintToken("feed", "feed"), 20)

	var background sync.WaitGroup
	defer background.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()

	var guests, refused atomic.Int64
	for _, n := range slices.Repeat(nodes, 3) {
		background.Go(func() {
			for ctx.Err() == nil {
				if p, err := loginNewGuest(n, mobAddress); err == nil {
					p.visitStops(guests.Add(1), stops)
				} else if sleep(ctx, 20*time.Millisecond) {
					refused.Add(1)
				}
			}
		})
	}
	if !testkit.Within(5*time.Minute, func() bool { return hasMetBudget(nodes) && refused.Load() > 1000 }) {
		t.Fatalf("%d guests have come, and the nodes refuse none", guests.Load())
	}
	t.Logf("%d guests have come and gone", guests.Load())
	logMemory(t, nodes)

	outages, endOutages := context.WithCancel(ctx)
	defer endOutages()
	background.Go(func() {
		for sleep(outages, 4*time.Second) {
			database.Pause(t)
			sleep(outages, 6*time.Second)
			database.Resume(t)
		}
	})
	playFairShow(t, v, nodes, 20, 2)
	endOutages()

	for i := range 20 {
		testkit.Await(t, "a guest of another address has joined a show", func() bool {
			p, err := loginNewGuest(nodes[i%2], &net.TCPAddr{IP: net.IPv4(127, 2, 0, byte(1+i))})
			if err != nil {
				return false
			}
			defer p.leave()
			reply, err := p.call(1, "trivia:lobby", "join", nil)
			return err == nil && reply.Status == protocol.CodeOK
		})
	}
	host, err = dialHonest(t, nodes[0], v.mintToken("host", "host"), nil) // the show's host has replaced the first session
	testkit.Must(t, err)
	if rows := countExportedRows(t, host); rows != 20 {
		t.Errorf("the export has %d rows, want 20", rows)
	}
	t.Logf("%d guests have come and gone, and %d were refused", guests.Load(), refused.Load())
}
