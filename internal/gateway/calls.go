package gateway

import (
	"bytes"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
	"gamed/protocol"
)

// openCalls tracks the open (in-flight) calls of one connection. The zero value is empty.
type openCalls struct {
	open         []openCall  // a subslice of buf.list
	hasResent    bool        // an open call may have been sent twice
	hasPostponed bool        // the client may have been told unavailable for an open call
	hasAgedRetry bool        // the last read contained a retry that inherits the age of its first attempt
	buf          *callBuffer // nil if no call is open
	bytes        int
	closed       []closedCall // calls that were sent twice or have expired, oldest first. A further reply is not for the client
}

// closedCall is a slow call that is no longer open. If its client got the error unavailable, the client retries, and the retry counts as
// received when the original call was. Example: Ann answers a question in time, but the node that runs her player stalls until the question
// has closed. Her retry must still count as in time.
type closedCall struct {
	ref, hash          uint64 // hash of the frame, so that a different call with the same ref does not inherit the age
	received           time.Time
	topic              string    // set if the call has expired
	retryExpectedUntil time.Time // until then it still counts as open for that topic
}

// ageForRetry returns the age that a retry of the call inherits. It is 0 unless the call expired because the player had no owner. A client
// can provoke any other rejection, and could use that to cheat in a quiz: send every choice early, have all rejected, and retry the correct
// one later with its early time.
func (call *closedCall) ageForRetry(now time.Time) time.Duration {
	if call.retryExpectedUntil.IsZero() {
		return 0
	}
	return now.Sub(call.received)
}

type openCall struct {
	ref          uint64
	arrivedAt    time.Duration // when the call came, as time after buf.epoch
	inheritedAge time.Duration // how long before that the client sent it for the first time
	frameStart   uint32        // where the call's frame begins in buf.frames
	size         uint32        // length of the frame
	wasResent    bool          // it was sent more than once
	overtakenBy  uint8         // later calls that have been closed, up to lastOvertake
	transit      transit
	barrier      barrierPhase
	phase        callPhase
}

// callPhase says whether an open call was forwarded to the player's owner, and whether its client is waiting. A forwarded call never
// expires: the error unavailable only tells the client that there is no reply yet. The call stays open, and the client's retry is merged
// with it.
type callPhase uint8

const (
	awaited   callPhase = iota // the call was forwarded, and the client is waiting
	unsent                     // the client is waiting, and the owner has been unreachable, so the call may be dropped
	postponed                  // the client just got unavailable, and is expected to retry
	abandoned                  // the client has not retried
)

// transit says where the last attempt of an open call is.
type transit uint8

const (
	justSent  transit = iota
	timed             // it was sent before the probe of callBuffer.timer, so it is lost when that timer is due
	overtaken         // many later calls have their replies, so its own may be lost
	inBacklog         // it has to be sent
)

func (call *openCall) isAwaited() bool { return call.phase <= unsent }

// restartClock restarts a call's timeout. The call keeps its age.
func (call *openCall) restartClock(sinceEpoch time.Duration) {
	call.inheritedAge += sinceEpoch - call.arrivedAt
	call.arrivedAt = sinceEpoch
}

// callBuffer holds the frames of a connection's open calls. After the last reply it returns to a pool, so idle connections hold none.
type callBuffer struct {
	epoch        time.Time
	highestRef   uint64 // no open call has a higher ref, so a new call needs no search
	timer        resend.Timer
	timedRef     uint64 // the call for which timer was started
	barrierTimer resend.Timer
	list         []openCall
	frames       []byte // the frames of the calls in their order. Between them are frames that were answered meanwhile, or were no calls
}

var callBuffers = sync.Pool{New: func() any { return new(callBuffer) }}

// maxPooled is the largest buffer of frames, in bytes, that is returned to the pool. It is also the most that answered frames may occupy
// among open ones.
const maxPooled = 16 << 10

