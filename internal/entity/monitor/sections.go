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
	c.Put(lifeSection, appendLives(append([]uint64{s.life}, s.also...)))
}

func appendLives(lives []uint64) (b []byte) {
	for _, n := range lives {
		b = protocol.AppendUint(b, n)
	}
	return b
}

func parseLives(b []byte) (lives []uint64) {
	for c := protocol.NewCursor(b); len(c.Rest()) > 0 && len(lives) <= maxLives; {
		n, ok := c.Uint()
		if !ok {
			break
		}
		lives = append(lives, n)
	}
	return lives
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
		if !slices.Contains(s.also, w.life) {
			b = protocol.AppendUint(protocol.AppendStr(b, w.key), w.ref)
		}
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
	if lives := parseLives(sections[lifeSection]); len(lives) > 0 {
		loaded.life, loaded.also = lives[0], lives[1:]
	}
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

// Join lets an entity keep its lives of both sides of a split. Watchers of either life watch the same entity.
func Join(next, mine, theirs state.Sections) {
	lives := parseLives(next[lifeSection])
	for _, n := range append(parseLives(mine[lifeSection]), parseLives(theirs[lifeSection])...) {
		if !slices.Contains(lives, n) && len(lives) <= maxLives {
			lives = append(lives, n)
		}
	}
	if len(lives) > 0 {
		next[lifeSection] = appendLives(lives)
	}
}

// Lacks reports whether the entity was watched under another life on the other side of a split. s may be nil.
func (s *Set) Lacks(theirs state.Sections) bool {
	return slices.ContainsFunc(parseLives(theirs[lifeSection]), func(n uint64) bool { return s == nil || n != s.life && !slices.Contains(s.also, n) })
}
