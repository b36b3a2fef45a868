package state

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/bits"

	"gamed/internal/wire"
)

// A patch is a delta that derives a section's new value from its old one. It is the checksum of the new value, and then a list of steps.
// Each step is some new bytes, and then the offset and the length of a range of the old value.

const (
	minPatched = 192 // a shorter value is sent whole
	blockSize  = 16  // the shortest range that a step takes from the old value
)

// Replace is like Put, for a section whose previous value, old, the other replicas already have. If the new value is similar, AppendPatched
// encodes only a patch for it. The store always gets the whole value.
func (c *Change) Replace(name string, old, value []byte) {
	start := len(c.pairs)
	c.Put(name, value)
	if len(old) < minPatched || len(value) < minPatched {
		return
	}

	// The free space behind the pairs takes the patch, so that nothing is allocated.
	both := appendPatch(c.pairs, old, value)
	patch := both[len(c.pairs):]
	c.pairs = both[:len(c.pairs)]

	if len(patch) < len(value)/2 {
		c.patched = append(c.patched, c.pairs[c.patchedUpTo:start]...)
		c.patched = wire.AppendBin(wire.AppendNil(wire.AppendArray(wire.AppendStr(c.patched, name), 2)), patch)
		c.patchedUpTo = len(c.pairs)
	}
}

// HasPatches reports whether AppendPatched differs from Append.
func (c *Change) HasPatches() bool { return c.patchedUpTo > 0 }

// AppendPatched encodes the change with patches. Its receiver needs [Packed.Resolve].
func (c *Change) AppendPatched(dst []byte) []byte {
	return append(append(wire.AppendUint(dst, uint64(c.count)), c.patched...), c.pairs[c.patchedUpTo:]...)
}

func appendPatch(dst, old, value []byte) []byte {
	var index [1 << indexBits]int32 // by the hash of a block: where the old value has one
	for at := 0; at+blockSize <= len(old); at += blockSize {
		index[hashBlock(old[at:])] = int32(at) //nolint:gosec // a state has at most 1 GiB
	}

	dst = binary.BigEndian.AppendUint32(dst, crc32.ChecksumIEEE(value))
	covered := 0
	shift := 0
	for i := 0; i+blockSize <= len(value); {
		// The next match most likely continues the last one in the old value, shifted by a byte if a number between them changed its width. Or it
		// is aligned with the end of the value.
		from := 0
		n := 0
		for _, at := range [...]int{i + shift, i + shift - 1, i + shift + 1, i + len(old) - len(value), int(index[hashBlock(value[i:])])} {
			if at < 0 || at >= len(old) {
				continue
			}
			if length := commonPrefix(old[at:], value[i:]); length > n {
				from = at
				n = length
			}
		}

		if n < blockSize {
			i++
			continue
		}

		for i > covered && from > 0 && value[i-1] == old[from-1] { // the index finds a range only at its first whole block
			i--
			from--
			n++
		}

		dst = wire.AppendInt(wire.AppendInt(wire.AppendBin(dst, value[covered:i]), int64(from)), int64(n))
		shift = from - i
		covered = i + n
		i += n
	}
	return wire.AppendInt(wire.AppendInt(wire.AppendBin(dst, value[covered:]), 0), 0)
}

const indexBits = 12

func hashBlock(b []byte) uint64 {
	const odd = 0x9e3779b97f4a7c15
	return (bits.RotateLeft64(binary.LittleEndian.Uint64(b)*odd, 31) ^ binary.LittleEndian.Uint64(b[8:])) * odd >> (64 - indexBits)
}

func commonPrefix(a, b []byte) (n int) {
	end := min(len(a), len(b))
	for n+8 <= end && binary.LittleEndian.Uint64(a[n:]) == binary.LittleEndian.Uint64(b[n:]) {
		n += 8
	}
	for n < end && a[n] == b[n] {
		n++
	}
	return n
}

// ErrPatches means that a change cannot be applied before [Packed.Resolve] has replaced its patches.
var ErrPatches = errors.New("state: the change cannot be applied: it has patches (byte-level diffs) that are not resolved yet")

// maxResolved limits the bytes that the patches of one change expand to. A few bytes of a hostile patch could ask for terabytes.
const maxResolved = 1 << 30

// Resolver replaces patches by whole values. It reuses its buffers, because a copy does that for each answer. The zero value is ready.
type Resolver struct {
	whole           Change
	values, encoded []byte
}

// Resolve returns an encoded change with whole values instead of its patches. It fails if a patch was made for another value than p has.
// The result is valid until the next call.
func (r *Resolver) Resolve(p *Packed, change []byte) ([]byte, error) {
	whole := &r.whole
	whole.Reset()
	r.values = r.values[:0]

	// one message may change a section several times
	changed := Sections{}
	isGood := true
	err := forEachEdit(change, func(name, value []byte, action Action) {
		old, isChanged := changed[string(name)]
		if !isChanged {
			old = p.Get(string(name))
		}
		if action == patches && isGood {
			from := len(r.values)
			r.values, isGood = appendPatchedValue(r.values, old, value)
			value = r.values[from:]
		}
		changed[string(name)] = value
		if action == Deletes {
			whole.Delete(string(name))
		} else {
			whole.Put(string(name), value)
		}
		isGood = isGood && action != Extends
	})
	if err != nil || !isGood {
		return nil, ErrFormat
	}
	r.encoded = whole.Append(r.encoded[:0])
	return r.encoded, nil
}

func appendPatchedValue(dst, old, patch []byte) (value []byte, ok bool) {
	if len(patch) < crc32.Size {
		return dst, false
	}

	value = dst
	for c := wire.NewCursor(patch[crc32.Size:]); len(c.Rest()) > 0; {
		fresh, hasFresh := c.Text()
		from, hasFrom := c.Uint()
		n, hasLength := c.Uint()
		isWellFormed := hasFresh && hasFrom && hasLength
		isInside := from <= uint64(len(old)) && n <= uint64(len(old))-from
		if !isWellFormed || !isInside || len(value) > maxResolved {
			return dst, false
		}
		value = append(append(value, fresh...), old[from:from+n]...)
	}
	return value, crc32.ChecksumIEEE(value[len(dst):]) == binary.BigEndian.Uint32(patch)
}