// ensureBuffer makes sure that there is a buffer. It returns the current time in the form that calls store.
func (c *openCalls) ensureBuffer(now time.Time) (sinceEpoch time.Duration) {
	if c.buf == nil {
		c.buf = callBuffers.Get().(*callBuffer)
		c.buf.epoch = now
		c.buf.highestRef = 0
		c.buf.timer.Stop()
		c.buf.barrierTimer.Stop()
		c.open = c.buf.list[:0]
	}
	return now.Sub(c.buf.epoch)
}

// appendEmptyCall appends a call. The caller sets its fields.
func (c *openCalls) appendEmptyCall() *openCall {
	m := c.buf
	n := len(c.open)
	if n == cap(c.open) { // no space behind the last call: either the first calls were answered, or the list must grow
		m.list = append(m.list[:0], c.open...)
		if n >= cap(m.list)/2 {
			m.list = slices.Grow(m.list, n+1)
		}
		c.open = m.list
	}

	c.open = c.open[:n+1]
	return &c.open[n]
}

// storeFrames copies the frames of a read into the buffer, and returns where they begin.
func (c *openCalls) storeFrames(batch []byte) (start int) {
	m := c.buf
	if len(m.frames)-c.bytes > maxPooled {
		c.compactFrames()
	}
	start = len(m.frames)
	m.frames = append(m.frames, batch...)
	return start
}

// compactFrames removes everything but the frames of open calls.
func (c *openCalls) compactFrames() {
	b := c.buf.frames
	n := 0
	for i := range c.open {
		call := &c.open[i]
		size := copy(b[n:], b[call.frameStart:call.frameStart+call.size])
		call.frameStart = uint32(n)
		n += size
	}
	c.buf.frames = b[:n]
}

func (c *openCalls) frameOf(call *openCall) []byte {
	return c.buf.frames[call.frameStart : call.frameStart+call.size]
}

// parse decodes an open call. Only slow paths need more than the ref, so cutRead does not.
func (c *openCalls) parse(call *openCall) (parsed wire.Call, ok bool) {
	return wire.ParseCall(c.frameOf(call)[wire.LengthSize:])
}

// Bounds for one connection.
const (
	maxOpenCalls = 256
	maxOpenBytes = 256 << 10
)

// admitCalls records the calls of a read as open and rejects those over the limits. It leaves in read the frames that may be sent.
func (c *openCalls) admitCalls(now time.Time, read *clientRead, refuse func([]byte)) {
	var omitted []uint64
	stored := -1
	if len(c.closed) > 0 && now.Sub(c.closed[len(c.closed)-1].received) > 2*timing.CallTimeout { // by now no second reply can be on its way
		c.closed = nil
	}

	since := c.ensureBuffer(now)
	for _, f := range read.frames {
		ref := f.ref
		frame := read.bytesOf(f)
		if ref == 0 {
			continue
		}
		if c.hasPostponed && c.joinPostponedCall(since, ref, frame) { // the first attempt may still be queued
			omitted = append(omitted, ref)
			continue
		}

		// The player's owner replies only once to a call that is repeated while it runs. A second entry would stay open, and the topic's room
		// would wait for it before it counts the players' answers.
		if c.isOpen(ref) {
			continue
		}

		if len(c.open) >= maxOpenCalls || c.bytes+len(frame) > maxOpenBytes {
			refuse(frame)
			omitted = append(omitted, ref)
			continue
		}

		if stored < 0 {
			stored = c.storeFrames(read.data)
		}

		call := c.appendEmptyCall()
		*call = openCall{ref: ref, arrivedAt: since, frameStart: uint32(stored) + f.start, size: uint32(len(frame))}
		c.bytes += len(frame)
		c.buf.highestRef = max(c.buf.highestRef, ref)

		if len(c.closed) > 0 {
			if i := c.indexOfClosed(ref); i >= 0 {
				if c.closed[i].hash == xxhash.Sum64(frame) {
					call.inheritedAge = c.closed[i].ageForRetry(now)
					call.wasResent = true // an earlier attempt may still be answered
					c.hasResent = true
					c.hasAgedRetry = true
				}
				c.closed = slices.Delete(c.closed, i, i+1)
			}
		}
	}

	c.releaseBufferIfEmpty()
	if omitted != nil {
		read.dropCalls(omitted)
	}
}

