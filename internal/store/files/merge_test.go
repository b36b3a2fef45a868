package files

import (
	"bytes"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"pgregory.net/rapid"

	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func compactAll(t testing.TB, s *Store) {
	t.Helper()
	testkit.Must(t, s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
}

func saveOne(t testing.TB, s *Store, w store.Write) {
	t.Helper()
	_, err := s.Save(t.Context(), 1, []store.Batch{{Writes: []store.Write{w}}})
	testkit.Must(t, err)
}

// Flushes and snapshots make Pebble merge only some changes of a key. A deletion among them must still hide the section in an older one.
func TestMerge_PartialMergesPreserveState(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(r *rapid.T) {
		s, err := Open("/data", Options{FS: vfs.NewMem()})
		testkit.Must(t, err)
		defer s.Close()

		want := map[string]state.Sections{}
		versions := map[string]store.Version{} // includes deleted entities
		count := uint64(0)
		snapshots := map[store.Scanner]map[string]state.Sections{}
		defer func() {
			for snapshot := range snapshots {
				testkit.Must(t, snapshot.Close())
			}
		}()

		compare := func(from store.Scanner, want map[string]state.Sections) {
			got := map[string]state.Sections{}
			err := from.Scan(t.Context(), 0, func(found store.Record, damage error) error {
				got[found.Key] = found.Sections
				return damage
			})
			if err != nil || !maps.EqualFunc(got, want, func(a, b state.Sections) bool { return maps.EqualFunc(a, b, bytes.Equal) }) {
				r.Fatalf("Scan = %q, want %q (err = %v)", got, want, err)
			}
		}

		write := func(r *rapid.T) {
			key := rapid.SampledFrom([]string{"a", "ab"}).Draw(r, "key")
			follows, isStored := versions[key]
			isWhole := !isStored || rapid.IntRange(0, 9).Draw(r, "kind") == 9
			c := state.Change{}
			next := state.Sections{}
			if !isWhole {
				maps.Copy(next, want[key])
			}

			for _, name := range rapid.SliceOfN(rapid.SampledFrom([]string{"x", "x/1", "y"}), 0, 4).Draw(r, "names") {
				if !isWhole && rapid.Bool().Draw(r, "deletes") {
					c.Delete(name)
				} else {
					c.Put(name, rapid.SliceOfN(rapid.Byte(), 0, 3).Draw(r, "value"))
				}
			}

			testkit.Must(t, next.Apply(c.Append(nil)))
			count++
			versions[key] = store.Version{Term: 1, Count: count}
			for range rapid.IntRange(1, 2).Draw(r, "attempts") {
				saveOne(t, s, store.Write{Key: key, Version: versions[key], Follows: follows, IsWhole: isWhole, Edits: c.Edits()})
			}

			want[key] = next
			if len(next) == 0 {
				delete(want, key)
			}
		}

		r.Repeat(map[string]func(*rapid.T){
			"write": write, "write again": write, "write once more": write,
			"flush":   func(*rapid.T) { testkit.Must(t, s.db.Flush()) },
			"compact": func(*rapid.T) { compactAll(t, s) },
			"erase": func(*rapid.T) {
				_, err := s.Save(t.Context(), 1, []store.Batch{{Erase: true}})
				testkit.Must(t, err)
				clear(want)
				clear(versions)
			},
			"snapshot": func(*rapid.T) {
				snapshot, err := s.Snapshot(t.Context())
				testkit.Must(t, err)
				snapshots[snapshot] = maps.Clone(want)
			},
			"": func(*rapid.T) { compare(s, want) },
		})

		for snapshot, want := range snapshots {
			compare(snapshot, want)
		}
	})
}

func TestMerger_CopiesChangesInAnyOrder(t *testing.T) {
	buffer := make([]byte, 0, 64)
	change := func(count uint64, name, value string) []byte {
		header := appendChangeHeader(buffer, count == 1, store.Version{Count: count - 1}, store.Version{Count: count})
		return state.AppendEdits(header, []state.Edit{{Name: name, Value: []byte(value)}})
	}
	m, err := changeMerger.Merge(nil, change(3, "a", "present"))
	testkit.Must(t, errors.Join(err, m.MergeOlder(change(2, "a", "older")), m.MergeOlder(change(1, "b", "oldest"))))
	testkit.Must(t, m.MergeNewer(change(4, "b", "newer")))

	joined, _, err := m.Finish(true)
	var got store.Record
	testkit.Must(t, errors.Join(err, decodeState(&got, joined)))
	if got.Version.Count != 4 || string(got.Sections["a"]) != "present" || string(got.Sections["b"]) != "newer" {
		t.Errorf("merged state = %q, version %v; want a=present, b=newer and count 4", got.Sections, got.Version)
	}
}

// A snapshot makes Pebble keep an old state in a value block. It then reports a failed read of that only when the value is closed.
func TestBadSector_NeverMarksEntityLost(t *testing.T) {
	var isBad atomic.Bool
	s := open(t, t.TempDir(), Options{FS: badSectors(&isBad)})
	write := store.Write{Key: "player/ann", Version: store.Version{Term: 1}, IsWhole: true, Edits: []state.Edit{{Name: "a"}}}
	saveOne(t, s, write)
	before := s.db.NewSnapshot()
	defer before.Close()

	saveOne(t, s, write)
	testkit.Must(t, s.db.Flush())
	_, err := s.Load(t.Context(), 0, write.Key, 0) // the other blocks are in the cache now
	testkit.Must(t, err)
	isBad.Store(true)
	defer isBad.Store(false)

	if r, err := loadRecord(before, 0, write.Key); !errors.Is(err, syscall.EIO) {
		t.Errorf("loadRecord = %q, %v; want EIO", r.Sections, err)
	}
}

func TestMerge_DeletedSectionLeavesNothing(t *testing.T) {
	s := open(t, t.TempDir(), Options{})
	saveOne(t, s, store.Write{Key: "chat/lobby", IsWhole: true, Edits: []state.Edit{{Name: "g"}, {Name: "m/ann"}}})
	leave := []state.Edit{{Name: "m/ann", Action: state.Deletes}}
	saveOne(t, s, store.Write{Key: "chat/lobby", Version: store.Version{Count: 1}, Edits: leave})
	compactAll(t, s)
	value, closer, err := s.db.Get(keyOf(stateKeys, 0, "chat/lobby"))
	testkit.Must(t, err)
	defer closer.Close()
	if bytes.Contains(value, []byte("ann")) {
		t.Errorf("stored value = %q, want no trace of the deleted section m/ann", value)
	}
}

// If an entity's base state is unreadable, Load must fail and not return only the newer sections.
func TestMerge_ChangeDoesNotMaskUnreadableBase(t *testing.T) {
	dir := t.TempDir()
	value := make([]byte, 64<<10) // so it has a block of its own
	_, _ = rand.Read(value)       // never fails
	s, err := Open(dir, Options{})
	testkit.Must(t, err)
	save(t, s, "player/ann", value)
	testkit.Must(t, s.Close())
	tables, _ := filepath.Glob(filepath.Join(dir, "entities", "*.sst"))
	b, err := os.ReadFile(tables[0])
	testkit.Must(t, errors.Join(err, os.WriteFile(tables[0], bytes.Replace(b, value[100:108], []byte("mouldy!!"), 1), 0o600)))
	var isBad atomic.Bool
	s = open(t, dir, Options{FS: badSectors(&isBad)})
	write := store.Write{Key: "player/ann", Version: store.Version{Count: 1}, Edits: []state.Edit{{Name: "b"}}}
	saveOne(t, s, write)

	isBad.Store(true)
	if r, err := s.Load(t.Context(), 0, write.Key, 0); !errors.Is(err, syscall.EIO) {
		t.Errorf("Load with a bad sector = %q, %v; want EIO", r.Sections, err)
	}

	isBad.Store(false)
	if r, err := s.Load(t.Context(), 0, write.Key, 0); !errors.As(err, new(*store.DamagedError)) {
		t.Errorf("Load with a corrupt block = %q, %v; want a DamagedError", r.Sections, err)
	}

	write.IsWhole = true
	saveOne(t, s, write)
	if r, err := s.Load(t.Context(), 0, write.Key, 0); err != nil || len(r.Sections) != 1 {
		t.Errorf("Load after a full write = %q, %v; want 1 section", r.Sections, err)
	}
}

func badSectors(isBad *atomic.Bool) vfs.FS {
	return errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if isBad.Load() && op.Kind == errorfs.OpFileReadAt {
			return syscall.EIO
		}
		return nil
	}))
}

