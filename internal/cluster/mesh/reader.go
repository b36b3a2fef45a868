package mesh

import (
	"errors"
	"fmt"
	"sync"
	"syscall"

	"gamed/internal/envelope"
)

const readBuffer = 64 << 10

var readBuffers = sync.Pool{New: func() any { b := make([]byte, readBuffer); return &b }}

// reader splits the bytes of one lane into frames. Only the lane's reading goroutine uses it.
type reader struct {
	lane    *lane
	pooled  *[]byte
	buf     []byte
	from    int // position of the first byte that was not handled yet
	to      int // position after the last byte that was read
	lull    int // number of reads in a row that did not need a large buffer
	message envelope.Envelope
	run     []stranded // the last envelopes of a large read, which have a strand and are not delivered yet
}

type stranded struct {
	envelope.Envelope
	strand uint64
}

const (
	largeRead = 512 // bytes
	minShare  = 4   // envelopes that are worth a goroutine
	maxRun    = 512
)

// read is the lane's reading goroutine. It ends the link when the connection ends or when a frame is malformed.
func (a *lane) read() {
	pooled := readBuffers.Get().(*[]byte)
	defer readBuffers.Put(pooled)
	r := &reader{lane: a, pooled: pooled, buf: *pooled}
	if a.hasty == nil || a.which == Control { // the control lane must see the end of the link at once
		r.drain()
	} else if err := a.hasty.whenReadable(r.drain, r.isInFrame); err != nil {
		a.link.close(closeOf(err), err)
	}
}

func (r *reader) isInFrame() bool { return r.from < r.to }

// drain reads until the link ends, or the connection has nothing more at the moment.
func (r *reader) drain() (isOver bool) {
	for a := r.lane; !a.link.dead(); {
		n, err := a.conn.Read(r.buf[r.to:])
		if n > 0 {
			r.to += n
			now := a.link.mesh.now()
			a.heard.Store(int64(now))
			a.metrics.bytesIn.Add(float64(n))
			a.metrics.reads.Inc()
			a.busy.Store(true)
			bad := r.walk()
			a.busy.Store(false)
			if bad != nil {
				a.link.close(ClosedBadFrame, bad)
			}
		}

		if errors.Is(err, syscall.EAGAIN) {
			return false
		}
		if err != nil {
			a.link.close(closeOf(err), err)
		}
	}
	return true
}

// walk handles all complete frames, and makes room for the next read.
func (r *reader) walk() error {
	link := r.lane.link
	frames := 0
	need := header
	isLarge := r.to-r.from >= largeRead && link.mesh.cores > 1
	var bad error
	for r.to-r.from >= header && !link.dead() {
		n, err := frameLen(r.buf[r.from:], envelope.MaxSize)
		if err != nil {
			bad = err
			break
		}

		need = header + n
		if r.to-r.from < need {
			break
		}

		body := r.buf[r.from+header : r.from+need]
		r.from += need
		need = header

		if body[0] < frameLink {
			bad = r.lane.linkFrame(body)
		} else if bad = r.message.Decode(body); bad == nil {
			frames++
			r.take(isLarge)
		}

		if errors.Is(bad, envelope.ErrKind) { // the peer has a newer version
			bad = nil
		}
		if bad != nil {
			bad = fmt.Errorf("%w: %w", errFrame, bad)
			break
		}
	}

	r.deliverRun()
	r.message = envelope.Envelope{}
	if frames > 0 {
		r.lane.metrics.framesIn.Add(float64(frames))
	}

	r.room(need)
	return bad
}

// take delivers the envelope that was just decoded, or adds it to the run.
func (r *reader) take(mayWait bool) {
	if mayWait {
		if strand, ok := r.lane.link.mesh.opt.Strand(&r.message); ok {
			r.run = append(r.run, stranded{r.message, strand})
			if len(r.run) == maxRun {
				r.deliverRun()
			}
			return
		}
	}

	r.deliverRun()
	r.deliver(&r.message)
}

func (r *reader) deliver(e *envelope.Envelope) {
	r.lane.link.mesh.opt.Receive(r.lane.link.id, r.lane.which, e)
}

// deliverRun spreads a long run over the cores, and waits for them. Receiving includes applying changes and writing to players' sockets.
// If the reader did all that, a node with two peers could use only a few cores.
func (r *reader) deliverRun() {
	if shares := uint64(min(r.lane.link.mesh.cores, len(r.run)/minShare)); shares > 1 {
		var all sync.WaitGroup
		for share := range shares {
			all.Go(func() { r.deliverShare(share, shares) })
		}
		all.Wait()
	} else {
		r.deliverShare(0, 1)
	}

	clear(r.run)
	r.run = r.run[:0]
}

func (r *reader) deliverShare(share, shares uint64) {
	for i := range r.run {
		if s := &r.run[i]; s.strand%shares == share {
			r.deliver(&s.Envelope)
		}
	}
}

// room makes space for a frame of need bytes. The buffer only doubles as bytes arrive. So a peer cannot make this node allocate memory just
// by announcing a large frame.
func (r *reader) room(need int) {
	if r.from > 0 {
		r.to = copy(r.buf, r.buf[r.from:r.to])
		r.from = 0
	}

	if len(r.buf) > readBuffer {
		if need > readBuffer {
			r.lull = 0
		} else if r.lull++; r.lull > maxLull && r.to < readBuffer {
			r.lull = 0
			copy(*r.pooled, r.buf[:r.to])
			r.buf = *r.pooled
		}
	}

	if r.to == len(r.buf) {
		grown := make([]byte, min(2*len(r.buf), max(header+envelope.MaxSize, readBuffer)))
		copy(grown, r.buf)
		r.buf = grown
	}
}

// linkFrame handles a ping or a pong.
func (a *lane) linkFrame(body []byte) error {
	f := openFrame(body)
	m := a.link.mesh
	switch body[0] {
	case framePing:
		seq := f.uint(maxUint)
		state := f.bytes(MaxState)
		if f.bad {
			return errFrame
		}

		var own []byte
		if a.which == Control {
			own = m.state()
		}

		a.beat(func(b []byte) []byte { return appendPong(b, seq, own) })
		if a.which == Control {
			a.link.mu.Lock()
			a.link.latest = append(a.link.latest[:0], state...)
			a.link.mu.Unlock()
			m.opt.OnHello(a.link.id, state)
		}
		return nil

	case framePong:
		seq := f.uint(maxUint)
		var state []byte
		if f.left > 0 {
			state = f.bytes(MaxState)
		}
		if f.bad {
			return errFrame
		}
		if sent, ok := a.pong(seq, m.now()); ok && a.which == Control && len(state) > 0 {
			m.opt.OnAnswer(a.link.id, state, m.started.Add(sent))
		}
		return nil
	}

	if body[0] >= frameUnknown {
		envelope.UnknownKinds.Add(1)
		return envelope.ErrKind
	}
	return fmt.Errorf("type %d", body[0])
}