func (c *openCalls) isOpen(ref uint64) bool {
	return ref <= c.buf.highestRef && slices.ContainsFunc(c.open, func(call openCall) bool { return call.ref == ref })
}

// joinPostponedCall reports whether a frame retries an open call whose client was told unavailable. If so, the call becomes awaited again.
func (c *openCalls) joinPostponedCall(sinceEpoch time.Duration, ref uint64, frame []byte) bool {
	i := slices.IndexFunc(c.open, func(call openCall) bool { return call.ref == ref && !call.isAwaited() })
	if i < 0 || !bytes.Equal(c.frameOf(&c.open[i]), frame) {
		return false
	}
	c.open[i].phase = awaited
	c.open[i].restartClock(sinceEpoch)
	return true
}

// resetAges makes the open calls count as received now. It is called at WELCOME, because a client can delay its own login. Otherwise a quiz
// player could cheat: send each choice early on a separate socket, and complete the login only on the socket with the correct one.
func (c *openCalls) resetAges(now time.Time) {
	for i := range c.open {
		c.open[i].inheritedAge = -c.ageOf(now, i)
	}
}

// markUnsent records that there is no route to the owner for the calls from an index on.
func (c *openCalls) markUnsent(from int) {
	for i := from; i < len(c.open); i++ {
		c.open[i].phase = unsent
		c.open[i].transit = inBacklog
	}
}

// markSent records that a batch of collectBacklog has been forwarded.
func (c *openCalls) markSent(frames []byte) {
	for i := range c.open {
		call := &c.open[i]
		if rest, ok := bytes.CutPrefix(frames, c.frameOf(call)); ok {
			frames = rest
			call.transit = justSent
			if call.phase == unsent {
				call.phase = awaited
			}
		}
	}
}

func (c *openCalls) markAllLost() {
	for i := range c.open {
		c.open[i].transit = inBacklog
	}
}

// A call is sent again when 8, 16, 32 and 64 later calls have their replies, as in TCP's fast retransmit. If its own reply was lost, the
// owner must get it while it still caches that reply, and the gateway does not know how many it caches. The other half of the cache is for
// the calls that come before the next sweep. A timer is too slow for a client that calls often.
const (
	firstOvertake = resend.MinCachedReplies / 2
	lastOvertake  = resend.MaxCachedReplies / 2
)

func (call *openCall) countOvertake() {
	if call.overtakenBy == lastOvertake {
		return
	}
	call.overtakenBy++
	hasDoubled := call.overtakenBy >= firstOvertake && bits.OnesCount8(call.overtakenBy) == 1
	if hasDoubled && call.transit != inBacklog {
		call.transit = overtaken
	}
}

// detectLoss moves the lost calls to the backlog, and reports whether there are any.
func (c *openCalls) detectLoss(now time.Time, path resend.Path) bool {
	if len(c.open) == 0 {
		return false
	}

	isOvertaken := slices.ContainsFunc(c.open, func(call openCall) bool { return call.transit == overtaken })
	if isOvertaken {
		path.CountResend()
		c.changeTransit(overtaken, inBacklog)
	}
	return c.detectTimeout(now, path) || isOvertaken
}

// detectTimeout moves the overdue calls to the backlog. As in TCP, one timer runs for the oldest call. A sweep starts it, so a call that
// gets its reply before the next sweep costs nothing.
func (c *openCalls) detectTimeout(now time.Time, path resend.Path) bool {
	timer := &c.buf.timer
	if oldest := &c.open[0]; oldest.ref != c.buf.timedRef || oldest.transit != timed {
		if oldest.ref != c.buf.timedRef {
			timer.ResetBackoff()
		}
		c.buf.timedRef = oldest.ref
		timer.Sent(now, resend.Call, path)
	}
	if !timer.IsOverdue() { // the probe will leave after these calls too
		c.changeTransit(justSent, timed)
	}
	if !timer.IsDue(now, path) {
		return false
	}
	c.changeTransit(timed, inBacklog)
	return true
}

