package files

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func open(t *testing.T, dir string, opt Options) *Store {
	t.Helper()
	s, err := Open(dir, opt)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func save(t *testing.T, s *Store, key string, value []byte) {
	t.Helper()
	write := store.Write{Key: key, IsWhole: true, Edits: []state.Edit{{Name: "a", Value: value}}}
	if _, err := s.Save(t.Context(), 1, []store.Batch{{Writes: []store.Write{write}}}); err != nil {
		t.Error(err)
	}
}

// A killed process loses nothing that the kernel has, so only a simulated disk can show a missing sync.
func TestPowerCut_PreservesSavedData(t *testing.T) {
	disk := vfs.NewCrashableMem()
	s := open(t, "/data", Options{FS: disk})
	for i := range 20 {
		value := fmt.Append(nil, i)
		save(t, s, "player/ann", value)
		after := open(t, "/data", Options{FS: disk.CrashClone(vfs.CrashCloneCfg{}), MustExist: true})
		if r, err := after.Load(t.Context(), 0, "player/ann", 0); err != nil || !bytes.Equal(r.Sections["a"], value) {
			t.Fatalf("saved %s, but Load after a power cut = %s, %v", value, r.Sections, err)
		}
	}
}

func TestPowerCut_PreservesWholeLargeWrite(t *testing.T) {
	disk := vfs.NewCrashableMem()
	batches := make([]store.Batch, 8)
	for partition := range uint16(len(batches)) {
		batches[partition].Partition = partition
		for i := range writesPerChunk * int(partition) { // the first chunk is the quickest
			batches[partition].Writes = append(batches[partition].Writes,
				store.Write{Key: fmt.Sprint("player/", i), IsWhole: true, Edits: []state.Edit{{Name: "a"}}})
		}
	}

	if _, err := open(t, "/data", Options{FS: disk}).Save(t.Context(), 1, batches); err != nil {
		t.Fatal(err)
	}

	after := open(t, "/data", Options{FS: disk.CrashClone(vfs.CrashCloneCfg{}), MustExist: true})
	for _, b := range batches {
		if found, err := after.List(t.Context(), b.Partition, "", 1<<20); err != nil || len(found) != len(b.Writes) {
			t.Errorf("partition %d: entities after a power cut = %d, want %d (err = %v)", b.Partition, len(found), len(b.Writes), err)
		}
	}
}

func TestLoad_ReportsCorruptEntity(t *testing.T) {
	dir := t.TempDir()
	value := make([]byte, 64<<10)
	s, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}

	_, _ = rand.Read(value) // never fails
	saveOne(t, s, store.Write{Key: "player/amy", IsWhole: true, Edits: []state.Edit{{Name: "a", Value: []byte("well")}}})
	save(t, s, "player/ann", value)
	save(t, s, "player/bob", []byte("well"))

	err = errors.Join(s.db.Flush(), s.Close())
	tables, _ := filepath.Glob(filepath.Join(dir, "entities", "*.sst"))
	b, readErr := os.ReadFile(tables[0])
	if err := errors.Join(err, readErr, os.WriteFile(tables[0], bytes.Replace(b, value[100:108], []byte("mouldy!!"), 1), 0o600)); err != nil {
		t.Fatal(err)
	}

	s = open(t, dir, Options{})
	if _, err := s.Load(t.Context(), 0, "player/ann", 0); !errors.As(err, new(*store.DamagedError)) {
		t.Errorf("Load of the corrupt entity = %v, want a DamagedError", err)
	}

	for _, neighbour := range []string{"player/amy", "player/bob"} {
		if r, err := s.Load(t.Context(), 0, neighbour, 0); err != nil || string(r.Sections["a"]) != "well" {
			t.Errorf("Load(%s) = %s, %v; want the saved state", neighbour, r.Sections, err)
		}
	}
}

func TestOpen_DetectsCorruptLogTail(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}

	save(t, s, "player/ann", []byte("acknowledged"))
	logs, _ := filepath.Glob(filepath.Join(dir, "entities", "*.log"))
	b, err := os.ReadFile(logs[0])
	b = bytes.Replace(b, []byte("ack"), []byte("nak"), 1)
	if err := errors.Join(err, s.commits.close(), s.db.Close(), os.WriteFile(logs[0], b, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, Options{}); !errors.Is(err, errDamaged) {
		t.Errorf("Open with a corrupt acknowledged write = %v, want errDamaged", err)
	}
}

