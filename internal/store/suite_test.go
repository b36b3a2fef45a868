package store_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"gamed/internal/store"
	"gamed/internal/store/files"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
)

const (
	cluster = 7
	part    = 17
)

// subject is a store under test.
type subject struct {
	store.Store
	t        *testing.T
	serial   uint64
	versions map[string]store.Version // the version of the last write to each key
}

type opener func(*testing.T) (store.Store, error)

func TestStores(t *testing.T) {
	checkStores(t, map[string]opener{
		"files":              func(t *testing.T) (store.Store, error) { return files.Open(t.TempDir(), files.Options{}) },
		"simulated files":    func(*testing.T) (store.Store, error) { return storetest.NewFiles(), nil },
		"simulated database": func(*testing.T) (store.Store, error) { return storetest.NewDatabase(), nil },
	})
}

// checkStores runs the same checks against real and simulated stores.
func checkStores(t *testing.T, stores map[string]opener) {
	for name, open := range stores {
		t.Run(name, func(t *testing.T) {
			opened, err := open(t)
			if err != nil {
				t.Fatal(err)
			}
			defer opened.Close()
			s := &subject{Store: opened, t: t, versions: map[string]store.Version{}}
			if strings.HasSuffix(name, "files") {
				s.keepsSections()
				s.remembersDeletions()
				s.loadsIntactEntities()
				s.listsAndErases()
				s.keepsStateInMark()
				return
			}
			s.swap(store.Claim{}, store.Claim{Name: "a", Cluster: cluster, Counter: 1})
			s.keepsSections()
			s.refusesOldWrites()
			s.refusesOtherClusters()
		})
	}
}

// keepsStateInMark checks that a mark of damage rejects an entity, and keeps the highest state that it has met.
func (s *subject) keepsStateInMark() {
	const key = "player/marked"
	s.write(key, true, put("a", "kept"))
	kept := s.versions[key]
	lower := store.Record{Version: store.Version{Term: 1}, Sections: state.Sections{"a": []byte("lower")}}

	mark := store.DamageMark(key, store.Version{Term: 2, Count: 1})
	for _, w := range []*store.Write{&mark, &mark, mark.Keeping(lower)} {
		s.save(store.Batch{Partition: part, Writes: []store.Write{*w}})
		r, err := s.Load(s.t.Context(), part, key, 0)
		if left := store.Readable(r, err); err == nil || left.Version != kept || string(left.Sections["a"]) != "kept" {
			s.t.Errorf("Load of a marked entity = %v, with the outdated state %v; want an error, and the version %v", err, left, kept)
		}
	}
}

func put(name, value string) state.Edit { return state.Edit{Name: name, Value: []byte(value)} }

func (s *subject) write(key string, isWhole bool, edits ...state.Edit) {
	s.t.Helper()
	s.serial++
	w := store.Write{Key: key, Version: store.Version{Term: 1, Count: s.serial}, Follows: s.versions[key], IsWhole: isWhole, Edits: edits}
	s.versions[key] = w.Version
	s.save(store.Batch{Partition: part, Term: 1, Serial: s.serial, After: s.serial - 1, Writes: []store.Write{w}})
}

func (s *subject) save(b store.Batch, want ...store.Refusal) {
	s.t.Helper()
	if refused, err := s.Save(s.t.Context(), cluster, []store.Batch{b}); err != nil || !slices.Equal(refused, want) {
		s.t.Fatalf("Save rejected %v, want %v (err = %v)", refused, want, err)
	}
}

func (s *subject) want(key, sections string) {
	s.t.Helper()
	if r, err := s.Load(s.t.Context(), part, key, 0); err != nil || fmt.Sprintf("%s", r.Sections) != "map["+sections+"]" {
		s.t.Fatalf("Load(%s) = %s, want %s (err = %v)", key, r.Sections, sections, err)
	}
}

