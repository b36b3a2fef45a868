package gateway

import (
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/envelope"
	"gamed/protocol"
)

// openCalls has the open calls of one connection. The zero value has none.
type openCalls struct {
	open   []call  // a part of mem.list
	resent bool    // an open call may have been sent twice
	aged   bool    // an open call is a retry, and has kept the age of its first attempt
	mem    *memory // nil if no call is open
	bytes  int
	twice  []closedCall // calls that were sent twice or given up, oldest first. A further answer is not for the client
}

// closedCall is a call that took long, and whose client has an answer. If that was unavailable, the client sends the call again, and it
// keeps its age. Example: Ann answers a question in time, and her owner stands still until it has closed.
type closedCall struct {
	ref, hash uint64 // hash of the frame, so that a different call with the same ref does not inherit the age
	received  time.Time
	topic     string    // of a call that was given up
	awaited   time.Time // until then it still counts as open for that topic
}

type call struct {
	ref   uint64
	since time.Duration // when the call came, as time after mem.epoch
	early time.Duration // how long before that the client sent it for the first time
	at    uint32        // where the call's frame begins in mem.frames
	size  uint32        // length of the frame
	again bool          // it was sent more than once
	late  bool          // expire has reported it
}

// memory has the frames of a connection's open calls. When the last one is answered, the memory goes to another connection. So quiet
// connections hold none.
type memory struct {
	epoch  time.Time
	list   []call
	frames []byte // the frames of the calls in their order. Between them are frames that were answered meanwhile, or were no calls
}

var memories = sync.Pool{New: func() any { return new(memory) }}

// maxPooled is the largest buffer of frames, in bytes, that another connection gets. It is also the most that answered frames may occupy
// among open ones.
const maxPooled = 16 << 10

// reach makes sure that there is memory. It returns the present time in the form that calls store.
func (c *openCalls) reach(now time.Time) (since time.Duration) {
	if c.mem == nil {
		c.mem = memories.Get().(*memory)
		c.mem.epoch = now
		c.open = c.mem.list[:0]
	}
	return now.Sub(c.mem.epoch)
}

// push appends a call. The caller sets its fields.
func (c *openCalls) push() *call {
	m := c.mem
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

// store copies the frames of a read into the memory, and returns where they begin.
func (c *openCalls) store(batch []byte) (at int) {
	m := c.mem
	if len(m.frames)-c.bytes > maxPooled {
		c.compact()
	}
	at = len(m.frames)
	m.frames = append(m.frames, batch...)
	return at
}

// compact removes everything but the frames of open calls.
func (c *openCalls) compact() {
	b := c.mem.frames
	n := 0
	for i := range c.open {
		k := &c.open[i]
		size := copy(b[n:], b[k.at:k.at+k.size])
		k.at = uint32(n)
		n += size
	}
	c.mem.frames = b[:n]
}

func (c *openCalls) frame(k *call) []byte { return c.mem.frames[k.at : k.at+k.size] }

// Bounds for one connection.
const (
	maxOpen    = 256
	maxBytes   = 256 << 10
	holdFor    = 4 * time.Second  // without an owner, a call fails after this time with unavailable
	openFor    = 10 * time.Second // the longest time that a call stays open
	retryFor   = 2 * time.Second  // how long a call that was given up is expected again
	suspicious = 3 * time.Second  // a call without an answer for so long is sent again, because it may have met a full queue
)

// keep notes the calls of a batch, and returns the part of the batch that may be sent.
func (c *openCalls) keep(now time.Time, batch []byte, refuse func([]byte)) []byte {
	var refused []uint64
	stored := -1
	if len(c.twice) > 0 && now.Sub(c.twice[len(c.twice)-1].received) > 2*openFor { // by now no second answer can be on its way
		c.twice = nil
	}

	since := c.reach(now)
	at := 0
	for frame, rest := envelope.CutFrame(batch); frame != nil; frame, rest = envelope.CutFrame(rest) {
		from := at
		at += len(frame)
		ref, _ := protocol.Ref(frame[protocol.LengthSize:], protocol.KindCall)
		if ref == 0 {
			continue
		}

		if len(c.open) >= maxOpen || c.bytes+len(frame) > maxBytes {
			refuse(frame)
			refused = append(refused, ref)
			continue
		}

		if stored < 0 {
			stored = c.store(batch)
		}

		k := c.push()
		*k = call{ref: ref, since: since, at: uint32(stored + from), size: uint32(len(frame))}
		c.bytes += len(frame)

		if len(c.twice) > 0 {
			if i := c.closed(ref); i >= 0 {
				if c.twice[i].hash == xxhash.Sum64(frame) {
					k.early = now.Sub(c.twice[i].received)
					c.aged = true
				}
				c.twice = slices.Delete(c.twice, i, i+1)
			}
		}
	}

	c.rest()
	if refused == nil {
		return batch
	}

	return without(batch, func(body []byte) bool {
		ref, _ := protocol.Ref(body, protocol.KindCall)
		return slices.Contains(refused, ref)
	})
}

// rest returns the memory to the pool if no call is open.
func (c *openCalls) rest() {
	if len(c.open) > 0 || c.mem == nil {
		return
	}
	if m := c.mem; cap(m.frames) <= maxPooled {
		m.frames = m.frames[:0]
		memories.Put(m)
	}
	c.mem = nil
	c.open = nil
	c.resent = false
}

// batch is the frames of calls that came in one read.
type batch struct {
	frames   []byte
	received time.Time
}

// again returns a copy of all open calls, in order, to be sent once more.
func (c *openCalls) again() (all []batch) {
	c.resent = len(c.open) > 0
	for i := range c.open {
		k := &c.open[i]
		if i == 0 || !c.received(k).Equal(c.received(&c.open[i-1])) {
			all = append(all, batch{received: c.received(k)})
		}
		b := &all[len(all)-1]
		b.frames = append(b.frames, c.frame(k)...)
		k.again = true
	}
	return all
}

// waits reports whether a call for a topic is open that came before a moment.
func (c *openCalls) waits(topic string, before, now time.Time) bool {
	for i := range c.open {
		var p protocol.Call
		if k := &c.open[i]; c.received(k).Before(before) && p.Parse(c.frame(k)[protocol.LengthSize:]) && string(p.Topic) == topic {
			return true
		}
	}
	return slices.ContainsFunc(c.twice, func(k closedCall) bool {
		return k.topic == topic && k.received.Before(before) && now.Before(k.awaited)
	})
}

// expire gives up the calls that are older than limit. It reports whether one of the others is suspiciously old, once for each call.
// That includes a call that has followed its player to a new owner, because it may have been lost on that way too.
func (c *openCalls) expire(now time.Time, limit time.Duration, giveUp func(ref uint64)) (late bool) {
	for len(c.open) > 0 && c.age(now, 0) > limit {
		c.open[0].again = true // an answer may still come, and is not for the client then
		giveUp(c.open[0].ref)
		p, _ := protocol.ParseCall(c.frame(&c.open[0])[protocol.LengthSize:])
		topic := string(p.Topic[:min(len(p.Topic), 256)])
		c.settle(c.open[0].ref)
		last := &c.twice[len(c.twice)-1]
		last.topic, last.awaited = topic, now.Add(retryFor)
	}

	i := slices.IndexFunc(c.open, func(o call) bool { return !o.late })
	if i < 0 || c.age(now, i) <= suspicious {
		return false
	}
	for i := range c.open { // all are sent again
		c.open[i].late = true
	}
	return true
}

// age returns for how long call i is open.
func (c *openCalls) age(now time.Time, i int) time.Duration {
	return now.Sub(c.mem.epoch) - c.open[i].since
}

// answered closes the calls that frames answer. It returns the frames that are for the client.
func (c *openCalls) answered(frames []byte) []byte {
	if len(c.open)+len(c.twice) == 0 {
		return frames
	}

	var out []byte // nil until a frame is left out
	at := 0
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		drop := false
		inDoubt := false
		ref, ok := protocol.Ref(frame[protocol.LengthSize:], protocol.KindReply)
		if ok && len(c.open) > 1 && c.open[0].ref == ref && !c.open[0].again { // the usual case, without the search of settle
			c.bytes -= int(c.open[0].size)
			c.open = c.open[1:]
		} else if ok {
			inDoubt = c.resent && c.refusesRepeat(ref, frame)
			drop = c.settle(ref) || inDoubt
		}

		switch {
		case drop && out == nil:
			out = append(make([]byte, 0, len(frames)), frames[:at]...)
		case !drop && out != nil:
			out = append(out, frame...)
		}

		if inDoubt {
			out = protocol.AppendReplyError(out, ref, protocol.CodeUnavailable, "the player's owner is slow", 200)
		}
		at += len(frame)
	}

	if out == nil {
		return frames
	}
	return out
}

