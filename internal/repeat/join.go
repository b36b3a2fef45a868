package repeat

import (
	"maps"
	"slices"
	"strings"

	"gamed/game"
	"gamed/internal/envelope"
	"gamed/internal/state"
	"gamed/protocol"
)

// todoSection has the commands that an entity made from a joined state still has to execute. It is only on the way from Join to Take; no
// entity keeps it.
const todoSection = "repeat"

// Join returns the state from which an entity goes on after a split. mine is the state on the side that goes on, theirs that of the other
// side. Neither is changed. The result is one of three:
//
//   - mine, if it has every command of theirs. So an old copy does no harm, however often it comes.
//   - theirs, if it has every command of mine. Then whole is true.
//   - A copy of mine with a list of the commands that only theirs has. Take returns this list to the entity.
//
// If a side had too many commands to keep, nobody knows which commands are in both states. Then the list has one entry, which stands for
// the other state as a whole.
//
// If the entity began anew on one side, the state with the longer past goes on. See unrelated.
func Join(mine, theirs state.Sections) (next state.Sections, whole bool) {
	if len(mine) == 0 {
		return without(theirs), true
	}
	a, ours := parse(mine)
	b, other := parse(theirs)
	fresh := missing(&a, ours, &b, other)
	switch apart := unrelated(&a, &b); {
	case apart && a.first == 1 && !a.lost:
		return withRepeats(theirs, ours), true
	case apart && b.first > a.first:
		return withConflict(theirs, mine), true
	case apart:
		return withConflict(mine, theirs), false
	case len(fresh) == 0 && !(b.lost && b.next > a.first):
		return mine, false
	case len(missing(&b, other, &a, ours)) == 0 && !(a.lost && a.next > b.first):
		return without(theirs), true
	case a.lost || b.lost:
		return withConflict(mine, theirs), false
	}
	return withRepeats(mine, fresh), false
}

// unrelated reports whether two logs began with different commands, and one of them has dropped some. Then their numbers cannot be
// compared.
//
// Example: an operator gives up the two silent nodes that have Ann's 1,000 coins. Her account begins empty, and she deposits 5. Then the
// nodes come back after all. Their log begins at command 80, but that does not mean that it has the deposit, which is command 1 here.
func unrelated(a, b *Log) bool {
	return a.origin != b.origin && a.origin != 0 && b.origin != 0 && max(a.first, b.first) > 1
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
	return withRepeats(s, []Command{{record: appendRecord(nil, &e, &game.Answer{}, nil)}})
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
	if len(list) == 0 || b.next <= a.first {
		return nil
	}
	known := make(map[string]bool, len(have))
	for i := range have {
		known[have[i].identity()] = true
	}
	for i := range list {
		if b.first+uint64(i) >= a.first && !known[list[i].identity()] {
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
	a, ours := parse(mine)
	return a.lacks(ours, theirs)
}

// Fresh reports whether theirs has commands that the entity with this log lacks.
func (l *Log) Fresh(theirs state.Sections) bool { return l.lacks(parseRecords(l.records), theirs) }

func (l *Log) lacks(have []Command, theirs state.Sections) bool {
	b, other := parse(theirs)
	return unrelated(l, &b) || b.lost && b.next > l.first || len(missing(l, have, &b, other)) > 0
}

// Repeats reports whether a state was joined and has commands that must be executed again.
func Repeats(s state.Sections) bool { return len(s[todoSection]) > 0 }

// Take returns the commands that an entity made from a joined state has to execute again, in order.
func Take(s state.Sections) []Command { return parseRecords(s[todoSection]) }