func (c *openCalls) changeTransit(from, to transit) {
	for i := range c.open {
		if c.open[i].transit == from {
			c.open[i].transit = to
		}
	}
}

// releaseBufferIfEmpty returns the buffer to the pool if no call is open.
func (c *openCalls) releaseBufferIfEmpty() {
	if len(c.open) > 0 || c.buf == nil {
		return
	}
	if m := c.buf; cap(m.frames) <= maxPooled {
		m.frames = m.frames[:0]
		callBuffers.Put(m)
	}
	c.buf = nil
	c.open = nil
	c.hasResent = false
	c.hasPostponed = false
}

// callBatch is the frames of calls that came in one read.
type callBatch struct {
	frames   []byte
	received time.Time
}

// collectBacklog returns a copy of the calls that have to be sent, in order.
func (c *openCalls) collectBacklog() (all []callBatch) {
	for i := range c.open {
		if call := &c.open[i]; call.transit == inBacklog {
			all = appendToBatches(all, c.frameOf(call), c.firstReceivedAt(call))
			call.wasResent = true
			c.hasResent = true
		}
	}
	return all
}

// splitByAge groups the admitted frames of a read into batches of the same age. Their calls are the open ones from index first on.
func (c *openCalls) splitByAge(now time.Time, read *clientRead, first int) (all []callBatch) {
	calls := c.open[first:]
	for _, f := range read.frames {
		frame := read.bytesOf(f)
		received := now
		if len(calls) > 0 && bytes.Equal(frame, c.frameOf(&calls[0])) {
			received = c.firstReceivedAt(&calls[0])
			calls = calls[1:]
		}
		all = appendToBatches(all, frame, received)
	}
	return all
}

func appendToBatches(all []callBatch, frame []byte, received time.Time) []callBatch {
	if len(all) == 0 || !all[len(all)-1].received.Equal(received) {
		all = append(all, callBatch{received: received})
	}
	last := &all[len(all)-1]
	last.frames = append(last.frames, frame...)
	return all
}

// hasWaitedFor reports whether a client has waited for a reply for longer than d.
func (c *openCalls) hasWaitedFor(now time.Time, d time.Duration) bool {
	for i := range c.open {
		if c.open[i].isAwaited() && c.ageOf(now, i) > d {
			return true
		}
	}
	return false
}

// expireOldCalls calls onExpired for the calls whose client has waited for longer than maxAge, and drops the unsent ones among them.
func (c *openCalls) expireOldCalls(now time.Time, maxAge time.Duration, onExpired func(ref uint64)) {
	for i := 0; i < len(c.open); i++ {
		call := &c.open[i]
		switch age := c.ageOf(now, i); {
		case call.phase == unsent && age > maxAge:
			onExpired(call.ref)
			c.expectAgain(now, i)
			i--
		case call.phase == awaited && age > maxAge:
			onExpired(call.ref)
			call.phase = postponed
			call.wasResent = true // so that a further reply is not for the client
			call.restartClock(now.Sub(c.buf.epoch))
			c.hasPostponed = true
		case call.phase == postponed && age > timing.RetryGrace:
			call.phase = abandoned
		}
	}
}

// expectAgain closes the call at an index, whose client got the error unavailable. For timing.RetryGrace the call still counts in
// OldestOpenCalls, so that a room whose deadline has passed waits for the retry.
func (c *openCalls) expectAgain(now time.Time, index int) {
	call := &c.open[index]
	call.wasResent = true
	p, _ := c.parse(call)
	topic := string(p.Topic[:min(len(p.Topic), 256)])
	c.removeCall(index)
	last := &c.closed[len(c.closed)-1]
	last.topic = topic
	last.retryExpectedUntil = now.Add(timing.RetryGrace)
}

