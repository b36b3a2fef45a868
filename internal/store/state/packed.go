package state

import (
	"bytes"
	"maps"
	"slices"

	"gamed/internal/base/sched"
	"gamed/internal/wire"
)

// Packed is a compact form of a whole state that is long-lived and rarely read, as on a copy. The zero value is empty.
//
// A small state is a single byte slice, because a map would take three times the memory of a player's sections. A large state is a map, so
// that the cost of a change is proportional to its size. Example: a room has a section for each member.
type Packed struct {
	pairs []byte   // as in a Change that only sets sections, each at most once
	large Sections // nil: the state is in pairs
}

// maxPacked is the longest state that is kept as a single byte slice. Each edit searches through it.
const maxPacked = 4 << 10

// Pack takes ownership of sections. The caller must not change them any more.
func Pack(s Sections) (p Packed) {
	for name, value := range sched.Range(s) {
		if len(p.pairs)+len(name)+len(value) > maxPacked {
			return Packed{large: s}
		}
		p.pairs = wire.AppendBin(wire.AppendStr(p.pairs, name), value)
	}
	return p
}

// IsEmpty reports whether there is no section.
func (p *Packed) IsEmpty() bool { return len(p.pairs)+len(p.large) == 0 }

// Size returns the approximate size of the state in bytes.
func (p *Packed) Size() int {
	size := len(p.pairs)
	for name, value := range p.large {
		size += len(name) + len(value)
	}
	return size
}

// Sections returns the state. The caller must not change it.
func (p *Packed) Sections() Sections {
	if p.large != nil {
		return p.large
	}
	s := Sections{}
	for c := wire.NewCursor(bytes.Clone(p.pairs)); len(c.Rest()) > 0; {
		name, value, _, _ := readEdit(&c)
		s[string(name)] = value
	}
	return s
}

// Get returns a section, or nil. It is valid until the next change.
func (p *Packed) Get(name string) []byte {
	if p.large != nil {
		return p.large[name]
	}
	_, _, value := p.findSection(name)
	return value
}

// findSection returns where the pair of a section begins and ends. Without such a section, both are the end of the state.
func (p *Packed) findSection(name string) (start, end int, value []byte) {
	for c := wire.NewCursor(p.pairs); start < len(p.pairs); start = end {
		found, _ := c.Text()
		value, _ = c.Text()
		end = len(p.pairs) - len(c.Rest())
		if string(found) == name {
			return start, end, value
		}
	}
	return start, start, nil
}

// Apply applies an encoded change. If it returns an error, the state has not changed.
func (p *Packed) Apply(change []byte) error {
	highest := Puts
	if err := forEachEdit(change, func(_, _ []byte, action Action) { highest = max(highest, action) }); err != nil {
		return err
	}
	if highest == patches {
		return ErrPatches
	}
	if p.large == nil && (highest == Extends || len(change) > maxPacked) {
		*p = Packed{large: p.Sections()}
	}
	if p.large != nil {
		return p.applyToMap(change)
	}

	c := wire.NewCursor(change)
	for c.Uint(); len(c.Rest()) > 0; {
		rest := c.Rest()
		name, _, action, _ := readEdit(&c)
		encoded := rest[:len(rest)-len(c.Rest())]
		if action == Deletes {
			encoded = nil
		}
		from, to, _ := p.findSection(string(name))
		if size := len(p.pairs) - (to - from) + len(encoded); size > cap(p.pairs) { // append would leave up to half of the memory unused
			p.pairs = append(slices.Grow([]byte(nil), max(size, len(change))), p.pairs...)
		}
		p.pairs = slices.Replace(p.pairs, from, to, encoded...)
	}

	if len(p.pairs) > maxPacked {
		*p = Packed{large: p.Sections()}
	}
	return nil
}

// applyToMap is Apply for a large state. A map never shrinks, so it is rebuilt when one change has deleted half of its sections, as when a
// session drops its history.
func (p *Packed) applyToMap(change []byte) error {
	before := len(p.large)
	err := p.large.Apply(change)
	if 2*len(p.large) < before {
		rest := make(Sections, len(p.large))
		maps.Copy(rest, p.large)
		*p = Pack(rest)
	}
	return err
}
