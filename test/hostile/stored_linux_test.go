//go:build integration

package hostile

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/internal/admin"
	"gamed/internal/store"
	"gamed/internal/store/archive"
	"gamed/internal/store/state"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestStoredPlayers_NeedNoMemory: a store has more accounts than a node could hold the keys of. The kernel must kill no process while the
// accounts are restored, copied to two more nodes, backed up, checked, exported and imported.
func TestStoredPlayers_NeedNoMemory(t *testing.T) {
	tier.Require(t, tier.Full)
	const accounts, mib = 1_000_000, 96
	confined := func(args ...string) *exec.Cmd { return inControlGroup(t, exec.Command(testkit.Gamed(t), args...), mib) }
	run := func(stdin io.Reader, want string, args ...string) {
		t.Helper()
		cmd := confined(args...)
		cmd.Stdin = stdin
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("gamed %s: %v, want %q in the output: %s", args, err, want, out[max(len(out)-500, 0):])
		}
	}

	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	run(nil, "restored", "restore", writeBackup(t, accounts), "--data-dir", dirs[0])
	nodes := []*node{startAs(t, confined(), "--node", "n0", "--data-dir", dirs[0])}
	for i, dir := range dirs[1:] {
		nodes = append(nodes, launch(t, confined(), "--node", fmt.Sprint("n", i+1), "--data-dir", dir, "--join", nodes[0].Gossip))
	}
	for _, n := range nodes {
		n.forgiven = true // a busy machine makes the store slow
	}

	hasCopies := func() bool {
		table, err := admin.GetTable.Call(t.Context(), nodes[0].Client(""), admin.None{})
		return err == nil && table.Full && len(table.Partitions[0].Copies) == 2
	}
	if !testkit.Within(10*time.Minute, func() bool { return hasMetBudget(nodes) || hasCopies() }) || hasMetBudget(nodes) {
		t.Fatal("the new nodes have not caught up within their memory")
	}
	logMemory(t, nodes)
	run(nil, "", "backup", filepath.Join(t.TempDir(), "backup"), "--admin", nodes[0].Admin)

	for _, n := range nodes {
		n.mustLive()
		n.mayEnd = true
		n.Kill()
	}
	run(nil, fmt.Sprint(accounts, " records"), "store", "check", "--data-dir", dirs[2])
	export := confined("store", "export", "--data-dir", dirs[2])
	lines, err := export.StdoutPipe()
	testkit.Must(t, errors.Join(err, export.Start()))
	run(lines, fmt.Sprint(accounts, " imported"), "store", "import", "--data-dir", t.TempDir())
	testkit.Must(t, export.Wait())
}

func writeBackup(t *testing.T, accounts int) (path string) {
	file, err := os.Create(filepath.Join(t.TempDir(), "backup"))
	testkit.Must(t, err)
	buffer := bufio.NewWriter(file)
	backup, err := archive.NewWriter(buffer, archive.Header{Cluster: "gamed"})
	testkit.Must(t, err)

	lines := json.NewEncoder(backup)
	for i := range accounts {
		r := store.Record{Key: fmt.Sprint("player/somebody-with-a-long-name-", i), Sections: state.Sections{state.LoggedInSection: {1}}}
		testkit.Must(t, lines.Encode(archive.LineOf(r)))
	}
	testkit.Must(t, errors.Join(backup.Finish(nil), buffer.Flush(), file.Close()))
	return file.Name()
}
