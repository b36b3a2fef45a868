package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"testing"

	bolt "go.etcd.io/bbolt"

	"gamed/internal/store/storetest"
)

// kind is one implementation under test.
type kind struct {
	Store
	damage func(part uint16, key string) // changes the bytes of a record's state without the store's knowledge
	reopen func() Store                  // nil: this store keeps nothing after Close
}

// everyStore runs a test with each implementation. PostgreSQL is started once for all tests of the package.
func everyStore(t *testing.T, f func(t *testing.T, s *kind)) {
	t.Run("memory", func(t *testing.T) {
		m := NewMemory()
		f(t, &kind{Store: m, damage: func(part uint16, key string) {
			s := m.records[place{part, key}]
			s.State = append([]byte("x"), s.State...)
			m.records[place{part, key}] = s
		}})
	})
	t.Run("bolt", func(t *testing.T) {
		dir := t.TempDir()
		s := must(OpenBolt(dir))(t)
		k := &kind{Store: s}
		k.damage = func(part uint16, key string) {
			err := s.db.Update(func(tx *bolt.Tx) error {
				b := tx.Bucket(recordsBucket)
				return b.Put(boltKey(part, key), append(bytes.Clone(b.Get(boltKey(part, key))), 'x'))
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		k.reopen = func() Store {
			_ = s.Close()
			s = must(OpenBolt(dir))(t)
			return s
		}
		defer func() { _ = s.Close() }()
		f(t, k)
	})
	t.Run("postgres", func(t *testing.T) {
		url := server.URL(t)
		s := must(OpenPostgres(t.Context(), url))(t)
		k := &kind{Store: s}
		k.damage = func(part uint16, key string) {
			server.SQL(t, url, fmt.Sprintf(`UPDATE gamed_records SET state = state || 'x' WHERE part = %d AND key = '%s'`, part, key))
		}
		k.reopen = func() Store {
			_ = s.Close()
			s = must(OpenPostgres(t.Context(), url))(t)
			return s
		}
		defer func() { _ = s.Close() }()
		f(t, k)
	})
}

var server *storetest.Postgres

func must[T any](v T, err error) func(t testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func rec(part uint16, key string, term, count uint64, state string) Record {
	r := Record{Part: part, Key: key, Term: term, Count: count, State: []byte(state)}
	if state == "-" {
		r.State = nil
	}
	return r
}

// TestStores tests what every implementation promises.
func TestStores(t *testing.T) {
	server = storetest.StartPostgres(t)
	t.Run("KeepTheNewest", func(t *testing.T) { everyStore(t, testKeepTheNewest) })
	t.Run("RefuseOldOwners", func(t *testing.T) { everyStore(t, testRefuseOldOwners) })
	t.Run("RemovedStaysRemoved", func(t *testing.T) { everyStore(t, testRemovedStaysRemoved) })
	t.Run("Scan", func(t *testing.T) { everyStore(t, testScan) })
	t.Run("KeepDamagedBytes", func(t *testing.T) { everyStore(t, testKeepDamagedBytes) })
	t.Run("ManyWriters", func(t *testing.T) { everyStore(t, testManyWriters) })
	t.Run("Migrate", testMigrate)
}

// put writes a batch. It returns the keys that were refused as late, with the terms and counts in the store.
func put(t *testing.T, s Store, batch ...Record) (late []string) {
	t.Helper()
	for _, l := range must(s.Save(t.Context(), batch))(t) {
		late = append(late, fmt.Sprintf("%s %d/%d", l.Key, l.StoredTerm, l.StoredCount))
	}
	return late
}

func expect(t *testing.T, s Store, want Record) {
	t.Helper()
	got, err := s.Load(t.Context(), want.Part, want.Key)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("loaded %+v, %v; want %+v", got, err, want)
	}
}

func testKeepTheNewest(t *testing.T, s *kind) {
	if _, err := s.Load(t.Context(), 1, "player/ann"); !errors.Is(err, ErrNotFound) {
		t.Fatalf("an empty store gives %v", err)
	}
	first := []Record{rec(1, "player/ann", 5, 10, "ten"), rec(1, "player/bob", 5, 1, ""), rec(1020, "chat/lobby", 1<<62, 1<<62, "large")}
	if late := put(t, s, first...); late != nil {
		t.Fatalf("late: %v", late)
	}
	if late := put(t, s, first...); late != nil { // as if the outcome of the first write were unknown
		t.Errorf("the same batch again is late: %v", late)
	}
	late := put(t, s, rec(1, "player/ann", 5, 9, "nine"), rec(1, "player/bob", 6, 0, "next owner"), rec(1, "player/cyd", 1, 1, "new"))
	if want := []string{"player/ann 5/10"}; !reflect.DeepEqual(late, want) {
		t.Errorf("late: %v, want %v", late, want)
	}
	if late := put(t, s, rec(1, "player/ann", 4, 99, "-")); !reflect.DeepEqual(late, []string{"player/ann 5/10"}) {
		t.Errorf("an old owner removed a record: %v", late)
	}
	if s.reopen != nil {
		s.Store = s.reopen()
	}
	expect(t, s, first[0])
	expect(t, s, first[2])
	expect(t, s, rec(1, "player/bob", 6, 0, "next owner"))
	expect(t, s, rec(1, "player/cyd", 1, 1, "new"))
	if late := put(t, s, rec(1, "player/ann", 5, 11, "-"), rec(1, "player/dan", 5, 11, "-")); late != nil {
		t.Errorf("late: %v", late)
	}
	if _, err := s.Load(t.Context(), 1, "player/ann"); !errors.Is(err, ErrNotFound) {
		t.Errorf("a removed record gives %v", err)
	}
	if _, err := s.Save(t.Context(), []Record{{Part: 2, Key: "a", Term: 1 << 63}}); err == nil {
		t.Error("a term that no database can hold was taken")
	}
}

// A new owner writes the partition's own record. From then on, an earlier owner can write nothing there, not even entities that the new
// owner has not touched.
func testRefuseOldOwners(t *testing.T, s *kind) {
	put(t, s, rec(3, "player/ann", 5, 1, "old"))
	if late := put(t, s, rec(3, "", 7, 0, "owned by b")); late != nil {
		t.Fatalf("late: %v", late)
	}
	late := put(t, s, rec(3, "player/ann", 6, 2, "late"), rec(3, "player/new", 6, 1, "late"), rec(4, "player/else", 6, 1, "in time"))
	if len(late) != 2 {
		t.Errorf("late: %v", late)
	}
	if late := put(t, s, rec(3, "", 6, 9, "owned by a")); !reflect.DeepEqual(late, []string{" 7/0"}) {
		t.Errorf("an old owner took the partition back: %v", late)
	}
	expect(t, s, rec(3, "player/ann", 5, 1, "old"))
	expect(t, s, rec(4, "player/else", 6, 1, "in time"))
	if late := put(t, s, rec(3, "player/ann", 7, 2, "of the owner")); late != nil {
		t.Errorf("the owner is refused: %v", late)
	}
}

// A copy becomes the owner and removes an entity without any load. Then a write of the old owner arrives.
func testRemovedStaysRemoved(t *testing.T, s *kind) {
	put(t, s, rec(3, "chat/lobby", 5, 1, "old"), rec(4, "", 9, 0, ""))
	q := NewQueue(s, Options{})
	q.Put(rec(3, "chat/lobby", 7, 3, "-"), nil)
	q.Put(rec(4, "chat/moved", 7, 3, "-"), nil) // it is refused, which must not fail the batch
	if !q.write(t.Context(), true) {
		t.Fatal(q.Failure())
	}
	put(t, s, rec(3, "chat/lobby", 5, 2, "late"))
	if r, err := s.Load(t.Context(), 3, "chat/lobby"); !errors.Is(err, ErrNotFound) {
		t.Errorf("the removed record is back: %q, %v", r.State, err)
	}
}

func testScan(t *testing.T, s *kind) {
	var batch, want []Record
	for i := range 300 { // 9 kB each, which is more than one page of bolt
		batch = append(batch, rec(7, fmt.Sprintf("player/%03d", i), 1, uint64(i), string(bytes.Repeat([]byte{byte(i)}, 9000))))
	}
	want = append(want, rec(7, "", 1, 0, "own"))
	want = append(want, batch...)
	put(t, s, append(batch, rec(7, "", 1, 0, "own"), rec(6, "player/before", 1, 1, "x"), rec(8, "player/after", 1, 1, "x"))...)
	var got []Record
	err := s.Scan(t.Context(), 7, func(r Record, err error) error {
		r.State = bytes.Clone(r.State)
		got = append(got, r)
		return err
	})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%d records, %v; want %d", len(got), err, len(want))
	}
	stop := errors.New("enough")
	n := 0
	err = s.Scan(t.Context(), 7, func(Record, error) error { n++; return stop })
	if !errors.Is(err, stop) || n != 1 {
		t.Errorf("%d records and %v after the first error", n, err)
	}
}

func testKeepDamagedBytes(t *testing.T, s *kind) {
	put(t, s, rec(1, "player/ann", 5, 10, "ann"), rec(1, "player/bob", 5, 10, "bob"))
	s.damage(1, "player/ann")
	for range 2 { // the second time, it is not kept aside again
		var d *DamagedError
		if _, err := s.Load(t.Context(), 1, "player/ann"); !errors.As(err, &d) || d.Key != "player/ann" || !bytes.Contains(d.Raw, []byte("ann")) {
			t.Fatalf("a damaged record gives %v", err)
		}
	}
	damaged := 0
	err := s.Scan(t.Context(), 1, func(r Record, err error) error {
		if errors.As(err, new(*DamagedError)) && r.Key == "player/ann" {
			damaged++
			return nil
		}
		return err
	})
	if err != nil || damaged != 1 {
		t.Errorf("a scan finds %d damaged records, %v", damaged, err)
	}
	if late := put(t, s, rec(1, "player/ann", 5, 11, "from a backup")); late != nil {
		t.Errorf("late: %v", late)
	}
	expect(t, s, rec(1, "player/ann", 5, 11, "from a backup"))
	var aside []string
	err = s.Aside(t.Context(), func(d *DamagedError) error {
		aside = append(aside, fmt.Sprint(d.Part, d.Key, bytes.Contains(d.Raw, []byte("ann"))))
		return nil
	})
	if want := []string{fmt.Sprint(1, "player/ann", true)}; err != nil || !reflect.DeepEqual(aside, want) {
		t.Errorf("aside are %v, %v; want %v", aside, err, want)
	}
}

// Two owners write the same entities at the same time, in different orders. There is no deadlock, and the newer owner's states remain.
func testManyWriters(t *testing.T, s *kind) {
	var wg sync.WaitGroup
	for term := range uint64(4) {
		wg.Go(func() {
			for round := range uint64(5) {
				var batch []Record
				for i := range 50 {
					n := i
					if term%2 == 0 {
						n = 49 - i
					}
					batch = append(batch, rec(uint16(n%5), fmt.Sprintf("player/%d", n), 1+term, round, fmt.Sprint(term, round)))
				}
				if _, err := s.Save(t.Context(), batch); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	for n := range 50 {
		expect(t, s, rec(uint16(n%5), fmt.Sprintf("player/%d", n), 4, 4, fmt.Sprint(3, 4)))
	}
}

// Ten nodes start at the same time with an empty database. One of them creates the schema. A node with an older build refuses a newer
// schema.
func testMigrate(t *testing.T) {
	url := server.URL(t)
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(func() {
			s, err := OpenPostgres(t.Context(), url)
			if err != nil {
				t.Error(err)
				return
			}
			if _, err := s.Load(t.Context(), 1, "player/ann"); !errors.Is(err, ErrNotFound) {
				t.Error(err)
			}
			_ = s.Close()
		})
	}
	wg.Wait()
	server.SQL(t, url, fmt.Sprintf("INSERT INTO gamed_schema (version) VALUES (%d)", len(migrations)+1))
	s := must(OpenPostgres(t.Context(), url))(t)
	defer func() { _ = s.Close() }()
	if _, err := s.Load(t.Context(), 1, "player/ann"); !errors.Is(err, ErrNewer) {
		t.Errorf("a schema that this build does not know gives %v", err)
	}
}

func TestBoltRefusesWhatItCannotUse(t *testing.T) {
	dir := t.TempDir()
	s := must(OpenBolt(dir))(t)
	if err := s.db.Update(func(tx *bolt.Tx) error { return tx.Bucket(metaBucket).Put(formatKey, []byte{boltFormat + 1}) }); err != nil {
		t.Fatal(err)
	}
	_ = s.Close()
	if _, err := OpenBolt(dir); !errors.Is(err, ErrNewer) {
		t.Errorf("a file of a newer gamed gives %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, BoltFile), bytes.Repeat([]byte("no database"), 9000), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenBolt(dir); err == nil {
		t.Error("a file of something else was taken")
	}
}

// Another program truncates the file. That causes an error, and the node keeps running.
func TestBoltSurvivesALostFile(t *testing.T) {
	dir := t.TempDir()
	s := must(OpenBolt(dir))(t)
	var batch []Record
	for i := range 200 {
		batch = append(batch, rec(1, fmt.Sprintf("player/%03d", i), 1, 1, string(make([]byte, 4000))))
	}
	if _, err := s.Save(context.Background(), batch); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(filepath.Join(dir, BoltFile), 8192); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Load(t.Context(), 1, "player/100"); err == nil {
		t.Error("a record was read from a file that is gone")
	}
}
