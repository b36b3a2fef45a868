package state

import "gamed/internal/wire"

// Cutter splits a large change into pieces. Each piece is a change of its own, and they are applied in order. A section may be spread over
// several. The change must not be modified while it is being cut.
type Cutter struct {
	rest  []byte // pairs that are not completely in earlier pieces
	taken int    // bytes of the first value in rest that are in earlier pieces
	size  int
	piece Change // reused to avoid allocations
}

// Cut returns a cutter with pieces of about size bytes. A piece is longer than that by one section's name and a few bytes at most. The
// change must be a whole state: it extends nothing.
func (c *Change) Cut(size int) Cutter { return Cutter{rest: c.pairs, size: size} }

// Next appends the next piece to dst. more reports whether others follow.
func (cutter *Cutter) Next(dst []byte) (piece []byte, more bool) {
	cutter.piece.Reset()
	cutter.piece.Grow(min(cutter.size, len(cutter.rest)))
	for len(cutter.rest) > 0 && cutter.piece.Len() < cutter.size {
		c := wire.NewCursor(cutter.rest)
		name, value, action, _ := readEdit(&c)
		end := min(len(value), cutter.taken+cutter.size-cutter.piece.Len())
		switch {
		case action == Deletes:
			cutter.piece.Delete(string(name))
		case cutter.taken == 0:
			cutter.piece.Put(string(name), value[:end])
		default:
			cutter.piece.Extend(string(name), value[cutter.taken:end])
		}

		cutter.taken = end
		if end == len(value) {
			cutter.rest = c.Rest()
			cutter.taken = 0
		}
	}
	return cutter.piece.Append(dst), len(cutter.rest) > 0
}
