package listener

import (
	"bytes"
	"cmp"
	"compress/flate"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/gobwas/httphead"
	"github.com/gobwas/ws/wsflate"

	"gamed/protocol"
)

// This file compresses the messages of WebSockets (RFC 7692). Both sides compress each message by itself, without the context of earlier
// ones. So an idle connection needs no memory for a window, and a message for a whole room is compressed only once.

const (
	deflateMin = 1 << 10 // shorter messages, in bytes, are sent as they are: compressing costs more than it saves
	// A malicious message can inflate a thousandfold, so limiting the read size does not limit how long one connection keeps its reader busy.
	// So a connection's turn ends with the message that reaches this many inflated bytes, and the rest of the read is postponed. Reads have
	// the same limit, so little input has to be buffered.
	inflatedBytesPerTurn = 4 << 10
	minInflatedBytes     = 128 // the minimum charge for a message, which covers the inflater's setup cost
)

// inflation is a WebSocket's decompression state. Only the reader uses it.
type inflation struct {
	bytesInTurn int    // bytes inflated in the current or most recent turn
	postponed   []byte // input that has been read, and waits for the next turn
	behindSince int64  // since when every read has left input postponed, on the server's clock; 0: the last read left none
}

func (c *Conn) allowsCompression() bool { return c.web != nil && c.web.allowsCompression() }

func (c *Conn) hasPostponedInput() bool { return c.web != nil && len(c.web.inflation.postponed) > 0 }

// postponeInput buffers input for the next turn. A client whose input keeps being postponed for rateSustained is disconnected: in a moment
// it can fill the kernel's buffer with compressed messages that take an hour to process.
func (c *Conn) postponeInput(in *readState, input []byte) {
	state := &c.web.inflation
	state.behindSince = cmp.Or(state.behindSince, in.now)
	if in.now-state.behindSince >= rateSustained {
		in.stopWithGoaway(protocol.CodeRateLimited, "more compressed messages than the server could read for ten seconds")
		return
	}
	state.postponed = append(state.postponed, input...)
}

// handlePostponedInput resumes where the last turn stopped. After an error, nothing more is read.
func (c *Conn) handlePostponedInput() error {
	input := c.web.inflation.postponed
	c.web.inflation.postponed = nil

	in := &readState{now: c.srv.clock.now()}
	c.handleWebSocketInput(in, input)
	if !c.flushRepliesAfterRead(in) {
		return errStopped
	}
	return nil
}

var (
	deflaters = sync.Pool{New: func() any {
		w, _ := flate.NewWriter(nil, flate.BestSpeed) // the only error is a wrong level
		return w
	}}
	inflaters = sync.Pool{New: func() any {
		return wsflate.NewReader(nil, func(r io.Reader) wsflate.Decompressor { return reusableInflater{flate.NewReader(r)} })
	}}
)

// reusableInflater is a wsflate.ReadResetter. Without that method, each message would allocate a window of 32 KiB.
type reusableInflater struct{ io.ReadCloser }

func (r reusableInflater) Reset(src io.Reader) {
	_ = r.ReadCloser.(flate.Resetter).Reset(src, nil) // it never fails
}

// inflate appends the decompressed message to dst. It stops at limit plus one byte, so that the caller sees a message that is too long.
func inflate(dst, b []byte, limit int) ([]byte, error) {
	r := inflaters.Get().(*wsflate.Reader)
	defer inflaters.Put(r)
	r.Reset(bytes.NewReader(b))
	out := bytes.NewBuffer(dst)
	_, err := out.ReadFrom(io.LimitReader(r, int64(limit)+1))
	return out.Bytes(), err
}

// negotiateDeflate accepts an offer to compress. window is the farthest that the server's messages may refer back, in bytes; 0: the offer
// is declined.
func negotiateDeflate(offer httphead.Option) (answer httphead.Option, window int) {
	var offered wsflate.Parameters
	if string(offer.Name) != wsflate.ExtensionName || offered.Parse(offer) != nil {
		return answer, 0
	}
	agreed := wsflate.Parameters{ServerNoContextTakeover: true, ClientNoContextTakeover: true,
		ServerMaxWindowBits: offered.ServerMaxWindowBits}
	if bits := offered.ServerMaxWindowBits; bits.Defined() && bits.Bytes() < wsflate.MaxLZ77WindowSize {
		return agreed.Option(), bits.Bytes()
	}
	return agreed.Option(), unlimitedWindow
}

// unlimitedWindow is the window of a client that sets no limit.
const unlimitedWindow = math.MaxInt32

// deflate appends the compressed message to dst.
//
// The window of compress/flate cannot be set. So each piece of the window's size is compressed by itself, and refers to nothing before it.
func deflate(dst, message []byte, windowBytes int) []byte {
	w := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(w)

	out := bytes.NewBuffer(dst)
	for piece := range slices.Chunk(message, windowBytes) {
		w.Reset(out)
		_, _ = w.Write(piece) // a bytes.Buffer does not fail
		_ = w.Flush()
	}
	return bytes.TrimSuffix(out.Bytes(), []byte{0, 0, 0xff, 0xff}) // RFC 7692, section 7.2.1
}
