package listener

import (
	"bytes"
	"compress/flate"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gobwas/httphead"
	"github.com/gobwas/ws/wsflate"
)

// This file compresses the messages of WebSockets (RFC 7692). Both sides compress each message by itself, without the context of earlier
// ones. So an idle connection needs no memory for a window, and a message for a whole room is compressed only once.

const (
	deflateMin = 1 << 10 // shorter messages, in bytes, are sent as they are: compressing costs more than it saves
	// so many inflated bytes count as one wasted frame, see maxWastedFrames: a hostile message grows a thousandfold
	inflatedBytesPerWastedFrame = 512
)

var (
	deflaters = sync.Pool{New: func() any {
		w, _ := flate.NewWriter(nil, flate.BestSpeed) // the only error is a wrong level
		return w
	}}
	inflaters = sync.Pool{New: func() any {
		return wsflate.NewReader(nil, func(r io.Reader) wsflate.Decompressor { return flate.NewReader(r) })
	}}
)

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

// deflateCache remembers the last compressed message: a push to a room goes to many clients, one after the other.
type deflateCache struct {
	last atomic.Pointer[deflatedMessage]
}

type deflatedMessage struct {
	plain, compressed []byte
	window            int
}

// compress deflates message. The result is shared with later callers. It is empty if the message does not become shorter.
//
// The window of compress/flate cannot be set. So each piece of the window's size is compressed by itself, and refers to nothing before it.
func (c *deflateCache) compress(message []byte, windowBytes int) []byte {
	if l := c.last.Load(); l != nil && l.window == windowBytes && bytes.Equal(l.plain, message) {
		return l.compressed
	}

	w := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(w)

	var out bytes.Buffer
	for piece := range slices.Chunk(message, windowBytes) {
		w.Reset(&out)
		_, _ = w.Write(piece) // a bytes.Buffer does not fail
		_ = w.Flush()
	}

	compressed := bytes.TrimSuffix(out.Bytes(), []byte{0, 0, 0xff, 0xff}) // RFC 7692, section 7.2.1
	if len(compressed) >= len(message) {
		compressed = nil
	}

	c.last.Store(&deflatedMessage{plain: bytes.Clone(message), compressed: compressed, window: windowBytes})
	return compressed
}
