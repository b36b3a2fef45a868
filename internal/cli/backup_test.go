//go:build integration

package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/game"
	"gamed/games"
	"gamed/internal/cli/catalog"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
	"gamed/internal/node"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// cup has a timer whose push is too large, so its handler is undone.
var cup = game.Game{Name: "cup", Room: game.RoomOf(
	game.On("begin", func(_ *int, c *game.RoomContext, _ game.None) (game.None, error) {
		c.After("end", time.Millisecond)
		return game.None{}, nil
	}, game.Anyone),
	game.OnTimer("end", func(_ *int, c *game.RoomContext) {
		c.Broadcast("ranking", struct{ Scores []int }{Scores: make([]int, 5000)})
	}),
)}

// testNode is a real node in the test's process.
type testNode struct {
	*node.Node
	cfg  config.Config
	kill func()
}

func runNode(t *testing.T, cfg config.Config) *testNode {
	t.Helper()
	s, err := node.New(Program{Games: catalog.Of(append(games.All(), shop, league, cup)...)}.NodeOptions(cfg, slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.Run(context.Background()) })
	n := &testNode{s, cfg, sync.OnceFunc(func() { s.Kill(); wg.Wait() })}
	t.Cleanup(n.kill)
	return n
}

// runCluster gives each node a data directory, the first one dir. url may be empty.
func runCluster(t *testing.T, size int, dir, url string) (nodes []*testNode) {
	t.Helper()
	cfg := loopbackConfig("")
	cfg.Expect = size
	cfg.DataDir = dir
	cfg.Store = url
	cfg.RateLimit = 0

	for i := range size {
		cfg.Node = fmt.Sprint("n", i)
		nodes = append(nodes, runNode(t, cfg))
		cfg.Join, cfg.DataDir = []string{nodes[0].Addrs().Gossip}, t.TempDir()
	}

	nodes[0].awaitHealthy(t)
	return nodes
}

func (n *testNode) awaitHealthy(t *testing.T) {
	t.Helper()
	var said string
	isHealthy := func() bool {
		tm := newTerminal()
		code := tm.run("check", "--admin", n.Addrs().Admin)
		said = tm.out.String() + tm.err.String()
		return code == cmdkit.ExitOK
	}
	if !testkit.Within(testkit.Timeout, isHealthy) {
		t.Fatalf("the cluster is not healthy after %v:\n%s", testkit.Timeout, said)
	}
}

func (n *testNode) ask(t *testing.T, code int, args ...string) string {
	t.Helper()
	return expect(t, code, append(args, "--admin", n.Addrs().Admin)...)
}

type account struct {
	*client.Client
	t *testing.T
}

func (n *testNode) login(t *testing.T, name string) account {
	t.Helper()
	c, err := client.Dial(t.Context(), []string{n.Addrs().Players}, client.Options{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return account{c, t}
}

// bank makes a call, and returns the balance.
func (a account) bank(event, to string, amount int64) int64 {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	answer, err := a.Call(ctx, "bank:", event, part.NewMap().Text("to", to).Int("amount", amount).Payload())
	if err != nil {
		a.t.Errorf("%s: %v", event, err)
	}
	fields := client.Payload(answer).Fields()
	return fields.IntOr("balance", 0)
}

const (
	traders = 48 // one block of the file store holds up to 17 such accounts
	stake   = 20_000
	marker  = 1_000_000 // more than all stakes together
)

func trader(i int) string { return fmt.Sprint("p", i%traders) }

// Players pay each other in a ring, while a backup is taken and a node is killed. Each backup is restored into the other kind of store.
func TestBackup_CountsMoneyOnce(t *testing.T) {
	t.Parallel()
	db := storetest.StartPostgres(t)
	for kind, url := range map[string]string{"files": "", "database": db.URL(t)} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			nodes := runCluster(t, 3, t.TempDir(), url)
			trading, stop := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			defer wg.Wait()
			defer stop()

			for i := range traders {
				a := nodes[0].login(t, trader(i))
				a.bank("deposit", "", stake)
				wg.Go(func() {
					for trading.Err() == nil && !t.Failed() {
						a.bank("transfer", trader(i+1), 1)
					}
				})
			}

			var files []string
			for i := range tier.Pick(1, 1, 3) {
				victim, file := nodes[1+i%2], filepath.Join(t.TempDir(), "backup")
				time.AfterFunc(tier.Draw(30*time.Millisecond, t.Name(), i), victim.kill)
				nodes[0].ask(t, cmdkit.ExitOK, "backup", file)
				victim.kill()
				nodes[1+i%2] = runNode(t, victim.cfg)
				files = append(files, file)
				nodes[0].awaitHealthy(t)
			}

			stop()
			for i, file := range files {
				t.Run(fmt.Sprint(i), func(t *testing.T) {
					dir := t.TempDir()
					into := ""
					if url == "" {
						into = db.URL(t)
					}
					expect(t, cmdkit.ExitOK, "restore", file, "--data-dir", dir, "--store", into)
					wantAllMoney(t, runCluster(t, 1+i%2, dir, into)[0])
				})
			}
		})
	}
}

