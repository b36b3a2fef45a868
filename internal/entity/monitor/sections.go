package monitor

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

func sectionOf(ref uint64) string { return state.WatchPrefix + strconv.FormatUint(ref, 36) }

func (w *watch) writeSection(c *state.Change) {
	c.Put(sectionOf(w.ref), envelope.Marshal(&w.storedWatch))
}

func (s *Set) writeIncarnationSection(c *state.Change) {
	c.Put(state.IncarnationSection, wire.AppendUint(nil, s.incarnation))
}

// Record adds all watches and the incarnation number to a change.
func (s *Set) Record(c *state.Change) {
	if s == nil {
		return
	}
	for _, w := range s.watches {
		w.writeSection(c)
	}
	if s.incarnation != 0 {
		s.writeIncarnationSection(c)
	}
}

// RecordReplacement adds the list of watchers, which Record leaves out. It is for the instance that replaces the entity on the same worker,
// for example after a panic.
func (s *Set) RecordReplacement(c *state.Change) {
	if s == nil || len(s.watchers) == 0 {
		return
	}
	var b []byte
	for _, w := range s.watchers {
		b = envelope.AppendItem(b, &w)
	}
	c.Put(state.WatchersSection, b)
}

// Load makes the set from an entity's state; nil if the state has none. damaged is the number of corrupt watches, which are lost.
func Load(now time.Time, sections state.Sections) (s *Set, damaged int) {
	loaded := Set{}
	for name, b := range sched.Range(sections) {
		number, isWatch := strings.CutPrefix(name, state.WatchPrefix)
		if !isWatch {
			continue
		}
		ref, err := strconv.ParseUint(number, 36, 64)
		w := &watch{ref: ref}
		if err != nil || envelope.Unmarshal(b, &w.storedWatch) != nil {
			damaged++
			continue
		}
		loaded.watches = append(loaded.watches, w)
	}

	slices.SortFunc(loaded.watches, func(a, b *watch) int { return strings.Compare(sectionOf(a.ref), sectionOf(b.ref)) })
	life := wire.NewCursor(sections[state.IncarnationSection])
	loaded.incarnation, _ = life.Uint()
	loaded.watchers, _ = envelope.Items[watcher](sections[state.WatchersSection]) // a lost watcher asks again

	for i := range loaded.watchers {
		loaded.watchers[i].expiresAt = now.Add(watcherTTL)
	}
	if len(loaded.watches) == 0 && len(loaded.watchers) == 0 && loaded.incarnation == 0 {
		return nil, damaged
	}
	return &loaded, damaged
}

// HasWatches reports whether an entity with this state watches something.
func HasWatches(s state.Sections) bool { return s.HasPrefix(state.WatchPrefix) }
