package player

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"gamed/protocol"
)

// OpenCalls is the largest number of calls that a session may have open at a time.
const OpenCalls = 64

const (
	keptAnswers = 128 // the most answers that a session keeps
	keptRefusal = 256 // bytes of a refusal that is kept with its text
	retryRefs   = 256 // the most refs in answers.retry
)

// answers keeps a session's last answers to calls that changed something or were refused, by ref. If the client sends such a call again,
// it gets the kept answer. A read is simply executed again, so most sessions keep little.
//
// The answers lie one after the other in one ring of bytes, oldest first. To keep one more is a copy to where the last one ended. A
// session without calls has no ring.
type answers struct {
	ring  []byte // records, see recordHead; none is split at the end of the ring
	first uint32 // where the oldest record begins
	next  uint32 // where the next record goes. If it is not above first, the records are those from first to end, then those from 0 to next
	end   uint32
	count uint32 // the number of records, at most keptAnswers
	// count has reached keptAnswers. From then on the ring needs little spare room, because each new record replaces an old one
	full    bool
	order   uint64 // the number of the answer kept last; counts up
	highest uint64 // the highest ref that the client has used
	dropped uint64 // the highest ref whose answer was dropped from the ring
	// refs that were answered with a retry code, are in doubt, or were refused. The client may use them again, however old they are
	retry  []uint64
	forget []uint64 // refs of dropped answers that the copy still has
}

// answer is a kept answer. Its frame aliases the ring until the next answer is kept.
type answer struct {
	ref   uint64
	order uint64
	sum   uint64 // identifies the call, see actor.Fingerprint
	frame []byte // the whole REPLY frame
}

func (k answer) isRefusal() bool {
	r, _ := protocol.ParseReply(k.frame[protocol.LengthSize:])
	return r.Status != protocol.CodeOK
}

// A record is: the frame's length (4 bytes), ref, order and sum (8 bytes each), frame.
const (
	recordHead = 28
	smallRing  = 512  // bytes; a smaller ring has no spare room, because most sessions keep few answers
	keptSpare  = 4096 // bytes; a ring up to this size is never made smaller
)

// verdict says what is known of a ref: not used yet or free to use again, answered with the answer kept, or too old to tell.
type verdict uint8

const (
	refNew verdict = iota
	refKept
	refStale
)

// judge looks up a ref that is not open. With refKept it also returns the first answer.
func (a *answers) judge(ref uint64) (verdict, answer) {
	if ref > a.highest {
		return refNew, answer{}
	}

	for _, k := range a.all() {
		if k.ref == ref {
			return refKept, k
		}
	}

	if ref > a.dropped || slices.Contains(a.retry, ref) {
		return refNew, answer{}
	}
	return refStale, answer{}
}

// begun notes that a ref is in use.
func (a *answers) begun(ref uint64) { a.highest = max(a.highest, ref) }

// keep copies the answer to ref into the ring. If there are keptAnswers, it replaces the oldest. at is valid until the next answer is kept.
func (a *answers) keep(ref, sum uint64, frame []byte) (at uint32) {
	a.forgetRetry(ref)
	a.order++
	if a.count == keptAnswers {
		a.drop()
	}
	return a.put(answer{ref: ref, order: a.order, sum: sum, frame: frame})
}

// warm reads the part of the ring that the answers to a read of n bytes will overwrite. With thousands of players this memory is in no CPU
// cache any more. Reading it here loads all cache lines at once, instead of one after the other as the answers are written. The sum has no
// meaning; it only keeps the compiler from removing the reads.
func (a *answers) warm(n int) (sum byte) {
	if !a.full {
		return 0
	}
	b := a.ring[a.next:]
	for i := 0; i < min(n, len(b)); i += cacheLine {
		sum ^= b[i]
	}
	return sum
}

const cacheLine = 64

// drop removes the oldest record.
func (a *answers) drop() {
	b := a.ring[a.first:]
	ref := binary.LittleEndian.Uint64(b[4:])
	a.dropped = max(a.dropped, ref)
	a.forget = append(a.forget, ref)
	a.first = a.after(a.first)
	a.count--
}

// put appends a record, and resizes the ring if needed.
func (a *answers) put(k answer) (at uint32) {
	need := uint32(recordHead + len(k.frame))
	used := a.used() + need
	filled := a.count == keptAnswers-1 && !a.full
	if filled || used < uint32(len(a.ring))/4 && len(a.ring) > keptSpare || !a.place(need) {
		a.full = a.full || filled
		spare := used / 2
		if used < smallRing {
			spare = 0
		} else if a.full && need <= used/64 {
			spare = used / 32 // the memory that drop reads is then the memory that is written next, so it is in the CPU's cache
		}
		a.resize(used + spare)
	}
	return a.write(k)
}

// write stores a record at next. The caller has made sure that it fits.
func (a *answers) write(k answer) (at uint32) {
	need := uint32(recordHead + len(k.frame))
	at = a.next
	b := a.ring[at : at+need]
	binary.LittleEndian.PutUint32(b, uint32(len(k.frame)))
	binary.LittleEndian.PutUint64(b[4:], k.ref)
	binary.LittleEndian.PutUint64(b[12:], k.order)
	binary.LittleEndian.PutUint64(b[20:], k.sum)
	copy(b[recordHead:], k.frame)
	a.next += need
	a.count++
	return at
}