// wantAllMoney sends a marker round the ring. When it has arrived, so have all transfers before it.
func wantAllMoney(t *testing.T, n *testNode) {
	var accounts []account
	for i := range traders {
		a := n.login(t, trader(i))
		a.bank("deposit", "", marker)
		a.bank("transfer", trader(i+1), marker)
		accounts = append(accounts, a)
	}

	sum := int64(0)
	for _, a := range accounts {
		testkit.Await(t, "the marker transfer to arrive", func() bool { return a.bank("balance", "", 0) >= marker })
		sum += a.bank("balance", "", 0) - marker
	}
	if sum != traders*stake {
		t.Errorf("total balance after the restore = %d, want %d", sum, traders*stake)
	}
}

func TestRestore_RejectsPartialBackup(t *testing.T) {
	n, file := runCluster(t, 1, t.TempDir(), "")[0], filepath.Join(t.TempDir(), "backup")
	n.login(t, "ann").bank("deposit", "", 5)
	n.ask(t, cmdkit.ExitOK, "backup", file)
	if got := expect(t, cmdkit.ExitOK, "backup", "--check", file); !strings.Contains(got, "1 record of cluster "+n.cfg.Cluster) {
		t.Errorf("backup --check printed %q, want 1 record and the cluster's name", got)
	}

	good, _ := os.ReadFile(file)
	lines := bytes.SplitAfter(good, []byte("\n"))
	dir := filepath.Join(t.TempDir(), "new")
	for _, bad := range [][]byte{
		nil, good[:len(good)-1], good[:len(good)-len(lines[2])], bytes.Replace(good, lines[1], nil, 1), bytes.Repeat(good, 2),
		bytes.Replace(good, []byte(`"count":`), []byte(`"count":1`), 1),
	} {
		if err := os.WriteFile(file+".bad", bad, 0o600); err != nil {
			t.Fatal(err)
		}
		expect(t, cmdkit.ExitProblem, "restore", file+".bad", "--data-dir", dir)
		if _, err := os.Stat(dir); err == nil {
			t.Fatalf("restore created the data directory for the invalid backup %q", bad)
		}

		piped := t.TempDir()
		expectWithInput(t, cmdkit.ExitProblem, string(bad), "restore", "-", "--data-dir", piped)
		if left, _ := os.ReadDir(piped); len(left) > 0 {
			t.Fatalf("restore from a pipe left the files %v for the invalid backup %q", left, bad)
		}
	}

	expect(t, cmdkit.ExitOK, "restore", file, "--data-dir", dir)
	expect(t, cmdkit.ExitProblem, "restore", file, "--data-dir", dir)
	runCluster(t, 1, "", "")[0].ask(t, cmdkit.ExitProblem, "backup", file)
	expect(t, cmdkit.ExitOK, "backup", "--check", file) // the failed backup did not overwrite the file
}

// The directory was used before, by a node without players. The restore is interrupted after its first batch.
func TestRestore_IncompleteBlocksStart(t *testing.T) {
	n := runCluster(t, 1, t.TempDir(), "")[0]
	n.kill()
	c := &storeCommand{env: &newTerminal().Env, dataDir: n.cfg.DataDir}
	err := c.withOpenStore(t.Context(), func(ctx context.Context) error {
		im := c.newImporter()
		write := store.Write{Key: "player/ann", IsWhole: true, Edits: []state.Edit{{Name: "g", Value: []byte{1}}}}
		return errors.Join(im.prepareStoreForImport(ctx), im.queueRecord(ctx, write, 1), im.savePendingRecords(ctx))
	}, accessWrite)
	if err != nil {
		t.Fatal(err)
	}

	_, err = node.New(Program{Games: catalog.Of(games.All()...)}.NodeOptions(n.cfg, slog.New(slog.DiscardHandler)))
	if err == nil || !strings.Contains(err.Error(), "finished import") {
		t.Errorf("node.New = %v, want an error about the unfinished import", err)
	}
}

func TestBackup_ReportsCorruption(t *testing.T) {
	t.Parallel()
	db := storetest.StartPostgres(t)
	url := db.URL(t)
	n := runCluster(t, 1, t.TempDir(), url)[0]
	n.ask(t, cmdkit.ExitOK, "erase", "ann") // waits for the startup scan, which would also find the corruption
	db.SQL(t, url, fmt.Sprintf("INSERT INTO gamed_sections VALUES (%d, 'player/ann', 'g', 'mould', 0)", shard.PartitionOf("player/ann")))
	n.ask(t, cmdkit.ExitProblem, "backup", filepath.Join(t.TempDir(), "backup"))
	testkit.Await(t, "gamed check to report the corrupt record", func() bool { return n.says("player/ann") })
}