// ageOf returns for how long the call at index has been open.
func (c *openCalls) ageOf(now time.Time, index int) time.Duration {
	return now.Sub(c.buf.epoch) - c.open[index].arrivedAt
}

// closeAnsweredCalls closes the calls whose replies are in frames. It returns the frames that are for the client.
func (c *openCalls) closeAnsweredCalls(frames []byte) (forClient []byte) {
	if len(c.open)+len(c.closed) == 0 {
		return frames
	}

	var out []byte // nil until a frame is left out
	at := 0
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		drop := false
		inDoubt := false
		ref, ok := wire.Ref(frame[wire.LengthSize:], wire.KindReply)
		if ok && len(c.open) > 1 && c.open[0].ref == ref && !c.open[0].wasResent { // the usual case, without the search of closeCall
			c.bytes -= int(c.open[0].size)
			c.open = c.open[1:]
		} else if ok {
			inDoubt = c.hasResent && c.isBusyReplyForResentCall(ref, frame)
			drop = c.closeCall(ref) || inDoubt
		}

		switch {
		case drop && out == nil:
			out = append(make([]byte, 0, len(frames)), frames[:at]...)
		case !drop && out != nil:
			out = append(out, frame...)
		}

		if inDoubt {
			out = wire.AppendReplyError(out, ref, protocol.CodeUnavailable, "the player's owner is slow", 200)
		}
		at += len(frame)
	}

	if out == nil {
		return frames
	}
	return out
}

// isBusyReplyForResentCall reports whether a reply has the code busy and is for a call that was sent twice. The first attempt may be
// running in a slow handler, so the client must not conclude that the call was rejected.
func (c *openCalls) isBusyReplyForResentCall(ref uint64, frame []byte) bool {
	if i := slices.IndexFunc(c.open, func(call openCall) bool { return call.ref == ref && call.isAwaited() }); i < 0 ||
		!c.open[i].wasResent {
		return false
	}
	r, ok := wire.ParseReply(frame[wire.LengthSize:])
	return ok && r.Status == protocol.CodeBusy
}

// closeCall closes the call ref. It returns true if the client has a reply already.
func (c *openCalls) closeCall(ref uint64) (isDuplicateReply bool) {
	i := slices.IndexFunc(c.open, func(call openCall) bool { return call.ref == ref })
	if i < 0 {
		return c.indexOfClosed(ref) >= 0
	}

	isDuplicateReply = !c.open[i].isAwaited()
	c.removeCall(i)
	return isDuplicateReply
}

func (c *openCalls) removeCall(i int) {
	ref := c.open[i].ref
	if c.open[i].wasResent {
		if len(c.closed) == maxOpenCalls {
			c.closed = slices.Delete(c.closed, 0, 1)
		}
		c.closed = append(c.closed, closedCall{ref: ref, hash: xxhash.Sum64(c.frameOf(&c.open[i])), received: c.firstReceivedAt(&c.open[i])})
	}

	c.bytes -= int(c.open[i].size)
	if i == 0 { // the usual case: replies come in order
		c.open = c.open[1:]
	} else {
		for j := range c.open[:i] {
			c.open[j].countOvertake()
		}
		c.open = slices.Delete(c.open, i, i+1)
	}

	c.releaseBufferIfEmpty()
}

// firstReceivedAt returns when this node first received a call.
func (c *openCalls) firstReceivedAt(call *openCall) time.Time {
	return c.buf.epoch.Add(call.arrivedAt - call.inheritedAge)
}

// indexOfClosed returns the index of a ref in c.closed, or -1.
func (c *openCalls) indexOfClosed(ref uint64) int {
	return slices.IndexFunc(c.closed, func(call closedCall) bool { return call.ref == ref })
}

// isIdle reports whether no call is open or expected to be retried.
func (c *openCalls) isIdle(now time.Time) bool {
	return len(c.open) == 0 && !slices.ContainsFunc(c.closed, func(call closedCall) bool { return now.Before(call.retryExpectedUntil) })
}
