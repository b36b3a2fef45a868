package stream

import (
	"gamed/internal/base/sched"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

const (
	// offsetsPerTerm is how far a stream jumps for each term. A random number of up to half of it is added, so two starts from the same
	// stored state are at least 2³¹ offsets apart: 24 days of a thousand pushes a second, while the store is down.
	offsetsPerTerm = 1 << 32

	// wrapOffset keeps offsets below 2⁵³, for clients whose numbers are floats. A stream reaches it after a million terms, and its earlier
	// readers are then ahead of it. That is a gap too.
	wrapOffset = 1 << 52
)

// Jump moves the stream beyond every offset that it can have used, and clears the history. Call it before the stream is used after a start
// from the store, which may be missing pushes that clients have seen. from is the partition's HistoryTerm when the stream was last used,
// and to is the current one.
//
// After a restore from a backup, terms repeat. Then only the random part of the distance separates the new offsets from the old ones.
func (s *Stream) Jump(c Change, from, to uint64) {
	terms := max(to-min(from, to), 1)
	s.ClearHistory(c)
	s.offset = (s.offset + terms*offsetsPerTerm + sched.Rand().Uint64N(offsetsPerTerm/2)) % wrapOffset
	c.Put(state.OffsetSection, wire.AppendUint(nil, s.offset))
}

// IsAfterJump reports whether an offset is one that only a jump can have led to. No other history of its stream has used it.
func IsAfterJump(offset uint64) bool { return offset >= offsetsPerTerm }

// ReadDetachPoint reads the mark that 0.5.0, whose streams do not jump, adds to a member or a session after a start from the store. The
// offsets from firstReused on may name two pushes. It is 0 if that release has forgotten which do.
func ReadDetachPoint(c *wire.Cursor) (firstReused uint64, isPresent bool) {
	firstReused, isPresent = c.Uint()
	_, _ = c.Uint() // the offset with which the client has resumed
	return firstReused, isPresent
}