func TestErase_FreesPartitionSpace(t *testing.T) {
	s := open(t, t.TempDir(), Options{})
	value := make([]byte, 1<<20)
	_, _ = rand.Read(value) // never fails

	var kept, erased []store.Batch
	for partition := range uint16(16) {
		write := store.Write{Key: "player/ann", IsWhole: true, Edits: []state.Edit{{Name: "a", Value: value}}}
		kept = append(kept, store.Batch{Partition: partition, Writes: []store.Write{write}})
		if partition%4 > 0 {
			erased = append(erased, store.Batch{Partition: partition, Erase: true})
		}
	}

	_, err := s.Save(t.Context(), 1, kept)
	testkit.Must(t, errors.Join(err, s.db.Flush()))
	_, err = s.Save(t.Context(), 1, erased)
	testkit.Must(t, err)
	testkit.Await(t, "the disk space is freed", func() bool { return s.db.Metrics().Table.Local.LiveSize < 8<<20 })
}

// Whichever of the first pages is lost, a scan returns most entities, and reports all others.
func TestBadPage_LosesFewEntities(t *testing.T) {
	const entities, page = 2000, 4096
	dir := t.TempDir()
	batch := store.Batch{}
	for range entities {
		edits := []state.Edit{{Name: "a", Value: []byte(rand.Text())}}
		batch.Writes = append(batch.Writes, store.Write{Key: "player/" + rand.Text(), IsWhole: true, Edits: edits})
	}

	s, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}

	_, err = s.Save(t.Context(), 1, []store.Batch{batch})
	err = errors.Join(err, s.Close())
	tables, _ := filepath.Glob(filepath.Join(dir, "entities", "*.sst"))
	good, readErr := os.ReadFile(tables[0])
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}

	for at := 0; at < len(good)*9/10; at += 3 * page { // the index comes last
		bad := bytes.Clone(good)
		clear(bad[at : at+page])
		if err := os.WriteFile(tables[0], bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if s, err = Open(dir, Options{ReadOnly: true}); err != nil {
			t.Fatal(err)
		}

		counts := map[bool]int{}
		hasRange := false
		err := s.Scan(t.Context(), 0, func(r store.Record, damage error) error {
			counts[damage == nil && len(r.Sections) == 1]++
			hasRange = hasRange || strings.HasPrefix(r.Key, "partition 0 behind") // the page had states and their versions
			return nil
		})

		areNamed := hasRange || counts[true]+counts[false] == entities
		if err := errors.Join(err, s.Close()); err != nil || counts[true] < entities*9/10 || !areNamed {
			t.Errorf("byte %d: Scan = %d intact, %d corrupt, %v; want 90 %% intact and the rest reported", at, counts[true], counts[false], err)
		}
	}
}

// flushed returns a closed directory whose only table has some entities.
func flushed(t *testing.T, entities int) (dir, table string) {
	t.Helper()
	dir = t.TempDir()
	batch := store.Batch{}
	for i := range entities {
		batch.Writes = append(batch.Writes, store.Write{Key: fmt.Sprintf("player/%04d", i), Version: store.Version{Term: 1, Count: uint64(i)},
			IsWhole: true, Edits: []state.Edit{{Name: "a", Value: fmt.Append(nil, i)}}})
	}

	s, err := Open(dir, Options{})
	testkit.Must(t, err)
	_, err = s.Save(t.Context(), 1, []store.Batch{batch})
	testkit.Must(t, errors.Join(err, s.Close()))
	tables, _ := filepath.Glob(filepath.Join(dir, "entities", "*.sst"))
	return dir, tables[0]
}