// place makes next a position with room for need bytes. It returns false if the ring has no such position.
func (a *answers) place(need uint32) bool {
	switch {
	case a.count == 0:
		a.first = 0
		a.next = 0
		return need <= uint32(len(a.ring))
	case a.next <= a.first:
		return need <= a.first-a.next
	case need <= uint32(len(a.ring))-a.next:
		return true
	case need <= a.first:
		a.end = a.next
		a.next = 0
		return true
	}
	return false
}

// used returns the number of bytes that the records take.
func (a *answers) used() uint32 {
	switch {
	case a.count == 0:
		return 0
	case a.next <= a.first:
		return a.end - a.first + a.next
	}
	return a.next - a.first
}

// resize moves the records to a ring of another size. Frames that were returned before alias the old ring.
func (a *answers) resize(size uint32) {
	b := slices.Grow([]byte(nil), int(size))
	switch {
	case a.count == 0:
	case a.next <= a.first:
		b = append(append(b, a.ring[a.first:a.end]...), a.ring[:a.next]...)
	default:
		b = append(b, a.ring[a.first:a.next]...)
	}

	a.first = 0
	a.next = uint32(len(b))
	a.ring = b[:cap(b)]
}

// at reads the record that begins at at.
func (a *answers) at(at uint32) answer {
	b := a.ring[at:]
	size := binary.LittleEndian.Uint32(b)
	end := recordHead + size
	return answer{ref: binary.LittleEndian.Uint64(b[4:]), order: binary.LittleEndian.Uint64(b[12:]), sum: binary.LittleEndian.Uint64(b[20:]),
		frame: b[recordHead:end:end]}
}

// after returns where the record behind this one begins.
func (a *answers) after(at uint32) uint32 {
	next := at + recordHead + binary.LittleEndian.Uint32(a.ring[at:])
	if next == a.end && a.next <= at {
		return 0
	}
	return next
}

// all yields every kept answer with its place, the oldest first.
func (a *answers) all() iter.Seq2[uint32, answer] {
	return func(yield func(uint32, answer) bool) {
		at := a.first
		for range a.count {
			if !yield(at, a.at(at)) {
				return
			}
			at = a.after(at)
		}
	}
}

// keepOpen notes that ref was answered, but that the answer is not kept. The client may send the call again at any time, and it is
// executed then.
func (a *answers) keepOpen(ref uint64) {
	a.forgetRetry(ref)
	if len(a.retry) == retryRefs {
		a.retry = append(a.retry[:0], a.retry[1:]...)
	}
	a.retry = append(a.retry, ref)
}

// free drops the answer to ref, so that another call can have the ref.
func (a *answers) free(ref uint64) {
	var others []answer
	for _, k := range a.all() {
		if k.ref != ref {
			others = append(others, k)
		}
	}
	a.restore(others)
}

func (a *answers) forgetRetry(ref uint64) {
	if i := slices.Index(a.retry, ref); i >= 0 {
		a.retry = slices.Delete(a.retry, i, i+1)
	}
}

// restore replaces the kept answers by those in list, which may be in any order. Their frames may alias the ring.
func (a *answers) restore(list []answer) {
	slices.SortFunc(list, func(x, y answer) int { return cmp.Compare(x.order, y.order) })
	if extra := len(list) - keptAnswers; extra > 0 { // they come from two sides of a split, whose orders cannot be compared
		slices.SortFunc(list, func(x, y answer) int { return cmp.Compare(x.ref, y.ref) })
		for i := range list {
			list[i].order = uint64(i) + 1
		}
		for _, old := range list[:extra] {
			a.dropped = max(a.dropped, old.ref)
		}
		list = list[extra:]
	}

	size := 0
	for _, k := range list {
		size += recordHead + len(k.frame)
	}

	spare := size / 2
	a.full = len(list) == keptAnswers
	if a.full {
		spare = size / 32
	}

	a.count = 0
	a.resize(uint32(size + spare))
	for _, k := range list {
		a.write(k)
		a.order = max(a.order, k.order)
		a.highest = max(a.highest, k.ref)
	}
}

// normalize turns kept answers from JSON into msgpack. It is called when a client that spoke JSON comes back as a binary client.
func (a *answers) normalize() {
	list := make([]answer, 0, a.count)
	changed := false
	for _, k := range a.all() {
		if r, ok := protocol.ParseReply(k.frame[protocol.LengthSize:]); ok && r.Status == protocol.CodeOK {
			if _, tagged := protocol.TaggedJSON(r.Payload); tagged {
				if p, err := protocol.Normalize(r.Payload); err == nil {
					k.frame = protocol.AppendReply(nil, r.Ref, p)
					changed = true
				}
			}
		}
		list = append(list, k)
	}

	if changed {
		a.restore(list)
	}
}

// last returns the refs of the last n kept answers, newest last.
func (a *answers) last(n int) []uint64 {
	var refs []uint64
	for _, k := range a.all() {
		refs = append(refs, k.ref)
	}
	return refs[max(0, len(refs)-n):]
}