func (s *subject) keepsSections() {
	s.want("player/an", "")
	s.write("player/ann", true, put("a", "1"), put("b", "2"), put("empty", ""))
	s.write("player/an", true, put("n", "3"))
	s.write("player/ann", false, put("a", "4"), state.Edit{Name: "b", Action: state.Deletes})
	s.want("player/ann", "a:4 empty:")
	s.write("player/ann", true, put("c", "5"))
	s.want("player/ann", "c:5")
	s.write("player/bob", true, put("a", "6"))
	s.write("player/bob", true)

	before, err := s.Snapshot(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	defer before.Close()

	s.write("player/cyd", true, put("a", "7"))
	defer s.write("player/cyd", true)

	var keys []string
	err = before.Scan(s.t.Context(), part, func(r store.Record, damage error) error {
		keys = append(keys, r.Key)
		return damage
	})
	slices.Sort(keys)
	if err != nil || !slices.Equal(keys, []string{"player/an", "player/ann"}) {
		s.t.Errorf("Scan = %q, %v; want player/an and player/ann", keys, err)
	}
}

func (s *subject) remembersDeletions() {
	want := store.Entry{Key: "player/bob", Version: s.versions["player/bob"], IsDeleted: true}
	if page, err := s.Store.(store.Files).List(s.t.Context(), part, "player/ann", 1); err != nil || !slices.Equal(page, []store.Entry{want}) {
		s.t.Errorf("List = %v, want %v (err = %v)", page, want, err)
	}
	if r, err := s.Load(s.t.Context(), part, want.Key, 0); err != nil || r.Version != want.Version {
		s.t.Errorf("version of the deleted entity = %v, want %v (err = %v)", r.Version, want.Version, err)
	}
}

func (s *subject) loadsIntactEntities() {
	keys := []string{"player/am", "player/an", "player/ann", "player/bob", "player/zoe"}
	for maxBytes, want := range map[int][]string{1: {"player/an"}, 1 << 20: {"player/an", "player/ann"}} {
		found, err := s.Store.(store.Files).LoadIntact(s.t.Context(), part, keys, maxBytes)
		if err != nil || len(found) != len(want) {
			s.t.Fatalf("LoadIntact of %d bytes = %v, %v; want %v", maxBytes, found, err, want)
		}
		for i, r := range found {
			if alone, _ := s.Load(s.t.Context(), part, want[i], 0); !reflect.DeepEqual(r, alone) {
				s.t.Errorf("LoadIntact returned %v, want %v", r, alone)
			}
		}
	}
}

func (s *subject) listsAndErases() {
	page, err := s.Store.(store.Files).List(s.t.Context(), part, "player/an", 1)
	if want := (store.Entry{Key: "player/ann", Version: store.Version{Term: 1, Count: 4}}); err != nil || len(page) != 1 || page[0] != want {
		s.t.Errorf("List = %v, %v; want only %v", page, err, want)
	}

	s.save(store.Batch{Partition: part - 1, Erase: true})
	s.want("player/an", "n:3")
	anew := store.Write{Key: "player/ann", IsWhole: true, Edits: []state.Edit{put("d", "7")}}
	s.save(store.Batch{Partition: part, Erase: true, Writes: []store.Write{anew}})
	s.want("player/an", "")
	s.want("player/ann", "d:7")
}

func batchOf(term, serial, after uint64, value string) store.Batch {
	write := store.Write{Key: "player/ann", IsWhole: true, Edits: []state.Edit{put("a", value)}}
	return store.Batch{Partition: part, Term: term, Serial: serial, After: after, Writes: []store.Write{write}}
}

func (s *subject) refusesOldWrites() {
	if _, err := s.Load(s.t.Context(), part, "player/ann", 2); !errors.Is(err, store.ErrEarly) {
		s.t.Errorf("Load before the term was raised = %v, want ErrEarly", err)
	}

	s.save(batchOf(2, 1, 0, "first"))
	s.save(batchOf(2, 2, 1, "second"))
	s.save(batchOf(2, 1, 0, "first")) // a write that timed out arrives late
	s.save(batchOf(1, 99, 0, "of a paused owner"), store.Refusal{Partition: part})
	s.save(batchOf(2, 9, 8, "after a write that was lost"), store.Refusal{Partition: part, Reason: store.WentBack})
	s.want("player/ann", "a:second")

	if last, err := s.Store.(store.Database).LastBatches(s.t.Context()); err != nil || last[part] != (store.Version{Term: 2, Count: 2}) {
		s.t.Errorf("LastBatches did not return batch 2 of term 2 (err = %v)", err)
	}
}

func (s *subject) swap(old, next store.Claim) store.Claim {
	s.t.Helper()
	now, err := s.Store.(store.Database).SwapClaim(s.t.Context(), old, next)
	if err != nil {
		s.t.Fatal(err)
	}
	return now
}

func (s *subject) refusesOtherClusters() {
	next := store.Claim{Name: "a", Cluster: 1 << 63, Parent: cluster, Counter: 2, HasDirs: true}
	old := s.swap(store.Claim{}, next)
	if old.Cluster != cluster || s.swap(old, next) != next {
		s.t.Errorf("SwapClaim must succeed only with the current claim; a stale swap returned %+v", old)
	}
	if _, err := s.Save(s.t.Context(), cluster, []store.Batch{batchOf(3, 1, 0, "fenced")}); !errors.Is(err, store.ErrClaim) {
		s.t.Errorf("Save without the claim = %v, want ErrClaim", err)
	}
	s.want("player/ann", "a:second")
}