// refusesRepeat reports whether a reply says busy to a call that was sent twice. The first one may be running in a slow handler, so the
// client must not conclude that the call was turned away.
func (c *openCalls) refusesRepeat(ref uint64, frame []byte) bool {
	if i := slices.IndexFunc(c.open, func(k call) bool { return k.ref == ref }); i < 0 || !c.open[i].again {
		return false
	}
	r, ok := protocol.ParseReply(frame[protocol.LengthSize:])
	return ok && r.Status == protocol.CodeBusy
}

// settle closes the call ref. It returns true if the client has an answer already.
func (c *openCalls) settle(ref uint64) bool {
	i := slices.IndexFunc(c.open, func(k call) bool { return k.ref == ref })
	if i < 0 {
		return c.closed(ref) >= 0
	}

	if c.open[i].again {
		if len(c.twice) == maxOpen {
			c.twice = slices.Delete(c.twice, 0, 1)
		}
		c.twice = append(c.twice, closedCall{ref: ref, hash: xxhash.Sum64(c.frame(&c.open[i])), received: c.received(&c.open[i])})
	}

	c.bytes -= int(c.open[i].size)
	if i == 0 { // the usual case: answers come in order
		c.open = c.open[1:]
	} else {
		c.open = slices.Delete(c.open, i, i+1)
	}

	c.rest()
	return false
}

// without returns the frames except those whose body is to be left out. It copies them only if there is such a frame.
func without(frames []byte, isLeftOut func(body []byte) bool) []byte {
	var out []byte // nil until a frame is left out
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		switch drop := isLeftOut(frame[protocol.LengthSize:]); {
		case drop && out == nil:
			out = append(make([]byte, 0, len(frames)), frames[:len(frames)-len(rest)-len(frame)]...)
		case !drop && out != nil:
			out = append(out, frame...)
		}
	}

	if out == nil {
		return frames
	}
	return out
}

// received returns when this node first received a call.
func (c *openCalls) received(k *call) time.Time { return c.mem.epoch.Add(k.since - k.early) }

// closed returns the index of a ref in twice, or -1.
func (c *openCalls) closed(ref uint64) int {
	return slices.IndexFunc(c.twice, func(k closedCall) bool { return k.ref == ref })
}

// idle reports whether no call is open or expected again.
func (c *openCalls) idle(now time.Time) bool {
	return len(c.open) == 0 && !slices.ContainsFunc(c.twice, func(k closedCall) bool { return now.Before(k.awaited) })
}
