package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/internal/store"
)

// An operator exports the file of one node and imports it into another one. Then the operator restores a single account from the backup.
func TestStoreCommands(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	writeRecord(t, from, "player/ann", storedState("from the backup"), 1)
	writeRecord(t, from, "chat/lobby", "", 1)
	backup := runStore(t, exitOK, "", "export", "--data-dir", from)
	if lines := strings.Count(backup, "\n"); lines != 2 || !strings.Contains(backup, `"key":"player/ann"`) {
		t.Fatalf("exported %q", backup)
	}
	runStore(t, exitOK, backup, "import", "--data-dir", to)
	if got := runStore(t, exitOK, "", "check", "--data-dir", to); !strings.Contains(got, "2 records") {
		t.Errorf("check: %s", got)
	}
	writeRecord(t, to, "player/ann", storedState("newer"), 9)
	runStore(t, exitFinding, backup, "import", "--data-dir", to)
	if got := runStore(t, exitOK, "", "export", "--data-dir", to); got == backup {
		t.Error("a newer record was replaced without --force")
	}
	runStore(t, exitOK, backup, "import", "--data-dir", to, "--force")
	s, err := store.OpenBolt(to)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	if r, err := s.Load(t.Context(), shard.PartitionOf("player/ann"), "player/ann"); err != nil || string(r.State) != storedState("from the backup") || r.Count != 10 {
		t.Errorf("restored %+v, %v", r, err)
	}
	runStore(t, exitFinding, "{\"key\":\"player/ann\"}\n", "import", "--data-dir", from+"/new")
	runStore(t, exitUsage, "", "check")
}

func storedState(text string) string {
	var c state.Change
	c.Put("g", []byte(text))
	return string(c.Append([]byte{0}))
}

func writeRecord(t *testing.T, dir, key, content string, count uint64) {
	t.Helper()
	s, err := store.OpenBolt(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	if _, err := s.Save(t.Context(), []store.Record{{Part: shard.PartitionOf(key), Key: key, Term: 5, Count: count, State: []byte(content)}}); err != nil {
		t.Fatal(err)
	}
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
	b, _ := json.Marshal(line{Key: key, Part: shard.PartitionOf(key), Term: term, Count: count, State: []byte(content)})
	return string(b) + "\n"
}

// A bad line replaces nothing. The lines before it are imported, the newest of each entity, and a cluster can start with them.
func TestImportStopsAtABadLine(t *testing.T) {
	const ann = "player/ann"
	newest, other := storedState("newest"), storedState("other")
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
			runStore(t, exitFinding, good+bad, "import", "--data-dir", dir)
			s, err := store.OpenBolt(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = s.Close() }()
			if r, err := s.Load(t.Context(), shard.PartitionOf(ann), ann); err != nil || string(r.State) != newest {
				t.Errorf("imported %+v, %v", r, err)
			}
			if r, err := s.Load(t.Context(), store.ClusterPart, ""); err != nil || r.Term != 5 {
				t.Errorf("a cluster would start above term %d, %v", r.Term, err)
			}
		})
	}
}

// Otherwise the backup would look complete, and import would stop at this line.
func TestExportLeavesOutWhatNoNodeCanRead(t *testing.T) {
	dir := t.TempDir()
	writeRecord(t, dir, "player/ann", store.Unreadable, 1)
	if got := runStore(t, exitFinding, "", "export", "--data-dir", dir); got != "" {
		t.Errorf("exported %q", got)
	}
}

// A failing disk often becomes read-only, and then the operator needs an export most. Root ignores the file's mode, so bytes are compared.
func TestExportAndCheckWriteNothing(t *testing.T) {
	dir := t.TempDir()
	runStore(t, exitUnreachable, "", "export", "--data-dir", dir)
	writeRecord(t, dir, "player/ann", storedState("good"), 1)
	writeRecord(t, dir, "player/bob", storedState("fresh"), 1)
	file := filepath.Join(dir, store.BoltFile)
	before, err := os.ReadFile(file)
	before = bytes.ReplaceAll(before, []byte("fresh"), []byte("mould"))
	if err := errors.Join(err, os.WriteFile(file, before, 0o600), os.Chmod(file, 0o400)); err != nil {
		t.Fatal(err)
	}
	for verb, want := range map[string]string{"export": "player/ann", "check": "player/bob is damaged"} {
		if got := runStore(t, exitFinding, "", verb, "--data-dir", dir); !strings.Contains(got, want) {
			t.Errorf("%s: %s", verb, got)
		}
	}
	if after, err := os.ReadFile(file); err != nil || !bytes.Equal(before, after) {
		t.Errorf("the file has changed, %v", err)
	}
}
