package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"gamed/internal/store/state"
)

// DamagedError means that the checksum of an entity does not match, or that one of its changes is missing. The corrupt data is left in
// place.
type DamagedError struct {
	Key      string
	Version  Version // the expected version; zero: unknown
	IsMarked bool    // these files are intact: they have a DamageMark instead of the entity

	// Outdated is the state that the mark keeps. It may lack acknowledged changes, so only an operator may bring it back. Its version is
	// zero if there is none.
	Outdated Record
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("the stored state of %s is damaged: see gamed store check", e.Key)
}

// DamageMark returns the write that marks an entity as damaged, so that no node mistakes it for a new one or serves an old state. A mark
// destroys nothing: a file store keeps in it what it can still read of the entity. See [Write.Keeping].
func DamageMark(key string, v Version) Write {
	return Write{Key: key, Version: v, IsWhole: true, Edits: DamageSections(Record{}).Change().Edits()}
}

// DamageSections returns the sections of a mark that keeps an outdated state, or none if that has the zero version.
//
// The value of state.DamagedSection is the byte 1. The term, the count and the edits of the outdated state may follow.
func DamageSections(outdated Record) state.Sections {
	value := []byte{1}
	if !outdated.Version.IsZero() {
		value = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(value, outdated.Version.Term), outdated.Version.Count)
		value = state.AppendEdits(value, outdated.Sections.Change().Edits())
	}
	return state.Sections{state.DamagedSection: value}
}

// parseOutdated returns the state that a mark keeps, or the zero Record.
func parseOutdated(key string, value []byte) Record {
	const headerSize = 17
	sections := state.Sections{}
	if len(value) < headerSize || sections.Apply(value[headerSize:]) != nil {
		return Record{}
	}
	version := Version{Term: binary.BigEndian.Uint64(value[1:]), Count: binary.BigEndian.Uint64(value[9:])}
	return Record{Key: key, Version: version, Sections: sections}
}

// Damage returns the error for a stored record that is a mark, and nil for any other.
func (r *Record) Damage() *DamagedError {
	value, isMarked := r.Sections[state.DamagedSection]
	if !isMarked {
		return nil
	}
	return &DamagedError{Key: r.Key, Version: r.Version, IsMarked: true, Outdated: parseOutdated(r.Key, value)}
}

// IsDamageMark reports whether w is a DamageMark.
func (w *Write) IsDamageMark() bool {
	return len(w.Edits) == 1 && w.Edits[0].Name == state.DamagedSection
}

// Keeping returns the mark w with a readable state of its entity in it, unless it keeps a higher version already.
func (w *Write) Keeping(readable Record) *Write {
	if !parseOutdated(w.Key, w.Edits[0].Value).Version.Before(readable.Version) {
		return w
	}
	mark := *w
	mark.Edits = DamageSections(readable).Change().Edits()
	return &mark
}

// Readable returns what is left of an entity, given the results of loading it: its state, the one that its mark keeps, or the zero Record.
func Readable(r Record, err error) Record {
	if damage, isDamaged := errors.AsType[*DamagedError](err); isDamaged {
		return damage.Outdated
	}
	return r
}
