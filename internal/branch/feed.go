package branch

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"gamed/internal/part"
)

const (
	chunkBytes = 48 << 10 // a client's frame may have 64 KiB
	maxChunks  = 128      // of cues: a follower that is further behind gets a keyframe. Of reports: letters have to wait
	maxMessage = 1 << 20
)

// feed is a log of messages, cut into chunks. A reader's position is the id of the last chunk that it has taken. Ids are random. With
// numbers, a writer that a power cut has set back would use the same ones again for other messages, and nobody would notice.
type feed struct {
	Start int64   // the position before the oldest chunk
	IDs   []int64 `msgpack:",omitempty"`
}

type chunk struct {
	Bytes  []byte
	IsLast bool // of its message
}

// position is where a reader is. A bridge does not look into it.
type position struct {
	After int64
	// These name the island, in all that a bridge carries.
	Island string `msgpack:",omitempty"`
	Origin int64  `msgpack:",omitempty"`
}

// batch is what follows a position. A reader that is elsewhere by now ignores it.
type batch struct {
	position
	Until     int64
	Chunks    []chunk `msgpack:",omitempty"`
	IsRestart bool    `msgpack:",omitempty"` // the feed does not have the position, so messages are missing before these
}

func chunkKey(id int64) string { return strconv.FormatInt(id, 36) }

func (f *feed) end() int64 {
	if len(f.IDs) == 0 {
		return f.Start
	}
	return f.IDs[len(f.IDs)-1]
}

// index returns the number of chunks up to a position.
func (f *feed) index(at int64) (n int, isKnown bool) {
	n = slices.Index(f.IDs, at) + 1
	return n, n > 0 || at == f.Start
}

func (f *feed) add(c *part.Context, message []byte) {
	if len(message) > maxMessage {
		panic(fmt.Sprintf("game: a cue has %d bytes, the limit is %d: keep large state in tables", len(message), maxMessage))
	}
	for piece := range slices.Chunk(message, chunkBytes) {
		message = message[len(piece):]
		f.IDs = append(f.IDs, newID(c))
		store(c, chunksTable, chunkKey(f.end()), chunk{piece, len(message) == 0})
	}
}

// drop forgets the n oldest chunks.
func (f *feed) drop(c *part.Context, n int) {
	for ; n > 0; n-- {
		f.Start = f.IDs[0]
		f.IDs = f.IDs[1:]
		c.Entries.Delete(chunksTable, chunkKey(f.Start))
	}
}

// confirm forgets what the only reader has taken, but never half a message: a restart begins at the oldest chunk.
func (f *feed) confirm(c *part.Context, at int64) {
	if last, _ := load[chunk](c, chunksTable, chunkKey(at)); last.IsLast {
		n, _ := f.index(at)
		f.drop(c, n)
	}
}

// read returns the batch for a reader. If the feed does not have its position, restart says where it goes on.
func (f *feed) read(c *part.Context, at position, restart func() int64) batch {
	b := batch{position: at, Until: at.After}
	first, isKnown := f.index(at.After)
	if !isKnown {
		b.Until = restart()
		b.IsRestart = true
		first, _ = f.index(b.Until)
	}

	size := 0
	for _, id := range f.IDs[first:] {
		next, _ := load[chunk](c, chunksTable, chunkKey(id))
		size += len(next.Bytes)
		if size > chunkBytes {
			break
		}
		b.Until = id
		b.Chunks = append(b.Chunks, next)
	}
	return b
}

// take reads a batch of a peer's feed, and calls handle for each message that is whole.
func take[T any](c *part.Context, name string, p *peer, b *batch, handle func(T) error) error {
	if b.After != p.Taken {
		return nil
	}

	var message []byte
	if begun, ok := c.Entries.Get(partialsTable, name); ok && !b.IsRestart {
		message = slices.Clone(begun.Value)
	}

	for _, next := range b.Chunks {
		message = append(message, next.Bytes...)
		if len(message) > maxMessage {
			return errors.New("a message of the feed is too long")
		} else if !next.IsLast {
			continue
		}
		v, err := decode[T](message)
		if err != nil {
			return err
		} else if err := handle(v); err != nil {
			return err
		}
		message = nil
	}

	p.Taken = b.Until
	if len(message) > 0 {
		c.Entries.Put(partialsTable, part.Entry{Key: name, Value: message})
	} else {
		c.Entries.Delete(partialsTable, name)
	}
	return nil
}