func TestSupportCommands_InspectAndErase(t *testing.T) {
	nodes := runCluster(t, 2, t.TempDir(), "")
	for _, name := range []string{"ann", "bob"} {
		nodes[0].login(t, name).bank("deposit", "", 4711)
	}
	if got := nodes[1].ask(t, cmdkit.ExitOK, "state", "ann", "bank:"); !strings.Contains(got, "4711") {
		t.Errorf("state of ann = %s, want a balance of 4711", got)
	}

	nodes[0].ask(t, cmdkit.ExitProblem, "state", "ann", "chat:lobby")
	nodes[0].ask(t, cmdkit.ExitOK, "link", "bob", "robert")
	nodes[0].ask(t, cmdkit.ExitProblem, "link", "bob", "ann")
	nodes[0].ask(t, cmdkit.ExitOK, "ban", "robert", "--reason", "spam", "--for", "1h")
	if got := nodes[1].ask(t, cmdkit.ExitOK, "account", "bob"); !regexp.MustCompile(`(?s)robert.*spam.*until`).MatchString(got) {
		t.Errorf("account of bob = %s, want the link to robert and the ban", got)
	}

	for line, want := range map[string]string{"ban typo --for 7d": "typo is unknown", "erase typo -o json": `"unknown":true`} {
		if got := nodes[0].ask(t, cmdkit.ExitOK, strings.Fields(line)...); !strings.Contains(got, want) {
			t.Errorf("%s = %s, want %q", line, got, want)
		}
	}
	if got := nodes[0].ask(t, cmdkit.ExitOK, "events"); !strings.Contains(got, "player_banned") {
		t.Errorf("events = %s, want the ban", got)
	}
	if got := nodes[1].ask(t, cmdkit.ExitOK, "erase", "ann"); got != "ann is erased.\n" {
		t.Errorf("erase = %q, want a confirmation without a warning", got)
	}
	nodes[0].ask(t, cmdkit.ExitProblem, "state", "ann")
	for _, n := range nodes {
		n.kill()
	}

	for _, n := range nodes {
		got := expect(t, cmdkit.ExitOK, "store", "export", "--data-dir", n.cfg.DataDir)
		if !regexp.MustCompile(`"player/ann".*"state":"[^"]{1,140}"}\n`).MatchString(got) { // only a tombstone is so short
			t.Errorf("export of node %s = %s, want a tombstone for ann", n.cfg.Node, got)
		}
	}
}

func TestState_FollowsFailover(t *testing.T) {
	nodes := runCluster(t, 3, t.TempDir(), "")
	for i := range traders {
		nodes[0].login(t, trader(i)).bank("deposit", "", 4711)
	}
	nodes[2].kill()
	for i := range traders {
		if got := nodes[0].ask(t, cmdkit.ExitOK, "state", trader(i), "bank:"); !strings.Contains(got, "4711") {
			t.Errorf("state of %s = %s, want a balance of 4711", trader(i), got)
		}
	}
}

func TestExport_IsReadOnly(t *testing.T) {
	t.Parallel()
	db := storetest.StartPostgres(t)
	url := db.URL(t)
	runStore(t, cmdkit.ExitUnreachable, "", "export", "--store", url)
	runStore(t, cmdkit.ExitOK, "", "migrate", "--store", url)
	runStore(t, cmdkit.ExitOK, exportLine("player/ann", 1, 1, storedState("hi")), "import", "--store", url)

	got := runStore(t, cmdkit.ExitOK, "", "export", "--store", strings.Replace(url, db.Addr(), db.Standby(t).Addr(), 1))
	if !strings.Contains(got, "player/ann") {
		t.Errorf("export from the standby = %q, want player/ann", got)
	}
}

// A join was persisted for the room but not for the player. There is no session to expire, so the room must verify its members.
func TestMember_RemovedWithoutSession(t *testing.T) {
	t.Parallel()
	old, file := runCluster(t, 1, t.TempDir(), "")[0], filepath.Join(t.TempDir(), "backup")
	if _, err := old.login(t, "ann").Call(t.Context(), "duel:", "find", nil); err != nil {
		t.Fatal(err)
	}

	rooms := func(n *testNode) string { return n.ask(t, cmdkit.ExitOK, "state", "duel:") }
	topic := regexp.MustCompile(`duel:\w+`).FindString(rooms(old))
	if _, err := old.login(t, "ann").Call(t.Context(), topic, "join", nil); err != nil {
		t.Fatal(err)
	}

	old.ask(t, cmdkit.ExitOK, "backup", file)
	old.kill()
	backup, _ := os.ReadFile(file)
	cfg := old.cfg
	cfg.DataDir = t.TempDir()
	cfg.SessionTTL = 100 * time.Millisecond
	runStore(t, cmdkit.ExitOK, string(bytes.Join(regexp.MustCompile(`\{"key":"duel/.*\n`).FindAll(backup, -1), nil)),
		"import", "--data-dir", cfg.DataDir)
	n := runNode(t, cfg)
	n.awaitHealthy(t)
	testkit.Await(t, "a lobby without the match", func() bool { return !strings.Contains(rooms(n), topic) })
}
