package player

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// MaxOpenCalls is the largest number of calls that a session may have open at a time.
const MaxOpenCalls = 64

const (
	maxCachedReplies      = resend.MaxCachedReplies
	maxCachedRefusalBytes = 256 // bytes of a rejection that is cached with its text
	maxRetryRefs          = 256 // the most refs in replyCache.retryRefs
)

// replyCache deduplicates a session's calls by ref. It caches the latest replies to calls that changed something or were rejected, and a
// retry of such a call gets the cached reply. A read is simply executed again, so most sessions cache little.
//
// The replies are stored contiguously in a ring buffer, oldest first. A new one is copied to where the last one ended. A session without
// calls has no ring.
type replyCache struct {
	ring  []byte // records, see recordHeaderSize; none is split at the end of the ring
	first uint32 // where the oldest record begins
	next  uint32 // where the next record goes. If it is not above first, the records are those from first to end, then those from 0 to next
	end   uint32
	count uint32 // the number of records, at most maxCachedReplies
	// count has reached maxCachedReplies. From then on the ring needs little spare room, because each new record replaces an old one
	isFull         bool
	lastSeq        uint64 // the number of the reply cached last; counts up
	highestRef     uint64 // the highest ref that the client has used
	highestEvicted uint64 // the highest ref whose reply was evicted from the ring
	// refs of calls that were answered with a retry code, have an unknown outcome, or were rejected. The client may reuse them, however old
	// they are
	retryRefs      []uint64
	pendingDeletes []uint64 // refs of evicted replies that the copy still has
}

// cachedReply is an entry of a replyCache. Its frame aliases the ring until the next reply is added.
type cachedReply struct {
	ref         uint64
	seq         uint64
	fingerprint uint64 // identifies the call, see actor.Fingerprint
	frame       []byte // the whole REPLY frame
}

func (cr cachedReply) isRefusal() bool { return cr.code() != protocol.CodeOK }

func (cr cachedReply) code() protocol.Code {
	r, _ := wire.ParseReply(cr.frame[wire.LengthSize:])
	return r.Status
}

// A record is: the frame's length (4 bytes), ref, seq and fingerprint (8 bytes each), frame.
const (
	recordHeaderSize = 28
	smallRingBytes   = 512  // bytes; a smaller ring has no spare room, because most sessions cache few replies
	minShrinkBytes   = 4096 // bytes; a ring up to this size never shrinks
)

// refStatus says what is known of a ref: not used yet or free to use again, answered with a cached reply, or too old to tell.
type refStatus uint8

const (
	refNew refStatus = iota
	refCached
	refStale
)

// lookup returns the status of a ref that is not open. With refCached it also returns the first reply.
func (rc *replyCache) lookup(ref uint64) (refStatus, cachedReply) {
	if ref > rc.highestRef {
		return refNew, cachedReply{}
	}

	for _, reply := range rc.all() {
		if reply.ref == ref {
			return refCached, reply
		}
	}

	if ref > rc.highestEvicted || slices.Contains(rc.retryRefs, ref) {
		return refNew, cachedReply{}
	}
	return refStale, cachedReply{}
}

// raiseHighestRef records that a ref is in use.
func (rc *replyCache) raiseHighestRef(ref uint64) { rc.highestRef = max(rc.highestRef, ref) }

// add copies the reply to ref into the ring. If there are maxCachedReplies, it replaces the oldest. offset is valid until the next reply is
// added.
func (rc *replyCache) add(ref, fingerprint uint64, frame []byte) (offset uint32) {
	rc.removeRetryRef(ref)
	rc.lastSeq++
	if rc.count == maxCachedReplies {
		rc.evictOldest()
	}
	return rc.growAndWrite(cachedReply{ref: ref, seq: rc.lastSeq, fingerprint: fingerprint, frame: frame})
}

// prefetchRingIntoCPUCache reads the part of the ring that the replies to a socket read of readBytes will overwrite. With thousands of
// players this memory is in no CPU cache any more. Reading it here loads all cache lines at once, instead of one after the other as the
// replies are written. The sum has no meaning; it only keeps the compiler from removing the reads.
func (rc *replyCache) prefetchRingIntoCPUCache(readBytes int) (sum byte) {
	if !rc.isFull {
		return 0
	}
	b := rc.ring[rc.next:]
	for i := 0; i < min(readBytes, len(b)); i += cacheLine {
		sum ^= b[i]
	}
	return sum
}

