//go:build integration

package cli

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/shard"
	"gamed/internal/store/files"
	"gamed/internal/testkit"
)

// eachTrader logs all traders in, and calls f for them at the same time.
func eachTrader(t *testing.T, n *testNode, f func(a account)) {
	var wg sync.WaitGroup
	for i := range traders {
		a := n.login(t, trader(i))
		wg.Go(func() {
			f(a)
			_ = a.Close()
		})
	}
	wg.Wait()
}

func (n *testNode) says(text string) bool {
	tm := newTerminal()
	return tm.run("check", "--admin", n.Addrs().Admin) == cmdkit.ExitProblem && strings.Contains(tm.out.String(), text)
}

// A node's data directory is deleted while it runs.
func TestDamage_DepositsSurviveDeletedDirectory(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, t.TempDir(), "")
	if err := os.RemoveAll(nodes[0].cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	testkit.Await(t, "gamed check to report the deleted files", func() bool { return nodes[1].says("were deleted") })
	eachTrader(t, nodes[1], func(a account) { a.bank("deposit", "", 5) })
	testkit.Await(t, "all partitions to move off n0", func() bool { return nodes[1].countParts(isOwnedByN0) == 0 })
}

// damage corrupts the first block of entities in the data directory of a stopped node.
func damage(t *testing.T, dir string) {
	t.Helper()
	s, err := files.Open(dir, files.Options{})
	if err != nil || s.Close() != nil { // flushes everything to SSTables
		t.Fatal(err)
	}

	tables, _ := filepath.Glob(filepath.Join(dir, "entities", "*.sst"))
	table, err := os.OpenFile(tables[0], os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := table.WriteAt([]byte("mould"), 100); errors.Join(err, table.Close()) != nil {
		t.Fatal(err)
	}
	expect(t, cmdkit.ExitProblem, "store", "check", "--data-dir", dir)
}

func (n *testNode) hasSavedAll(t *testing.T) bool {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Addrs().Admin+"/metrics", http.NoBody)
	testkit.Must(t, err)
	request.Close = true
	answer, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	page, err := io.ReadAll(answer.Body)
	testkit.Must(t, errors.Join(err, answer.Body.Close()))
	return strings.Contains(string(page), "\ngamed_store_unsaved 0\n")
}

// All nodes restart. One has a corrupt SSTable block with accounts that it owns. It must recover without an operator.
func TestDamage_NodeCatchesUp(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, t.TempDir(), "")
	eachTrader(t, nodes[0], func(a account) { a.bank("deposit", "", 5) })
	testkit.Await(t, "both nodes to persist all changes", func() bool { return nodes[0].hasSavedAll(t) && nodes[1].hasSavedAll(t) })
	nodes[0].kill()
	nodes[1].kill()
	dir := nodes[1].cfg.DataDir
	damage(t, dir)

	first := runNode(t, nodes[0].cfg)
	nodes[1].cfg.Join = []string{first.Addrs().Gossip}
	second := runNode(t, nodes[1].cfg)
	first.awaitHealthy(t)
	testkit.Await(t, "gamed check to report the repair", func() bool {
		tm := newTerminal()
		return tm.run("check", "--admin", first.Addrs().Admin) == cmdkit.ExitOK && strings.Contains(tm.out.String(), "repaired from other nodes")
	})
	if events := second.ask(t, cmdkit.ExitOK, "events"); !strings.Contains(events, "repaired") {
		t.Errorf("events = %s, want a repair event", events)
	}
	testkit.Await(t, "a copy of every partition", func() bool { return first.countParts(hasCopy) == shard.Partitions })
	first.kill()
	second.kill()

	if got := expect(t, cmdkit.ExitOK, "store", "export", "--data-dir", dir); strings.Count(got, `"bank:"`) != traders {
		t.Errorf("export of the repaired node = %s, want %d accounts", got, traders)
	}
}

// restartNodes restarts killed nodes with their data directories.
func restartNodes(t *testing.T, killed ...*testNode) (nodes []*testNode) {
	t.Helper()
	var join []string
	for _, n := range killed {
		n.cfg.Join = join
		nodes = append(nodes, runNode(t, n.cfg))
		join = []string{nodes[0].Addrs().Gossip}
	}
	return nodes
}

