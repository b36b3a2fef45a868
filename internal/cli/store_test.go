package cli

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/archive"
	"gamed/internal/store/files"
	"gamed/internal/store/state"
	"gamed/internal/testkit"
)

// An operator exports the directory of one node and imports it into another one. Then the operator restores a single account from the
// backup.
func TestStoreCommands(t *testing.T) {
	from := t.TempDir()
	to := t.TempDir()
	old := exportLine("player/ann", 5, 1, storedState("from the backup"))
	runStore(t, cmdkit.ExitOK, old+exportLine("chat/lobby", 5, 1, storedState("hi")), "import", "--data-dir", from)

	backup := runStore(t, cmdkit.ExitOK, "", "export", "--data-dir", from)
	if strings.Count(backup, "\n") != 2 || !strings.Contains(backup, `"key":"player/ann"`) {
		t.Fatalf("export = %q, want 2 records including player/ann", backup)
	}

	runStore(t, cmdkit.ExitOK, exportLine("player/ann", 5, 9, storedState("newer")), "import", "--data-dir", to)
	runStore(t, cmdkit.ExitProblem, backup, "import", "--data-dir", to)
	if got := runStore(t, cmdkit.ExitOK, "", "check", "--data-dir", to); !strings.Contains(got, "2 records") ||
		stateOf(t, to, "player/ann") != "newer" {
		t.Errorf("a record was replaced without --force, or the other is missing: %s", got)
	}

	runStore(t, cmdkit.ExitOK, old, "import", "--data-dir", to, "--force")
	if got := stateOf(t, to, "player/ann"); got != "from the backup" {
		t.Errorf("state after import --force = %q, want the backup's", got)
	}

	runStore(t, cmdkit.ExitProblem, "{\"key\":\"player/ann\"}\n", "import", "--data-dir", from+"/new")
	runStore(t, cmdkit.ExitUsage, "", "check")
}

// An operator brings a damaged account back with the line that gamed store check prints. Bob's mark keeps no state.
func TestStoreCheck_PrintsOlderStateForImport(t *testing.T) {
	dir := t.TempDir()
	runStore(t, cmdkit.ExitOK, exportLine("player/ann", 5, 1, storedState("older")), "import", "--data-dir", dir)
	s, err := files.Open(dir, files.Options{})
	testkit.Must(t, err)
	for _, key := range []string{"player/ann", "player/bob"} {
		mark := store.DamageMark(key, store.Version{Term: 9, Count: 1})
		_, err := s.Save(t.Context(), 0, []store.Batch{{Partition: shard.PartitionOf(key), Writes: []store.Write{mark}}})
		testkit.Must(t, err)
	}
	testkit.Must(t, s.Close())

	out := runStore(t, cmdkit.ExitProblem, "", "check", "--data-dir", dir)
	match := regexp.MustCompile(`✗ player/ann is damaged\n  This older state .*\n(\{.*\n)`).FindStringSubmatch(out)
	if match == nil || !strings.Contains(out, "✗ player/bob is damaged\n") || strings.Count(out, "This older state") != 1 {
		t.Fatalf("check printed %q, want both players, and an older state only for ann", out)
	}

	runStore(t, cmdkit.ExitOK, match[1], "import", "--data-dir", dir, "--force")
	if got := stateOf(t, dir, "player/ann"); got != "older" {
		t.Errorf("state after the import = %q, want older", got)
	}
}

func storedState(text string) string {
	var c state.Change
	c.Put("g", []byte(text))
	return string(c.Append([]byte{0}))
}

func runStore(t *testing.T, code int, stdin string, args ...string) string {
	t.Helper()
	tm := newTerminal()
	tm.Stdin = strings.NewReader(stdin)
	if got := tm.run(append([]string{"store"}, args...)...); got != code {
		t.Fatalf("%v: exit code %d, want %d: %s", args, got, code, tm.err.String())
	}
	return tm.out.String()
}

func exportLine(key string, term, count uint64, content string) string {
	b, _ := json.Marshal(archive.Line{Key: key, Partition: shard.PartitionOf(key), Term: term, Count: count, State: []byte(content)})
	return string(b) + "\n"
}

