package state

import "gamed/protocol"

// Cutter cuts a large change into pieces. Each piece is a change of its own, and they are applied in order. A section may be spread over
// several. The change must not be modified while it is being cut.
type Cutter struct {
	rest  []byte // pairs that are not completely in earlier pieces
	taken int    // bytes of the first value in rest that are
	size  int
	piece Change // kept for its memory
}

// Cut returns a cutter with pieces of about size bytes. A piece is longer than that by one section's name and a few bytes at most. The
// change must be a whole state: it extends nothing.
func (c *Change) Cut(size int) Cutter { return Cutter{rest: c.pairs, size: size} }

// Next appends the next piece to dst. more says whether others follow.
func (k *Cutter) Next(dst []byte) (piece []byte, more bool) {
	k.piece.Reset()
	k.piece.Grow(min(k.size, len(k.rest)))
	for len(k.rest) > 0 && k.piece.Len() < k.size {
		c := protocol.NewCursor(k.rest)
		name, value, what, _ := pair(&c)
		end := min(len(value), k.taken+k.size-k.piece.Len())
		switch {
		case what == Deletes:
			k.piece.Delete(string(name))
		case k.taken == 0:
			k.piece.Put(string(name), value[:end])
		default:
			k.piece.Extend(string(name), value[k.taken:end])
		}

		k.taken = end
		if end == len(value) {
			k.rest = c.Rest()
			k.taken = 0
		}
	}
	return k.piece.Append(dst), len(k.rest) > 0
}