func TestMerge_MissingOrMalformedStateIsCorrupt(t *testing.T) {
	key := keyOf(stateKeys, 0, "player/ann")
	for name, spoil := range map[string]func(*pebble.DB) error{
		"missing":            func(db *pebble.DB) error { return db.Delete(key, nil) },
		"malformed":          func(db *pebble.DB) error { return db.Set(key, []byte{9}, nil) },
		"a malformed change": func(db *pebble.DB) error { return db.Merge(key, []byte{9}, nil) },
		"another version": func(db *pebble.DB) error {
			return db.Set(key, state.AppendEdits(appendChangeHeader(nil, true, store.Version{}, store.Version{}), []state.Edit{{Name: "a"}}), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, t.TempDir(), Options{})
			write := store.Write{Key: "player/ann", Version: store.Version{Term: 1}, IsWhole: true, Edits: []state.Edit{{Name: "a"}}}
			saveOne(t, s, write)
			neighbour := write
			neighbour.Key = "player/bob"
			saveOne(t, s, neighbour)
			testkit.Must(t, spoil(s.db))
			compactAll(t, s)
			if r, err := s.Load(t.Context(), 0, write.Key, 0); !errors.As(err, new(*store.DamagedError)) {
				t.Errorf("Load = %q, %v; want a DamagedError", r.Sections, err)
			}

			isDamaged := map[string]bool{}
			testkit.Must(t, s.Scan(t.Context(), 0, func(r store.Record, damage error) error {
				isDamaged[r.Key] = damage != nil
				return nil
			}))
			if want := map[string]bool{write.Key: true, neighbour.Key: false}; !maps.Equal(isDamaged, want) {
				t.Errorf("damage found by Scan = %v, want %v", isDamaged, want)
			}
		})
	}
}

