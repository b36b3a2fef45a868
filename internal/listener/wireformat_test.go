package listener

import (
	"bytes"
	"strings"
	"testing"

	"gamed/internal/wire"
)

func pushBodyOfSize(offset uint64, size int) []byte {
	return wire.AppendPush(nil, "trivia:a", offset, "stage", wire.AppendStr(nil, strings.Repeat("x", size)))[wire.LengthSize:]
}

func (c *frameCache) usage() (frames, size int) {
	for i := range c.shards {
		for _, f := range c.shards[i].frames {
			frames += min(len(f.body), 1)
			size += cap(f.body) + cap(f.converted)
		}
	}
	return frames, size
}

// Two broadcasts go to clients whose formats alternate. Each conversion adds an entry.
func TestFrameCache_ConvertsOncePerFormat(t *testing.T) {
	formats := []wireFormat{
		{dialect: dialectJSON},
		{dialect: dialectWebJSON, window: 512},
		{dialect: dialectWebJSON, window: unlimitedWindow},
		{dialect: dialectWebBinary, window: unlimitedWindow},
	}
	var cache frameCache
	for client := range 20 {
		for offset := range uint64(2) {
			format, body := formats[client%len(formats)], pushBodyOfSize(offset, 2000)
			want, _ := format.appendFrame([]byte{byte(client)}, body)
			got, err := cache.appendFrame([]byte{byte(client)}, body, format)
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%+v: got %q, %v, want %q", format, got, err, want)
			}
			clear(got) // callers reuse their buffers
			clear(body)
		}
	}
	if frames, _ := cache.usage(); frames != 2*len(formats) {
		t.Errorf("%d conversions, want %d", frames, 2*len(formats))
	}
}

func TestFrameCache_BoundsMemory(t *testing.T) {
	var cache frameCache
	for offset := range uint64(200) {
		if _, err := cache.appendFrame(nil, pushBodyOfSize(offset, 50<<10), wireFormat{dialect: dialectJSON}); err != nil {
			t.Fatal(err)
		}
	}
	if _, size := cache.usage(); size == 0 || size > frameCacheShards*bytesPerShard {
		t.Errorf("the cache holds %d bytes, want 1 to %d", size, frameCacheShards*bytesPerShard)
	}
}
