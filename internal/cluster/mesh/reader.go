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

// frameReader splits the bytes of one lane into frames. Only the lane's reading goroutine uses it.
type frameReader struct {
	lane       *lane
	pooled     *[]byte
	buf        []byte
	from       int // position of the first byte that was not handled yet
	to         int // position after the last byte that was read
	smallReads int // number of reads in a row that did not need a large buffer
	message    envelope.Envelope
	batch      []strandedEnvelope // the last envelopes of a large read, which have a strand and are not delivered yet
}

type strandedEnvelope struct {
	envelope.Envelope
	strand uint64
}

const (
	largeRead                = 512 // bytes
	minEnvelopesPerGoroutine = 4   // envelopes that are worth a goroutine
	maxBatch                 = 512
)

// readLoop is the lane's reading goroutine. It closes the link when the connection closes or when a frame is malformed.
func (l *lane) readLoop() {
	pooled := readBuffers.Get().(*[]byte)
	defer readBuffers.Put(pooled)
	r := &frameReader{lane: l, pooled: pooled, buf: *pooled}
	if l.nonblocking == nil || l.kind == Control { // the control lane must see the end of the link at once
		r.readAvailable()
	} else if err := l.nonblocking.readOnReadiness(r.readAvailable, r.hasPartialFrame); err != nil {
		l.link.close(closeReasonOf(err), err)
	}
}

func (r *frameReader) hasPartialFrame() bool { return r.from < r.to }

// readAvailable reads until the link closes, or the connection has nothing more at the moment.
func (r *frameReader) readAvailable() (isLinkClosed bool) {
	for a := r.lane; !a.link.isClosing(); {
		n, err := a.conn.Read(r.buf[r.to:])
		if n > 0 {
			r.to += n
			now := a.link.mesh.sinceStart()
			a.lastReadAt.Store(int64(now))
			a.metrics.bytesIn.Add(float64(n))
			a.metrics.reads.Inc()
			a.isInCallback.Store(true)
			frameErr := r.handleBufferedFrames()
			a.isInCallback.Store(false)
			if frameErr != nil {
				a.link.close(ClosedBadFrame, frameErr)
			}
		}

		if errors.Is(err, syscall.EAGAIN) {
			return false
		}
		if err != nil {
			a.link.close(closeReasonOf(err), err)
		}
	}
	return true
}

// handleBufferedFrames handles all complete frames, and makes room for the next read.
func (r *frameReader) handleBufferedFrames() error {
	link := r.lane.link
	frames := 0
	need := headerSize
	isLarge := r.to-r.from >= largeRead && link.mesh.cores > 1
	var frameErr error
	for r.to-r.from >= headerSize && !link.isClosing() {
		n, err := frameLen(r.buf[r.from:], envelope.MaxSize)
		if err != nil {
			frameErr = err
			break
		}

		need = headerSize + n
		if r.to-r.from < need {
			break
		}

		body := r.buf[r.from+headerSize : r.from+need]
		r.from += need
		need = headerSize

		if body[0] < frameLink {
			frameErr = r.lane.handleHeartbeatFrame(body)
		} else if frameErr = r.message.Decode(body); frameErr == nil {
			frames++
			r.deliverOrBatch(isLarge)
		}

		if errors.Is(frameErr, envelope.ErrKind) { // the peer has a newer version
			frameErr = nil
		}
		if frameErr != nil {
			frameErr = fmt.Errorf("%w: %w", errFrame, frameErr)
			break
		}
	}

	r.deliverBatch()
	r.message = envelope.Envelope{}
	if frames > 0 {
		r.lane.metrics.framesIn.Add(float64(frames))
	}

	r.resizeBuffer(need)
	return frameErr
}

// deliverOrBatch delivers the envelope that was just decoded, or adds it to the batch.
func (r *frameReader) deliverOrBatch(mayBatch bool) {
	if mayBatch {
		if strand, ok := r.lane.link.mesh.opt.Strand(&r.message); ok {
			r.batch = append(r.batch, strandedEnvelope{r.message, strand})
			if len(r.batch) == maxBatch {
				r.deliverBatch()
			}
			return
		}
	}

	r.deliverBatch()
	r.deliver(&r.message)
}

func (r *frameReader) deliver(e *envelope.Envelope) {
	r.lane.link.mesh.opt.Receive(r.lane.link.id, r.lane.kind, e)
}

// deliverBatch spreads a large batch over the cores, and waits for them. Receiving includes applying changes and writing to players'
// sockets. If the reader did all that, a node with two peers could use only a few cores.
func (r *frameReader) deliverBatch() {
	if shardCount := uint64(min(r.lane.link.mesh.cores, len(r.batch)/minEnvelopesPerGoroutine)); shardCount > 1 {
		var all sync.WaitGroup
		for shardIndex := range shardCount {
			all.Go(func() { r.deliverBatchShard(shardIndex, shardCount) })
		}
		all.Wait()
	} else {
		r.deliverBatchShard(0, 1)
	}

	clear(r.batch)
	r.batch = r.batch[:0]
}

func (r *frameReader) deliverBatchShard(shardIndex, shardCount uint64) {
	for i := range r.batch {
		if s := &r.batch[i]; s.strand%shardCount == shardIndex {
			r.deliver(&s.Envelope)
		}
	}
}

// resizeBuffer makes space for a frame of frameSize bytes. The buffer only doubles as bytes arrive. So a peer cannot make this node
// allocate memory just by announcing a large frame.
func (r *frameReader) resizeBuffer(frameSize int) {
	if r.from > 0 {
		r.to = copy(r.buf, r.buf[r.from:r.to])
		r.from = 0
	}

	if len(r.buf) > readBuffer {
		r.smallReads++
		if frameSize > readBuffer {
			r.smallReads = 0
		} else if r.smallReads > shrinkAfter && r.to < readBuffer {
			r.smallReads = 0
			copy(*r.pooled, r.buf[:r.to])
			r.buf = *r.pooled
		}
	}

	if r.to == len(r.buf) {
		grown := make([]byte, min(2*len(r.buf), max(headerSize+envelope.MaxSize, readBuffer)))
		copy(grown, r.buf)
		r.buf = grown
	}
}

// handleHeartbeatFrame handles a ping or a pong.
func (l *lane) handleHeartbeatFrame(body []byte) error {
	f := newFieldReader(body)
	m := l.link.mesh
	switch body[0] {
	case framePing:
		seq := f.readUint(maxUint)
		state := f.readBytes(MaxState)
		if f.isBad {
			return errFrame
		}

		var own []byte
		if l.kind == Control {
			own = m.localStatePayload()
		}

		l.enqueueHeartbeat(func(b []byte) []byte { return appendPong(b, seq, own) })
		if l.kind == Control {
			l.link.mu.Lock()
			l.link.latestState = append(l.link.latestState[:0], state...)
			l.link.mu.Unlock()
			m.opt.OnPeerState(l.link.id, state)
		}
		return nil
	case framePong:
		seq := f.readUint(maxUint)
		var state []byte
		if f.remaining > 0 {
			state = f.readBytes(MaxState)
		}
		if f.isBad {
			return errFrame
		}
		if sent, ok := l.recordPong(seq, m.sinceStart()); ok && l.kind == Control && len(state) > 0 {
			m.opt.OnHeartbeatAck(l.link.id, state, m.started.Add(sent))
		}
		return nil
	}

	if body[0] >= frameUnknown {
		envelope.UnknownKinds.Add(1)
		return envelope.ErrKind
	}
	return fmt.Errorf("type %d", body[0])
}