// A bad line replaces nothing. The lines before it are imported, the newest of each entity.
func TestImport_StopsAtInvalidLine(t *testing.T) {
	const ann = "player/ann"
	newest := storedState("newest")
	other := storedState("other")
	good := exportLine(ann, 4, 9, other) + exportLine(ann, 5, 2, newest) + exportLine(ann, 5, 1, other)
	for name, bad := range map[string]string{
		"cut off":       good[:30],
		"no state":      exportLine(ann, 6, 1, "garbage"),
		"largest term":  exportLine(ann, 1<<63-1, 1, other),
		"largest count": exportLine(ann, 6, 1<<63-1, other),
		"long key":      exportLine(strings.Repeat("x", store.MaxKey+1), 6, 1, other),
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			runStore(t, cmdkit.ExitProblem, good+bad, "import", "--data-dir", dir)
			if got := stateOf(t, dir, ann); got != "newest" {
				t.Errorf("imported state = %q, want newest", got)
			}
		})
	}
}

func stateOf(t *testing.T, dir, key string) string {
	t.Helper()
	s, err := files.Open(dir, files.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	r, err := s.Load(t.Context(), shard.PartitionOf(key), key, 0)
	if err != nil {
		t.Fatal(err)
	}
	return string(r.Sections["g"])
}

// A failing disk often becomes read-only, and then the operator needs an export most. Root ignores the files' modes, so bytes are compared.
func TestStore_ExportAndCheckAreReadOnly(t *testing.T) {
	dir := t.TempDir()
	runStore(t, cmdkit.ExitUnreachable, "", "export", "--data-dir", dir)
	runStore(t, cmdkit.ExitOK, exportLine("player/ann", 5, 1, storedState("good")), "import", "--data-dir", dir)

	contents := func() (all []string) {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			b, _ := os.ReadFile(path) // a directory has no bytes
			all = append(all, path, string(b))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return all
	}

	before := contents()
	runStore(t, cmdkit.ExitOK, "", "export", "--data-dir", dir)
	runStore(t, cmdkit.ExitOK, "", "check", "--data-dir", dir)
	if !slices.Equal(before, contents()) {
		t.Error("export or check modified the data directory")
	}
}

// The versions of one entity come in any order, and in different batches. No temporary file stays.
func TestImport_KeepsHighestVersionAcrossBatches(t *testing.T) {
	const players = importBatch + 1
	var input strings.Builder
	for round := range 3 {
		for i := range players {
			term := uint64(1 + (round+i)%3)
			input.WriteString(exportLine(fmt.Sprint("player/p", i), term, 9-term, storedState(fmt.Sprint("term ", term))))
		}
	}

	dir := t.TempDir()
	got := runStore(t, cmdkit.ExitOK, input.String(), "import", "--data-dir", dir)
	if want := fmt.Sprint(players, " imported"); !strings.Contains(got, want) {
		t.Errorf("output = %q, want %q", got, want)
	}
	for i := range 3 {
		if got := stateOf(t, dir, fmt.Sprint("player/p", i)); got != "term 3" {
			t.Errorf("state of p%d = %q, want that of term 3", i, got)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*import-*")); len(left) > 0 {
		t.Errorf("the import left %v", left)
	}
}

// A copy of a running import's files is what a kill leaves. The next import deletes it, and so does a node that opens the directory.
func TestImport_FilesOfKilledImportAreDeleted(t *testing.T) {
	dir := t.TempDir()
	c := &storeCommand{env: &newTerminal().Env, dataDir: dir}
	running, err := c.openReplicaMerger()
	testkit.Must(t, err)
	defer running.close()
	want, _ := filepath.Glob(filepath.Join(dir, "*import-*"))

	for name, next := range map[string]func(){
		"an import": func() {
			merger, err := c.openReplicaMerger()
			testkit.Must(t, err)
			testkit.Must(t, merger.close())
		},
		"a start": func() {
			s, err := files.Open(dir, files.Options{})
			testkit.Must(t, err)
			testkit.Must(t, s.Close())
		},
	} {
		testkit.Must(t, os.CopyFS(want[0]+name, os.DirFS(want[0])))
		next()
		if got, _ := filepath.Glob(filepath.Join(dir, "*import-*")); !slices.Equal(got, want) {
			t.Errorf("after %s there are %v, want only the running import's %v", name, got, want)
		}
	}
}

func TestImport_WorksWithoutTemporaryDirectory(t *testing.T) {
	c := &storeCommand{env: &newTerminal().Env, dataDir: filepath.Join(t.TempDir(), "missing")}
	merger, err := c.openReplicaMerger()
	if err != nil {
		t.Fatal(err)
	}
	defer merger.close()

	for _, term := range []uint64{2, 1} {
		if isAccepted, err := merger.accept(&store.Write{Key: "player/ann", Version: store.Version{Term: term}}); isAccepted != (term == 2) {
			t.Errorf("accept of term %d = %v, %v; want true only for term 2", term, isAccepted, err)
		}
	}
}
