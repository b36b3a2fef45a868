package monitor

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/entity/part"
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

func (w *watch) record(c *state.Change) {
	var b []byte
	for _, s := range []string{w.scope, w.of.Player, w.of.Topic, w.node.Name, string(w.reason)} {
		b = protocol.AppendStr(b, s)
	}
	b = protocol.AppendUint(protocol.AppendUint(b, w.node.Boot), w.life)
	if w.onWorker {
		b = protocol.AppendInt(b, int64(w.worker))
	}
	c.Put(sectionOf(w.ref), b)
}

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
		b = protocol.AppendUint(protocol.AppendStr(b, w.key), w.ref)
	}
	c.Put(watcherSection, b)
}

// Load makes the set from an entity's state; nil if the state has none. bad is the number of damaged watches, which are lost.
func Load(now time.Time, sections state.Sections) (s *Set, bad int) {
	loaded := Set{}
	for name, b := range sections {
		ref, ok := refOf(name)
		if !ok {
			continue
		}
		w, good := parse(ref, b)
		if !good {
			bad++
			continue
		}
		loaded.mine = append(loaded.mine, w)
	}
	slices.SortFunc(loaded.mine, func(a, b *watch) int { return strings.Compare(sectionOf(a.ref), sectionOf(b.ref)) })
	life := protocol.NewCursor(sections[lifeSection])
	loaded.life, _ = life.Uint()
	for c := protocol.NewCursor(sections[watcherSection]); len(c.Rest()) > 0; {
		key, ok1 := c.Text()
		ref, ok2 := c.Uint()
		if !ok1 || !ok2 || len(loaded.them) >= maxWatchers {
			break
		}
		loaded.them = append(loaded.them, watcher{key: string(key), ref: ref, until: now.Add(keepFor)})
	}
	if len(loaded.mine) == 0 && len(loaded.them) == 0 && loaded.life == 0 {
		return nil, bad
	}
	return &loaded, bad
}

func refOf(name string) (uint64, bool) {
	number, ok := strings.CutPrefix(name, watchSection)
	if !ok {
		return 0, false
	}
	ref, err := strconv.ParseUint(number, 36, 64)
	return ref, err == nil
}

func parse(ref uint64, b []byte) (*watch, bool) {
	c := protocol.NewCursor(b)
	w, good := &watch{ref: ref}, true
	text := func() string {
		v, ok := c.Text()
		good = good && ok
		return string(v)
	}
	w.scope, w.of.Player, w.of.Topic, w.node.Name = text(), text(), text(), text()
	w.reason = part.DownReason(text())
	boot, ok1 := c.Uint()
	life, ok2 := c.Uint()
	w.node.Boot, w.life = boot, life
	if w.onWorker = len(c.Rest()) > 0; w.onWorker {
		n, ok := c.Int()
		w.worker, good = int(n), good && ok
	}
	return w, good && ok1 && ok2
}
