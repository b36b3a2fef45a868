//go:build integration

package faults

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"gamed/client"
	"gamed/game"
	"gamed/internal/cli/subprocess"
	"gamed/internal/testkit"
)

var update = flag.Bool("update", false, "write testdata/releases/VERSION.zip for the changelog's newest version, unless it exists")

// season is a room with each kind of state that a game can store. It must stay as it is, because the released files have it.
type season struct {
	Began  time.Time
	Weight float32
	Badge  []byte
	Laps   map[string][]int
}

var seasonGame = game.Game{Name: "season", Room: game.RoomOf(
	game.OnCreate(func(s *season, _ *game.RoomContext) {
		s.Began = time.Unix(1_800_000_000, 0)
		s.Weight = 0.1
		s.Badge = []byte{0, 255}
	}),
	game.On("finish", func(s *season, c *game.RoomContext, in struct{ Points int }) (game.None, error) {
		s.Laps[c.Player()] = append(s.Laps[c.Player()], in.Points)
		c.Board("points").Add(c.Player(), int64(in.Points))
		game.TableOf[int](c, "last").Put(c.Player(), in.Points)
		c.Durable()
		return game.None{}, nil
	}, game.Anyone),
	game.Read("describe", func(s season, c *game.RoomContext, _ game.None) (string, error) {
		last, _ := game.TableOf[int](c, "last").Get(c.Player())
		rank := c.Board("points").Place(c.Player()).Rank
		return fmt.Sprintf("%d %g %d %d %d %d", s.Began.Unix(), s.Weight, s.Badge, s.Laps[c.Player()], rank, last), nil
	}, game.Anyone),
)}

const releasedAccounts = 20

// Each release leaves a data directory and a backup here. All later versions must read them.
func TestReleasedFiles_StayReadable(t *testing.T) {
	queue(t)
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	testkit.Must(t, err)
	newest := filepath.Join("testdata/releases", regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(string(changelog))+".zip")
	if _, err := os.Stat(newest); err != nil && *update {
		recordRelease(t, newest)
	}

	releases, _ := filepath.Glob("testdata/releases/*.zip") // the pattern is well-formed
	if !slices.Contains(releases, newest) {
		t.Fatalf("%s is missing: run this test with -update", newest)
	}

	for _, release := range releases {
		dir := t.TempDir()
		archive, err := zip.OpenReader(release)
		testkit.Must(t, err)
		testkit.Must(t, errors.Join(os.CopyFS(dir, archive), archive.Close()))
		runItself(t, "restore", filepath.Join(dir, "backup.gamed"), "--data-dir", filepath.Join(dir, "restored"))

		for _, source := range []string{"data", "restored"} {
			t.Run(filepath.Base(release)+"/"+source, func(t *testing.T) { checkReleasedState(t, filepath.Join(dir, source)) })
		}
	}
}

func runItself(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), itself(t), args...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v: %s", args, err, out)
	}
}

func serveDirectory(t *testing.T, dir string) *subprocess.Process {
	return testkit.Serve(t, exec.CommandContext(t.Context(), itself(t)), "--node", "a", "--data-dir", dir)
}

func dialAccount(t *testing.T, node *subprocess.Process, number int) func(topic, event string, payload map[string]any) client.Payload {
	c, err := client.Dial(t.Context(), []string{node.Players}, client.Options{Name: fmt.Sprint("p", number), DialTimeout: testkit.Timeout})
	testkit.Must(t, err)
	t.Cleanup(c.Abort)
	return func(topic, event string, payload map[string]any) client.Payload {
		t.Helper()
		answer, err := c.Call(t.Context(), topic, event, payload)
		testkit.Must(t, err)
		return answer
	}
}

func checkReleasedState(t *testing.T, dir string) {
	node := serveDirectory(t, dir)
	for i := range releasedAccounts {
		call := dialAccount(t, node, i)
		call("bank:", "deposit", map[string]any{"amount": 100 + i, "id": "first"}) // a duplicate of the recorded deposit
		if account := call("bank:", "deposit", map[string]any{"amount": 1}).Fields(); account.Int("balance") != int64(94+i) {
			t.Errorf("p%d has %d coins, want %d", i, account.Int("balance"), 94+i)
		}

		var got string
		testkit.Must(t, call("season:one", "describe", nil).Decode(&got))
		if want := fmt.Sprintf("1800000000 0.1 [0 255] [%d] %d %d", i, releasedAccounts-i, i); got != want {
			t.Errorf("p%d: describe = %q, want %q", i, got, want)
		}
	}

	if node.ErrorLines() > 0 {
		t.Error("the node has logged errors")
	}
}

// recordRelease writes the files of this version. The node is killed, so its directory has sessions and a log to replay.
func recordRelease(t *testing.T, file string) {
	dir := t.TempDir()
	node := serveDirectory(t, filepath.Join(dir, "data"))
	for i := range releasedAccounts {
		call := dialAccount(t, node, i)
		call("season:one", "join", nil)
		call("season:one", "finish", map[string]any{"points": i})
		call("bank:", "deposit", map[string]any{"amount": 100 + i, "id": "first"})
		call("bank:", "transfer", map[string]any{"amount": 7, "to": "house"})
	}
	runItself(t, "backup", filepath.Join(dir, "backup.gamed"), "--admin", node.Admin)
	testkit.Must(t, node.Kill())

	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	testkit.Must(t, errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close()))
	testkit.Must(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o750), os.WriteFile(file, packed.Bytes(), 0o600)))
}