func TestCheck_CriticalWhileStartupAwaitsDisk(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3, t.TempDir(), "")
	nodes[2].kill()
	testkit.Await(t, "a table without n2", func() bool { return nodes[0].countParts(hasOneCopy) == shard.Partitions })
	nodes[0].kill()
	nodes[1].kill()

	const finding = "for the disks of other nodes"
	first := restartNodes(t, nodes[0], nodes[1])[0]
	testkit.Await(t, "the critical finding", func() bool { return first.hasCriticalFinding(finding) })

	nodes[2].cfg.Join = []string{first.Addrs().Gossip}
	runNode(t, nodes[2].cfg)
	first.awaitHealthy(t)
}

func TestCheck_CriticalWithoutSecondDisk(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 3, t.TempDir(), "")
	testkit.Must(t, os.RemoveAll(nodes[1].cfg.DataDir))
	testkit.Await(t, "a table without n1", func() bool { return nodes[0].countParts(hasOneCopy) == shard.Partitions })
	nodes[2].kill()

	const finding = "without a second disk"
	testkit.Await(t, "the critical finding", func() bool { return nodes[0].hasCriticalFinding(finding) })

	nodes[2].cfg.Join = []string{nodes[0].Addrs().Gossip}
	runNode(t, nodes[2].cfg)
	testkit.Await(t, "the finding to clear", func() bool { return nodes[0].says("were deleted") && !nodes[0].says(finding) })
}

// hasCriticalFinding reports whether gamed check fails, and has a red line with the text.
func (n *testNode) hasCriticalFinding(text string) bool {
	tm := newTerminal()
	code := tm.run("check", "--admin", n.Addrs().Admin)
	return code == cmdkit.ExitProblem && regexp.MustCompile("✗ .*"+text).MatchString(tm.out.String())
}

// A single node has a corrupt block, and then a second node joins. All partitions are copied, and both reject the lost accounts.
func TestDamage_EntityDoesNotBlockPartition(t *testing.T) {
	t.Parallel()
	first := runCluster(t, 1, t.TempDir(), "")[0]
	eachTrader(t, first, func(a account) { a.bank("deposit", "", 5) })
	first.kill()
	damage(t, first.cfg.DataDir)
	first = runNode(t, first.cfg)
	cfg := first.cfg
	cfg.Node, cfg.DataDir, cfg.Join = "n1", t.TempDir(), []string{first.Addrs().Gossip}
	second := runNode(t, cfg)
	testkit.Await(t, "both nodes to report the corrupt entities", func() bool {
		isCopied := second.countParts(hasCopy) == shard.Partitions
		return isCopied && first.says("node n0: the stored state") && second.says("node n1: the stored state")
	})

	lost := 0
	for i := range traders {
		tm := newTerminal()
		if tm.run("state", trader(i), "bank:", "--admin", second.Addrs().Admin) == cmdkit.ExitOK {
			continue
		}
		lost++
		if !strings.Contains(tm.err.String(), "damaged") {
			t.Fatalf("state %s failed with %s, want an error about damaged state", trader(i), &tm.err)
		}
		second.ask(t, cmdkit.ExitOK, "erase", trader(i))
	}

	if lost == 0 || lost > traders/2 {
		t.Errorf("one corrupt block lost %d of %d accounts, want at least 1 and at most half", lost, traders)
	}
	second.awaitHealthy(t)
}

// countParts counts partitions of the node's table.
func (n *testNode) countParts(isWanted func(*shard.Table, uint16) bool) (count int) {
	t := n.Cluster().Table()
	for part := range uint16(shard.Partitions) {
		if isWanted(t, part) {
			count++
		}
	}
	return count
}

func hasCopy(t *shard.Table, part uint16) bool { return len(t.CopiesOf(part)) > 0 }

func hasOneCopy(t *shard.Table, part uint16) bool {
	return t.Assignments[part].Count(shard.Owner) == 1 && t.Assignments[part].Count(shard.Copy) == 1
}

func isOwnedByN0(t *shard.Table, part uint16) bool {
	owner, _ := t.OwnerOf(part)
	return owner.Name == "n0"
}