const cacheLine = 64

// evictOldest removes the oldest record.
func (rc *replyCache) evictOldest() {
	b := rc.ring[rc.first:]
	ref := binary.LittleEndian.Uint64(b[4:])
	rc.highestEvicted = max(rc.highestEvicted, ref)
	rc.pendingDeletes = append(rc.pendingDeletes, ref)
	rc.first = rc.nextRecordOffset(rc.first)
	rc.count--
}

// keepNewest evicts all but the newest n records, and frees their memory.
func (rc *replyCache) keepNewest(n uint32) {
	for rc.count > n {
		rc.evictOldest()
	}

	rc.isFull = false
	if used := rc.usedBytes(); 2*used < uint32(len(rc.ring)) {
		rc.resizeRing(used + used/2)
	}
}

// growAndWrite appends a record, and resizes the ring if needed.
func (rc *replyCache) growAndWrite(reply cachedReply) (offset uint32) {
	need := uint32(recordHeaderSize + len(reply.frame))
	used := rc.usedBytes() + need
	becomesFull := rc.count == maxCachedReplies-1 && !rc.isFull
	if becomesFull || used < uint32(len(rc.ring))/4 && len(rc.ring) > minShrinkBytes || !rc.seekFreeSpace(need) {
		rc.isFull = rc.isFull || becomesFull
		spare := used / 2
		if used < smallRingBytes {
			spare = 0
		} else if rc.isFull && need <= used/64 {
			spare = used / 32 // the memory that evictOldest reads is then the memory that is written next, so it is in the CPU's cache
		}
		rc.resizeRing(used + spare)
	}
	return rc.writeRecord(reply)
}

// writeRecord stores a record at next. The caller has made sure that it fits.
func (rc *replyCache) writeRecord(reply cachedReply) (offset uint32) {
	need := uint32(recordHeaderSize + len(reply.frame))
	offset = rc.next
	b := rc.ring[offset : offset+need]
	binary.LittleEndian.PutUint32(b, uint32(len(reply.frame)))
	binary.LittleEndian.PutUint64(b[4:], reply.ref)
	binary.LittleEndian.PutUint64(b[12:], reply.seq)
	binary.LittleEndian.PutUint64(b[20:], reply.fingerprint)
	copy(b[recordHeaderSize:], reply.frame)
	rc.next += need
	rc.count++
	return offset
}

// seekFreeSpace makes next a position with room for size bytes. It returns false if the ring has no such position.
func (rc *replyCache) seekFreeSpace(size uint32) bool {
	switch {
	case rc.count == 0:
		rc.first = 0
		rc.next = 0
		return size <= uint32(len(rc.ring))
	case rc.next <= rc.first:
		return size <= rc.first-rc.next
	case size <= uint32(len(rc.ring))-rc.next:
		return true
	case size <= rc.first:
		rc.end = rc.next
		rc.next = 0
		return true
	}
	return false
}

// usedBytes returns the number of bytes that the records take.
func (rc *replyCache) usedBytes() uint32 {
	switch {
	case rc.count == 0:
		return 0
	case rc.next <= rc.first:
		return rc.end - rc.first + rc.next
	}
	return rc.next - rc.first
}

// resizeRing moves the records to a ring of another size. Frames that were returned before alias the old ring.
func (rc *replyCache) resizeRing(size uint32) {
	b := slices.Grow([]byte(nil), int(size))
	switch {
	case rc.count == 0:
	case rc.next <= rc.first:
		b = append(append(b, rc.ring[rc.first:rc.end]...), rc.ring[:rc.next]...)
	default:
		b = append(b, rc.ring[rc.first:rc.next]...)
	}

	rc.first = 0
	rc.next = uint32(len(b))
	rc.ring = b[:cap(b)]
}

// replyAtOffset reads the record that begins at offset.
func (rc *replyCache) replyAtOffset(offset uint32) cachedReply {
	b := rc.ring[offset:]
	size := binary.LittleEndian.Uint32(b)
	end := recordHeaderSize + size
	return cachedReply{ref: binary.LittleEndian.Uint64(b[4:]), seq: binary.LittleEndian.Uint64(b[12:]),
		fingerprint: binary.LittleEndian.Uint64(b[20:]), frame: b[recordHeaderSize:end:end]}
}

