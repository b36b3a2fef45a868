package monitor

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/state"
	"gamed/protocol"
)

// The sections of an entity's state.
const (
	watchSection   = "u/" // + ref: a watch
	lifeSection    = "ul" // the present life, then those of other sides
	watcherSection = "uh" // only for a replacement on the same worker: the watchers
)

func sectionOf(ref uint64) string { return watchSection + strconv.FormatUint(ref, 36) }

func (w *watch) record(c *state.Change) { c.Put(sectionOf(w.ref), envelope.Marshal(&w.storedWatch)) }

func (s *Set) recordLife(c *state.Change) {
	c.Put(lifeSection, protocol.AppendUint(nil, s.life))
}

// Record adds all watches and the life to a change.
func (s *Set) Record(c *state.Change) {
	if s == nil {
		return
	}
	for _, w := range s.mine {
		w.record(c)
	}
	if s.life != 0 {
		s.recordLife(c)
	}
}

// Move adds what a replacement on the same worker needs beyond Record: the watchers. It leaves out those that watch a life of another
// side; they ask again by themselves.
func (s *Set) Move(c *state.Change) {
	if s == nil || len(s.them) == 0 {
		return
	}
	var b []byte
	for _, w := range s.them {
		b = envelope.AppendItem(b, &w)
	}
	c.Put(watcherSection, b)
}

// Load makes the set from an entity's state; nil if the state has none. bad is the number of damaged watches, which are lost.
func Load(now time.Time, sections state.Sections) (s *Set, bad int) {
	loaded := Set{}
	for name, b := range sections {
		number, isWatch := strings.CutPrefix(name, watchSection)
		if !isWatch {
			continue
		}
		ref, err := strconv.ParseUint(number, 36, 64)
		w := &watch{ref: ref}
		if err != nil || envelope.Unmarshal(b, &w.storedWatch) != nil {
			bad++
			continue
		}
		loaded.mine = append(loaded.mine, w)
	}

	slices.SortFunc(loaded.mine, func(a, b *watch) int { return strings.Compare(sectionOf(a.ref), sectionOf(b.ref)) })
	life := protocol.NewCursor(sections[lifeSection])
	loaded.life, _ = life.Uint()
	loaded.them, _ = envelope.Items[watcher](sections[watcherSection]) // a lost watcher asks again

	for i := range loaded.them {
		loaded.them[i].until = now.Add(keepFor)
	}
	if len(loaded.mine) == 0 && len(loaded.them) == 0 && loaded.life == 0 {
		return nil, bad
	}
	return &loaded, bad
}

// Watches reports whether an entity with this state watches something.
func Watches(s state.Sections) bool { return s.HasPrefix(watchSection) }