// The scrub and gamed store check rely on Scan. So it must read all that Load reads, including the Bloom filter.
func TestScan_FindsAllDamageThatLoadFinds(t *testing.T) {
	dir, table := flushed(t, 100)
	good, err := os.ReadFile(table)
	testkit.Must(t, err)

	for at := 0; at < len(good); at += 100 { // the filter has 250 bytes
		bad := bytes.Clone(good)
		bad[at] ^= 1
		testkit.Must(t, os.WriteFile(table, bad, 0o600))
		s, err := Open(dir, Options{ReadOnly: true})
		testkit.Must(t, err)

		scanErr := s.Scan(t.Context(), 0, func(_ store.Record, damage error) error { return damage })
		if _, err := s.Load(t.Context(), 0, "player/0050", 0); err != nil && scanErr == nil {
			t.Errorf("byte %d: Load = %v, but Scan finds no damage", at, err)
		}
		testkit.Must(t, s.Close())
	}
}

// An owner lists its entities for a node that catches up. If that failed, the partition would never leave the damaged disk.
func TestList_ContinuesPastCorruptVersions(t *testing.T) {
	const entities = 2000
	dir, table := flushed(t, entities)
	b, err := os.ReadFile(table)
	testkit.Must(t, err)
	b[len(b)*4/5] ^= 1 // the versions follow the states
	testkit.Must(t, os.WriteFile(table, b, 0o600))

	s := open(t, dir, Options{})
	listed := 0
	for after := ""; listed < entities; {
		page, err := s.List(t.Context(), 0, after, 300)
		if err != nil || len(page) == 0 {
			t.Fatalf("List after %q returned no entries (err = %v), want more", after, err)
		}
		for _, e := range page {
			if e != (store.Entry{Key: fmt.Sprintf("player/%04d", listed), Version: store.Version{Term: 1, Count: uint64(listed)}}) {
				t.Fatalf("List returned %+v after %s, want entity %d with its version", e, after, listed)
			}
			after = e.Key
			listed++
		}
	}

	if !s.IsDamaged() {
		t.Error("IsDamaged = false after a bit flip, want true")
	}
}

func TestBadSector_ReportedAndWritesContinue(t *testing.T) {
	dir, _ := flushed(t, 2000)
	var isBad atomic.Bool
	s := open(t, dir, Options{FS: badSectors(&isBad)})
	isBad.Store(true)
	if _, err := s.Load(t.Context(), 0, "player/1000", 0); !errors.Is(err, syscall.EIO) || !s.IsDamaged() {
		t.Errorf("Load = %v, IsDamaged = %t; want EIO and true", err, s.IsDamaged())
	}
	if _, err := s.Save(t.Context(), 1, []store.Batch{{Writes: []store.Write{{Key: "player/1000", IsWhole: true}}}}); err != nil {
		t.Errorf("Save with a bad sector = %v, want nil", err)
	}
}

func TestDisk_HangIsFailure(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		answer := make(chan struct{})
		disk := newRetryingFS(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSync {
				<-answer
			}
			return nil
		})))

		file, err := disk.Create("log", vfs.WriteCategoryUnspecified)
		testkit.Must(t, err)
		go func() { _ = file.Sync() }()
		time.Sleep(hangTimeout + time.Millisecond)

		if !errors.Is(disk.currentFailure(), errHangs) {
			t.Errorf("currentFailure = %v, want errHangs", disk.currentFailure())
		}

		close(answer)
		synctest.Wait()
		testkit.Must(t, disk.currentFailure())
	})
}

func TestCacheSize_FollowsMemoryAndDisk(t *testing.T) {
	for _, c := range []struct{ wantedMiB, diskGiB, wantMiB int }{
		{wantedMiB: 0, diskGiB: 100, wantMiB: 64},
		{wantedMiB: 3, diskGiB: 100, wantMiB: 4},
		{wantedMiB: 32, diskGiB: 100, wantMiB: 32},
		{wantedMiB: 128, diskGiB: 100, wantMiB: 128},
		{wantedMiB: 1024, diskGiB: 100, wantMiB: 256},
		{wantedMiB: 1024, diskGiB: 8, wantMiB: 128},
		{wantedMiB: 1024, diskGiB: 1, wantMiB: 64},
	} {
		if got := cacheSize(c.wantedMiB<<20, Space{Total: uint64(c.diskGiB) << 30}) >> 20; got != int64(c.wantMiB) {
			t.Errorf("%+v: cacheSize = %d MiB", c, got)
		}
	}
}