// A store that has lost a table must not merge later changes into an older state. The result would be a state that never existed.
func TestMerge_ChangeAfterGapIsCorrupt(t *testing.T) {
	s := open(t, t.TempDir(), Options{})
	edits := []state.Edit{{Name: "a"}}
	third := store.Version{Term: 1, Count: 3}
	saveOne(t, s, store.Write{Key: "player/ann", Version: store.Version{Term: 1, Count: 1}, IsWhole: true, Edits: edits})

	for _, key := range []string{"player/ann", "player/never-whole"} {
		saveOne(t, s, store.Write{Key: key, Version: third, Follows: store.Version{Term: 1, Count: 2}, Edits: edits})
		r, err := s.Load(t.Context(), 0, key, 0)
		if damage, isDamaged := errors.AsType[*store.DamagedError](err); !isDamaged || damage.Version != third {
			t.Errorf("Load(%s) = %q, %v; want a DamagedError with version %v", key, r.Sections, err, third)
		}
	}
}

func TestTombstones_OnlyOldExpire(t *testing.T) {
	s := open(t, t.TempDir(), Options{})
	save(t, s, "player/ann", nil)
	saveOne(t, s, store.Write{Key: "player/bob", Version: store.Version{Term: 1}, IsWhole: true})

	expire := func(before time.Time, want int) {
		testkit.Must(t, s.ExpireTombstones(t.Context(), 0, before))
		if left, err := s.List(t.Context(), 0, "", 9); err != nil || len(left) != want || left[0].Key != "player/ann" {
			t.Errorf("List = %v, want %d entries starting with player/ann (err = %v)", left, want, err)
		}
	}
	expire(time.Now().Add(-time.Hour), 2)
	expire(time.Now().Add(time.Hour), 1)
}

// The old format, with one key per section, used the same keys for versions. All its entities would appear corrupt.
func TestOpen_RejectsKeyPerSectionFormat(t *testing.T) {
	dir := t.TempDir()
	db, err := pebble.Open(filepath.Join(dir, "entities"), &pebble.Options{Logger: logger{slog.New(slog.DiscardHandler)}})
	testkit.Must(t, err)
	testkit.Must(t, db.Close())
	for _, opt := range []Options{{}, {ReadOnly: true}} {
		if _, err := Open(dir, opt); !errors.Is(err, store.ErrFormat) {
			t.Errorf("Open(%+v) = %v, want ErrFormat", opt, err)
		}
	}
}
