package files

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

const (
	accounts = 200
	rounds   = 3 // each changes all accounts
)

var (
	alone     = Options{MustExist: true}
	withPeers = Options{MustExist: true, HasPeers: true, MayLose: true}
)

func accountKey(i int) string { return fmt.Sprintf("player/%04d", i) }

// crashedFiles returns the files of a node that was killed, by name. The first rounds are in tables, and the last one is in Pebble's log.
func crashedFiles(t *testing.T) map[string][]byte {
	t.Helper()
	s := open(t, t.TempDir(), Options{})
	for round := range uint64(rounds) {
		testkit.Must(t, s.db.Flush())
		var batch store.Batch
		for i := range accounts {
			batch.Writes = append(batch.Writes, store.Write{Key: accountKey(i), IsWhole: round == 0,
				Version: store.Version{Term: 1, Count: round + 1}, Follows: store.Version{Term: 1, Count: round},
				Edits: []state.Edit{{Name: fmt.Sprint(round), Value: fmt.Append(nil, i)}}})
		}
		_, err := s.Save(t.Context(), 1, []store.Batch{batch})
		testkit.Must(t, err)
	}

	s.commits.syncFile()
	testkit.Must(t, errors.Join(s.commits.close(), s.db.Close())) // without the flush of Close
	s.commits = nil
	s.db = nil
	return readFiles(t, s.dir)
}

func readFiles(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testkit.Must(t, err)

	files := map[string][]byte{}
	for _, e := range entries {
		files[e.Name()], err = os.ReadFile(filepath.Join(dir, e.Name()))
		testkit.Must(t, err)
	}
	return files
}

// withFlippedBit returns a new data directory that has these files, and one wrong bit in one of them.
func withFlippedBit(t *testing.T, files map[string][]byte, name string, bit int) (dir string) {
	t.Helper()
	dir = t.TempDir()
	testkit.Must(t, os.Mkdir(filepath.Join(dir, "entities"), 0o700))
	for other, content := range files {
		if other == name {
			content = bytes.Clone(content)
			content[bit/8] ^= 1 << (bit % 8)
		}
		testkit.Must(t, os.WriteFile(filepath.Join(dir, "entities", other), content, 0o600))
	}
	return dir
}

// withBadBlock returns a data directory in which the first block of the table is damaged. That block has only states.
func withBadBlock(t *testing.T) (dir string) {
	t.Helper()
	dir, table := flushed(t, 2000)
	content, err := os.ReadFile(table)
	testkit.Must(t, err)
	content[10] ^= 1
	testkit.Must(t, os.WriteFile(table, content, 0o600))
	return dir
}

// countAccounts returns how many accounts are reported as damaged, and how many are silently stale or missing. No account may have a state
// that never existed.
func countAccounts(t *testing.T, s *Store) (damaged, behind int) {
	t.Helper()
	for i := range accounts {
		r, err := s.Load(t.Context(), 0, accountKey(i), 0)
		if errors.As(err, new(*store.DamagedError)) {
			damaged++
			continue
		}
		testkit.Must(t, err)

		want := state.Sections{}
		for round := range r.Version.Count {
			want[fmt.Sprint(round)] = fmt.Append(nil, i)
		}
		if !maps.EqualFunc(r.Sections, want, bytes.Equal) {
			t.Fatalf("version %v of %s = %q, want %q", r.Version, r.Key, r.Sections, want)
		}
		if r.Version.Count != rounds {
			behind++
		}
	}
	return damaged, behind
}

// forFlippedBits calls test with directories that have one wrong bit: some in each file.
func forFlippedBits(t *testing.T, test func(t *testing.T, dir, file string)) {
	files := crashedFiles(t)
	random := rand.New(rand.NewPCG(tier.Seed(t), 0))
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for range min(len(files[name]), tier.Pick(4, 12, 300)) {
			bit := random.IntN(8 * len(files[name]))
			t.Run(fmt.Sprint(name, " bit ", bit), func(t *testing.T) { test(t, withFlippedBit(t, files, name, bit), name) })
		}
	}
}

func TestRepair_BitFlipIsFixedByPeersOrHarmless(t *testing.T) {
	repairs := 0
	forFlippedBits(t, func(t *testing.T, dir, file string) {
		before := readFiles(t, filepath.Join(dir, "entities"))
		s := open(t, dir, withPeers)
		damaged, behind := countAccounts(t, s)
		if behind > 0 && !s.IsIncomplete() {
			t.Errorf("IsIncomplete = false with %d stale or missing accounts, want true", behind)
		}
		if s.IsDamaged() {
			t.Error("IsDamaged = true after Open, want false")
		}

		kept, _ := filepath.Glob(filepath.Join(dir, "entities.damaged-*"))
		repairs += len(kept)
		if damaged+behind > 0 && len(kept) != 1 {
			t.Fatalf("%d accounts are corrupt or stale: preserved directories = %v, want 1", damaged+behind, kept)
		}
		if len(kept) == 1 && strings.HasSuffix(file, ".sst") && !bytes.Equal(readFiles(t, kept[0])[file], before[file]) {
			t.Error("the corrupt table was not preserved")
		}
		save(t, s, "player/new", nil)
	})

	if repairs == 0 {
		t.Error("no bit flip caused a repair, want at least one")
	}
}