// nextRecordOffset returns where the record after this one begins.
func (rc *replyCache) nextRecordOffset(offset uint32) uint32 {
	next := offset + recordHeaderSize + binary.LittleEndian.Uint32(rc.ring[offset:])
	if next == rc.end && rc.next <= offset {
		return 0
	}
	return next
}

// all yields every cached reply with its offset, the oldest first.
func (rc *replyCache) all() iter.Seq2[uint32, cachedReply] {
	return func(yield func(uint32, cachedReply) bool) {
		offset := rc.first
		for range rc.count {
			if !yield(offset, rc.replyAtOffset(offset)) {
				return
			}
			offset = rc.nextRecordOffset(offset)
		}
	}
}

// allowRetry records that ref was answered, but that the reply is not cached. The client may retry the call at any time, and it is executed
// then.
func (rc *replyCache) allowRetry(ref uint64) {
	rc.removeRetryRef(ref)
	if len(rc.retryRefs) == maxRetryRefs {
		rc.retryRefs = append(rc.retryRefs[:0], rc.retryRefs[1:]...)
	}
	rc.retryRefs = append(rc.retryRefs, ref)
}

// remove drops the reply to ref, so that another call can have the ref.
func (rc *replyCache) remove(ref uint64) {
	var others []cachedReply
	for _, reply := range rc.all() {
		if reply.ref != ref {
			others = append(others, reply)
		}
	}
	rc.replaceAll(others)
}

func (rc *replyCache) removeRetryRef(ref uint64) {
	if i := slices.Index(rc.retryRefs, ref); i >= 0 {
		rc.retryRefs = slices.Delete(rc.retryRefs, i, i+1)
	}
}

// replaceAll replaces the cached replies by the given ones, which may be in any order. Their frames may alias the ring.
func (rc *replyCache) replaceAll(replies []cachedReply) {
	slices.SortFunc(replies, func(x, y cachedReply) int { return cmp.Compare(x.seq, y.seq) })
	if extra := len(replies) - maxCachedReplies; extra > 0 { // they come from both sides of a network partition, so seqs are unrelated
		slices.SortFunc(replies, func(x, y cachedReply) int { return cmp.Compare(x.ref, y.ref) })
		for i := range replies {
			replies[i].seq = uint64(i) + 1
		}
		for _, old := range replies[:extra] {
			rc.highestEvicted = max(rc.highestEvicted, old.ref)
		}
		replies = replies[extra:]
	}

	size := 0
	for _, reply := range replies {
		size += recordHeaderSize + len(reply.frame)
	}

	spare := size / 2
	rc.isFull = len(replies) == maxCachedReplies
	if rc.isFull {
		spare = size / 32
	}

	rc.count = 0
	rc.resizeRing(uint32(size + spare))
	for _, reply := range replies {
		rc.writeRecord(reply)
		rc.lastSeq = max(rc.lastSeq, reply.seq)
		rc.highestRef = max(rc.highestRef, reply.ref)
	}
}

// convertJSONToMsgpack turns cached replies from JSON into msgpack. It is called when a client that spoke JSON reconnects as a binary
// client.
func (rc *replyCache) convertJSONToMsgpack() {
	list := make([]cachedReply, 0, rc.count)
	changed := false
	for _, reply := range rc.all() {
		if r, ok := wire.ParseReply(reply.frame[wire.LengthSize:]); ok && r.Status == protocol.CodeOK {
			if _, tagged := wire.TaggedJSON(r.Payload); tagged {
				if p, err := wire.Normalize(r.Payload); err == nil {
					reply.frame = wire.AppendReply(nil, r.Ref, p)
					changed = true
				}
			}
		}
		list = append(list, reply)
	}

	if changed {
		rc.replaceAll(list)
	}
}

// newestRefs returns the refs of the last n cached replies, newest last.
func (rc *replyCache) newestRefs(n int) []uint64 {
	var refs []uint64
	for _, reply := range rc.all() {
		refs = append(refs, reply.ref)
	}
	return refs[max(0, len(refs)-n):]
}
