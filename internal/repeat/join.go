package repeat

import (
	"maps"
	"slices"
	"strings"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/state"
	"gamed/protocol"
)

// todoSection has the commands that an entity made from a joined state still has to execute. It is only on the way from Join to Take; no
// entity keeps it.
const todoSection = "repeat"

// Join returns the state from which an entity goes on after a split. mine is the state on the side that goes on, theirs that of the other
// side. Neither is changed. whole reports that the result is made from theirs. The first of these cases applies:
//
//   - mine has every command of theirs: mine goes on.
//   - theirs has every command of mine: theirs goes on.
//   - The logs can be compared: mine goes on, and repeats the commands that only theirs has. Take returns them.
//   - The entity began empty on this side although it had a state, see unrelated: theirs goes on. It repeats the commands of mine if all
//     were kept. Otherwise mine is one conflict.
//   - A log was given up, or the entity began empty on the other side: mine goes on, and theirs is one conflict.
func Join(mine, theirs state.Sections) (next state.Sections, whole bool) {
	if len(mine) == 0 {
		return withMerged(theirs, theirs), true
	}
	a, ours := parse(mine)
	b, other := parse(theirs)
	switch {
	case !a.lacks(ours, &b, other):
		return mine, false
	case !b.lacks(other, &a, ours):
		return withMerged(theirs, theirs), true
	case a.isComplete() && b.isComplete(), !unrelated(&a, &b) && !a.lost && !b.lost:
		return withRepeats(mine, missing(&a, ours, &b, other)), false
	case unrelated(&a, &b) && a.isComplete() && !b.lost:
		return withRepeats(theirs, missing(&b, other, &a, ours)), true
	case unrelated(&a, &b) && !b.lost && !b.isComplete() && b.first > a.first:
		return withConflict(theirs, mine), true
	}
	return withConflict(withMerged(mine, theirs), theirs), false
}

// withMerged returns a copy of a state that will ignore theirs when it comes again.
func withMerged(s, theirs state.Sections) state.Sections {
	p := parsePast(s[pastSection])
	b, _ := parse(theirs)
	p.merged = b.fingerprint()
	s = without(s)
	s[pastSection] = p.encode()
	return s
}

// withRepeats returns a copy of a state, with commands that its entity has to execute again.
func withRepeats(s state.Sections, list []Command) state.Sections {
	var todo []byte
	for i := range list {
		todo = append(todo, list[i].record...)
	}
	s = without(s)
	s[todoSection] = todo
	return s
}

// withConflict returns a copy of a state whose entity has to report another state as one conflict.
func withConflict(s, dropped state.Sections) state.Sections {
	e := envelope.Envelope{Kind: 1, Payload: Parts(dropped)} // any valid kind; Command.Whole looks at the event
	return withRepeats(s, []Command{{record: appendRecord(nil, &e, &part.Answer{}, nil)}})
}

// foundSection marks a state that comes from a copy, and not from the other side's owner. Its commands count, its session does not.
const foundSection = "found"

// Find marks a copy as such.
func Find(s state.Sections) { s[foundSection] = nil }

// Found reports whether a copy is marked by Find.
func Found(s state.Sections) bool { _, ok := s[foundSection]; return ok }

func without(theirs state.Sections) state.Sections {
	theirs = maps.Clone(theirs)
	delete(theirs, foundSection)
	return theirs
}

// missing returns the commands of log b that log a lacks, in order. The commands before a's first are in every copy, so they are not
// missing.
func missing(a *Log, have []Command, b *Log, list []Command) (fresh []Command) {
	shared := a.first
	if unrelated(a, b) {
		shared = 0
	}
	if len(list) == 0 || b.next <= shared {
		return nil
	}
	known := make(map[string]bool, len(have))
	for hash := range slices.Chunk([]byte(a.early), 8) {
		known[string(hash)] = true
	}
	for i := range have {
		known[have[i].identity()] = true
	}
	for i := range list {
		if b.first+uint64(i) >= shared && !known[list[i].identity()] && !(a.lost && known[hashOf(&list[i])]) {
			fresh = append(fresh, list[i])
		}
	}
	return fresh
}

// Parts returns the states of an entity's games, each behind the name of its section. They are for people to read.
func Parts(s state.Sections) (b []byte) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		if name == "g" || strings.HasPrefix(name, "p/") {
			b = append(protocol.AppendStr(b, name), s[name]...)
		}
	}
	return b
}

// Fresh reports whether theirs has commands that mine lacks.
func Fresh(theirs, mine state.Sections) bool {
	a, _ := parse(mine)
	return a.Fresh(theirs)
}

// Fresh reports whether theirs has commands that the entity with this log lacks.
func (l *Log) Fresh(theirs state.Sections) bool {
	b, other := parse(theirs)
	return l.lacks(parseRecords(l.records), &b, other)
}

// lacks reports whether log b has, or has dropped, commands that l does not know.
func (l *Log) lacks(have []Command, b *Log, other []Command) bool {
	if id := b.fingerprint(); id == l.merged || id == l.fingerprint() {
		return false
	}
	return unrelated(l, b) && !b.isComplete() || b.lost && b.next > l.first || len(missing(l, have, b, other)) > 0
}

// Repeats reports whether a state was joined and has commands that must be executed again.
func Repeats(s state.Sections) bool { return len(s[todoSection]) > 0 }

// Take returns the commands that an entity made from a joined state has to execute again, in order.
func Take(s state.Sections) []Command { return parseRecords(s[todoSection]) }