func TestOpen_BitFlipWithoutPeersIsRejectedOrHarmless(t *testing.T) {
	refusals := 0
	forFlippedBits(t, func(t *testing.T, dir, _ string) {
		before := readFiles(t, filepath.Join(dir, "entities"))
		s, err := Open(dir, alone)
		if err == nil {
			defer s.Close()
			if _, behind := countAccounts(t, s); behind > 0 {
				t.Errorf("stale or empty accounts = %d, want 0", behind)
			}
			return
		}

		refusals++
		if !errors.Is(err, errDamaged) {
			t.Errorf("Open = %v, want errDamaged", err)
		}
		if _, err := Open(dir, alone); err == nil {
			t.Error("second Open = nil, want an error")
		}

		after := readFiles(t, filepath.Join(dir, "entities"))
		for name, content := range before {
			hasEntities := strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".log")
			if hasEntities && len(content) > 0 && !bytes.Equal(after[name], content) {
				t.Errorf("the failed Open changed or deleted %s", name)
			}
		}
	})

	if refusals == 0 {
		t.Error("no bit flip was detected, want at least one")
	}
}

// With --copies 1 this disk may be the only one that has an acknowledged change.
func TestOpen_AcceptsLostCommitsOnlyWithMayLose(t *testing.T) {
	dir := withFlippedBit(t, crashedFiles(t), "COMMITS", 0)
	if _, err := Open(dir, Options{MustExist: true, HasPeers: true}); !errors.Is(err, errDamaged) {
		t.Fatalf("Open without MayLose = %v, want errDamaged", err)
	}

	reopen := func(wantIncomplete bool) *Store {
		s := open(t, dir, withPeers)
		if s.IsIncomplete() != wantIncomplete {
			t.Fatalf("IsIncomplete = %t, want %t", s.IsIncomplete(), wantIncomplete)
		}
		return s
	}
	testkit.Must(t, reopen(true).Close())
	s := reopen(true)
	testkit.Must(t, errors.Join(s.MarkComplete(), s.Close()))
	reopen(false)
}

func TestRepair_MarksUnreadableEntities(t *testing.T) {
	s := open(t, withBadBlock(t), alone)
	if _, err := s.Load(t.Context(), 0, accountKey(1), 0); err == nil || !s.IsDamaged() {
		t.Fatalf("Load = %v, IsDamaged = %t; want an error and true", err, s.IsDamaged())
	}

	marked, err := s.Repair(t.Context())
	testkit.Must(t, err)
	if s.IsDamaged() || s.IsIncomplete() {
		t.Errorf("after Repair: IsDamaged = %t, IsIncomplete = %t; want both false", s.IsDamaged(), s.IsIncomplete())
	}

	entries, err := s.List(t.Context(), 0, "", 1<<20)
	testkit.Must(t, err)
	intact := slices.DeleteFunc(slices.Clone(entries), func(e store.Entry) bool { return e.IsDamaged })
	if len(entries) != 2000 || len(intact) != 2000-marked || marked > 500 {
		t.Errorf("%d of %d entities are intact, and %d marked; want 2000, all intact except at most 500 marked",
			len(intact), len(entries), marked)
	}

	_, err = s.Load(t.Context(), 0, accountKey(1), 0)
	want := store.DamagedError{Key: accountKey(1), Version: store.Version{Term: 1, Count: 1}, IsMarked: true}
	if damage, isDamaged := errors.AsType[*store.DamagedError](err); !isDamaged || !reflect.DeepEqual(*damage, want) {
		t.Errorf("Load of a marked entity = %#v, want %#v", err, &want)
	}

	save(t, s, accountKey(1), []byte("from a copy"))
	if r, err := s.Load(t.Context(), 0, accountKey(1), 0); err != nil || string(r.Sections["a"]) != "from a copy" {
		t.Errorf("Load after a full write = %q, %v; want the written state", r.Sections, err)
	}
}

func TestRepair_SurvivesPowerCutBetweenRenames(t *testing.T) {
	dir, _ := flushed(t, 10)
	testkit.Must(t, os.Rename(filepath.Join(dir, "entities"), filepath.Join(dir, "entities"+newSuffix)))
	if entries, err := open(t, dir, withPeers).List(t.Context(), 0, "", 99); err != nil || len(entries) != 10 {
		t.Errorf("List = %d entities, %v; want 10", len(entries), err)
	}
}

func TestBloomFilter_DamageLosesNothing(t *testing.T) {
	dir, table := flushed(t, accounts)
	content, err := os.ReadFile(table)
	testkit.Must(t, err)
	s, err := Open(dir, Options{ReadOnly: true})
	testkit.Must(t, err)
	levels, err := s.db.SSTables(pebble.WithProperties())
	testkit.Must(t, errors.Join(err, s.Close()))
	sizes := slices.Concat(levels...)[0].Properties
	content[sizes.DataSize+sizes.IndexSize+sizes.FilterSize/2] ^= 1 // the filter follows the data and the index
	testkit.Must(t, os.WriteFile(table, content, 0o600))

	s = open(t, dir, alone)
	for i := range accounts {
		if r, err := s.Load(t.Context(), 0, accountKey(i), 0); err != nil || string(r.Sections["a"]) != fmt.Sprint(i) {
			t.Fatalf("Load(%s) = %q, %v; want its state", accountKey(i), r.Sections, err)
		}
	}
	if !s.IsDamaged() || !s.HasIntactEntities() {
		t.Fatalf("IsDamaged, HasIntactEntities = %v, %v; want true, true", s.IsDamaged(), s.HasIntactEntities())
	}
	if marked, err := s.Repair(t.Context()); marked > 0 || err != nil || s.IsDamaged() {
		t.Errorf("Repair = %d, %v, and IsDamaged = %v; want 0, nil, false", marked, err, s.IsDamaged())
	}
	if open(t, withBadBlock(t), alone).HasIntactEntities() {
		t.Error("HasIntactEntities = true with a damaged block of states, want false")
	}
}
