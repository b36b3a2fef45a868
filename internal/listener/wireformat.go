package listener

import (
	"bytes"
	"hash/maphash"
	"math/bits"
	"sync"

	"github.com/gobwas/ws"

	"gamed/internal/wire"
)

// wireFormat is everything that decides which bytes a client gets for a frame.
type wireFormat struct {
	dialect dialect // dialectJSON, dialectWebJSON or dialectWebBinary
	window  int     // the deflate window in bytes; 0: no compression
}

// appendFrame converts the body of a binary frame, and appends the result.
func (f wireFormat) appendFrame(dst, body []byte) (_ []byte, err error) {
	if f.dialect == dialectJSON {
		return wire.FrameToJSON(dst, body)
	}
	if f.dialect == dialectWebBinary {
		return f.appendMessage(dst, ws.OpBinary, body), nil
	}

	line := getBuffer()
	defer putBuffer(line)
	if line.bytes, err = wire.FrameToJSON(line.bytes, body); err != nil {
		return dst, err
	}
	return f.appendMessage(dst, ws.OpText, line.bytes[:len(line.bytes)-1]), nil
}

// appendMessage appends a WebSocket message. It is compressed if the format allows that and it becomes shorter.
func (f wireFormat) appendMessage(dst []byte, op ws.OpCode, message []byte) []byte {
	if f.compresses(message) {
		compressed := getBuffer()
		defer putBuffer(compressed)
		if compressed.bytes = deflate(compressed.bytes, message, f.window); len(compressed.bytes) < len(message) {
			return appendWebSocketFrame(dst, op, true, compressed.bytes)
		}
	}
	return appendWebSocketFrame(dst, op, false, message)
}

func (f wireFormat) compresses(message []byte) bool {
	return f.window > 0 && len(message) >= deflateMin
}

// isWorthCaching reports whether a frame is expensive to convert, and may go to other clients too.
func (f wireFormat) isWorthCaching(body []byte) bool {
	isPush := len(body) > 1 && body[1] == byte(wire.KindPush)
	return f.compresses(body) || isPush && f.dialect != dialectWebBinary
}

const (
	frameCacheShards = 16
	framesPerShard   = 8
	bytesPerShard    = 256 << 10 // a larger frame is cached alone
)

// frameCache holds recently converted frames, so that a broadcast is converted and compressed once for each wire format. The key is the
// content, so replays and send queues share the entries too. The zero value is ready to use. It is safe for concurrent use.
type frameCache struct {
	shards [frameCacheShards]frameCacheShard
}

var frameCacheSeed = maphash.MakeSeed()

// appendFrame returns the same as format.appendFrame. It holds no lock during a conversion, so cores that miss together each convert.
func (c *frameCache) appendFrame(dst, body []byte, format wireFormat) ([]byte, error) {
	if !format.isWorthCaching(body) {
		return format.appendFrame(dst, body)
	}

	// The formats of a frame go to different shards, so that they do not evict each other.
	offset := uint64(format.dialect) + 3*uint64(bits.Len(uint(format.window))) //nolint:gosec // both are small and not negative
	shard := &c.shards[(maphash.Bytes(frameCacheSeed, body)+offset)%frameCacheShards]
	if out, ok := shard.appendCached(dst, body, format); ok {
		return out, nil
	}

	out, err := format.appendFrame(dst, body)
	if err == nil {
		shard.add(body, format, out[len(dst):])
	}
	return out, err
}

// frameCacheShard is an LRU cache. It reuses its buffers, so that a push for a single player allocates nothing.
type frameCacheShard struct {
	mu     sync.Mutex
	frames [framesPerShard]cachedFrame // the most recently used first
}

type cachedFrame struct {
	format          wireFormat
	body, converted []byte
}

func (s *frameCacheShard) appendCached(dst, body []byte, format wireFormat) (_ []byte, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.frames {
		if f := &s.frames[i]; f.format == format && bytes.Equal(f.body, body) {
			return append(dst, s.moveToFront(i).converted...), true
		}
	}
	return dst, false
}

func (s *frameCacheShard) add(body []byte, format wireFormat, converted []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()

	f := s.moveToFront(framesPerShard - 1)
	*f = cachedFrame{format: format, body: append(f.body[:0], body...), converted: append(f.converted[:0], converted...)}

	size := 0
	for i := range s.frames {
		size += cap(s.frames[i].body) + cap(s.frames[i].converted)
		if i > 0 && size > bytesPerShard {
			s.frames[i] = cachedFrame{}
		}
	}
}

func (s *frameCacheShard) moveToFront(i int) *cachedFrame {
	f := s.frames[i]
	copy(s.frames[1:], s.frames[:i])
	s.frames[0] = f
	return &s.frames[0]
}
