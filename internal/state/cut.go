package state

import "gamed/protocol"

// Cutter cuts a large change into pieces. Each piece is a change of its own, and they are applied in order. A section that is longer than
// a piece is spread over several. The change must not be modified while it is being cut.
type Cutter struct {
	rest  []byte // pairs that were not cut yet
	name  []byte // the section that the last piece has only a part of; value is the rest of it
	value []byte
	size  int
}

// Cut returns a cutter with pieces of about size bytes. A piece is longer than that by one section's name and a few bytes at most. The
// change must be a whole state: it only sets sections.
func (c *Change) Cut(size int) Cutter { return Cutter{rest: c.pairs, size: size} }

// Pieces returns the number of pieces that are left.
func (k Cutter) Pieces() (n int) {
	for n = 1; k.step(func([]byte, bool) {}); n++ {
	}
	return n
}

// Next appends the next piece to dst. more says whether others follow.
func (k *Cutter) Next(dst []byte) (piece []byte, more bool) {
	n := 0
	ahead := *k
	ahead.step(func([]byte, bool) { n++ })
	dst = protocol.AppendUint(dst, uint64(n))
	more = k.step(func(b []byte, begun bool) {
		if begun {
			dst = protocol.AppendStr(dst, string(k.name))
			dst = protocol.AppendBin(protocol.AppendArray(dst, 1), b)
		} else {
			dst = append(dst, b...)
		}
	})
	return dst, more
}

// step calls give for the contents of one piece: pairs as they are, or a part of a section. begun is set if an earlier piece has the
// beginning of this section; its name is k.name then. step returns whether more pieces follow.
func (k *Cutter) step(give func(b []byte, begun bool)) (more bool) {
	left := k.size
	if k.value != nil {
		n := min(len(k.value), max(left, 1))
		give(k.value[:n], true)
		left -= n
		if k.value = k.value[n:]; len(k.value) > 0 {
			return true
		}
		k.value = nil
	}
	for len(k.rest) > 0 {
		c := protocol.NewCursor(k.rest)
		name, value, what, ok := pair(&c)
		if !ok { // not a change that this package made
			k.rest = nil
			break
		}
		end := len(k.rest) - len(c.Rest())
		switch {
		case end <= left:
			give(k.rest[:end], false)
			left -= end
			k.rest = c.Rest()
			continue
		case end <= k.size || what != Puts: // it fits into the next piece
			return true
		case left < k.size && left < minPart:
			return true
		}
		n := min(len(value), max(left, 1))
		give(protocol.AppendBin(protocol.AppendStr(nil, string(name)), value[:n]), false)
		k.rest, k.name, k.value = c.Rest(), name, value[n:]
		if len(k.value) > 0 {
			return true
		}
		k.value = nil
		left -= end
	}
	return false
}

// minPart is the shortest part of a section, in bytes, for which it is worth beginning the section at the end of a piece.
const minPart = 1 << 10
