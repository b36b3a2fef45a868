package state

import (
	"bytes"
	"slices"

	"gamed/protocol"
)

// Packed is a whole state that is kept for long, and seldom read: a copy. The zero value is empty.
//
// A small state is one run of bytes, because a map would take three times the memory of a player's sections. A large state is a map,
// so that a change costs only what it changes. Example: a room has a section for each member.
type Packed struct {
	pairs []byte   // as in a Change that only sets sections, each at most once
	large Sections // nil: the state is in pairs
}

// maxPacked is the longest state that is kept as one run of bytes. Each edit searches through it.
const maxPacked = 4 << 10

// Pack takes over sections. The caller must not change them any more.
func Pack(s Sections) (p Packed) {
	for name, value := range s {
		if len(p.pairs)+len(name)+len(value) > maxPacked {
			return Packed{large: s}
		}
		p.pairs = protocol.AppendBin(protocol.AppendStr(p.pairs, name), value)
	}
	return p
}

// IsEmpty reports whether there is no section.
func (p *Packed) IsEmpty() bool { return len(p.pairs)+len(p.large) == 0 }

// Sections returns the state. The caller must not change it.
func (p *Packed) Sections() Sections {
	if p.large != nil {
		return p.large
	}
	s := Sections{}
	for c := protocol.NewCursor(bytes.Clone(p.pairs)); len(c.Rest()) > 0; {
		name, value, _, _ := pair(&c)
		s[string(name)] = value
	}
	return s
}

// Get returns a section, or nil. It is valid until the next change.
func (p *Packed) Get(name string) []byte {
	if p.large != nil {
		return p.large[name]
	}
	_, _, value := p.find(name)
	return value
}

// find returns where the pair of a section begins and ends. Without such a section, both are the end of the state.
func (p *Packed) find(name string) (from, to int, value []byte) {
	for c := protocol.NewCursor(p.pairs); from < len(p.pairs); from = to {
		found, _ := c.Text()
		value, _ = c.Text()
		to = len(p.pairs) - len(c.Rest())
		if string(found) == name {
			return from, to, value
		}
	}
	return from, from, nil
}

// Apply applies an encoded change. If it returns an error, the state has not changed.
func (p *Packed) Apply(b []byte) error {
	isPlain := true
	if err := walk(b, func(_, _ []byte, what Action) { isPlain = isPlain && what <= Deletes }); err != nil {
		return err
	}
	if p.large == nil && (!isPlain || len(p.pairs)+len(b) > maxPacked) {
		*p = Packed{large: p.Sections()}
	}
	if p.large != nil {
		return p.large.Apply(b)
	}

	c := protocol.NewCursor(b)
	for c.Uint(); len(c.Rest()) > 0; {
		rest := c.Rest()
		name, _, what, _ := pair(&c)
		encoded := rest[:len(rest)-len(c.Rest())]
		if what == Deletes {
			encoded = nil
		}
		from, to, _ := p.find(string(name))
		if size := len(p.pairs) - (to - from) + len(encoded); size > cap(p.pairs) { // append would leave up to half of the memory unused
			p.pairs = append(slices.Grow([]byte(nil), max(size, len(b))), p.pairs...)
		}
		p.pairs = slices.Replace(p.pairs, from, to, encoded...)
	}
	return nil
}
