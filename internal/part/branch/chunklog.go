package branch

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"gamed/internal/base/knob"
	"gamed/internal/part"
)

const maxMessageBytes = 1 << 20

// maxChunks limits a log. Beyond it, a lagging follower gets a snapshot (entry log), or durable messages wait (report log).
var maxChunks = knob.New("branch: chunks in a log", 128, 4)

// chunkBytes limits a chunk, and a batch of them. A client's frame may have 64 KiB.
var chunkBytes = knob.New("branch: bytes in a chunk", 48<<10, 256)

// chunkLog is a log of messages, split into chunks. A reader's position is the id of the last chunk that it has received. Ids are random.
// With sequence numbers, a writer rolled back by a power cut would reuse ids for different messages, undetected.
type chunkLog struct {
	Start int64   // the position before the oldest chunk
	IDs   []int64 `msgpack:",omitempty"`
}

type chunk struct {
	Bytes  []byte
	IsLast bool // the last chunk of its message
}

// logPosition is a reader's position in a chunk log. It is opaque to the bridges that relay it between clusters.
type logPosition struct {
	After int64
	// Island and Origin identify the island. They are set in every position and batch that is relayed between clusters.
	Island string `msgpack:",omitempty"`
	Origin int64  `msgpack:",omitempty"`

	Payout *part.Payout `msgpack:",omitempty"` // the IslandPayout of that cluster's head; nil if it runs gamed 0.2
}

// chunkBatch holds the chunks that follow a position in a log. A reader that is no longer at that position ignores the batch.
type chunkBatch struct {
	logPosition
	Until     int64
	Chunks    []chunk `msgpack:",omitempty"`
	IsRestart bool    `msgpack:",omitempty"` // the log lacks the reader's position, so messages are missing before Chunks
	SentAt    int64   `msgpack:",omitempty"` // between clusters: the writer's time, in Unix nanoseconds
	Received  *int64  `msgpack:",omitempty"` // to a branch: the writer's position in the branch's log; nil if it runs gamed 0.5
}

func chunkKey(id int64) string { return strconv.FormatInt(id, 36) }

func (f *chunkLog) endPosition() int64 {
	if len(f.IDs) == 0 {
		return f.Start
	}
	return f.IDs[len(f.IDs)-1]
}

// countChunksUpTo returns the number of chunks up to a position.
func (f *chunkLog) countChunksUpTo(position int64) (n int, isKnown bool) {
	n = slices.Index(f.IDs, position) + 1
	return n, n > 0 || position == f.Start
}

func (f *chunkLog) appendMessage(c *part.Context, message []byte) {
	if len(message) > maxMessageBytes {
		panic(fmt.Sprintf("game: a cue has %d bytes, the limit is %d: keep large state in tables", len(message), maxMessageBytes))
	}
	for piece := range slices.Chunk(message, chunkBytes.Value()) {
		message = message[len(piece):]
		f.IDs = append(f.IDs, newID(c))
		saveToTable(c, chunksTable, chunkKey(f.endPosition()), chunk{piece, len(message) == 0})
	}
}

// dropOldestChunks discards the n oldest chunks.
func (f *chunkLog) dropOldestChunks(c *part.Context, n int) {
	for ; n > 0; n-- {
		f.Start = f.IDs[0]
		f.IDs = f.IDs[1:]
		c.Entries.Delete(chunksTable, chunkKey(f.Start))
	}
}

// dropAckedChunks discards the chunks that the log's only reader has received, but never half a message: a reader whose position is unknown
// restarts at the oldest chunk, which must therefore begin a message.
func (f *chunkLog) dropAckedChunks(c *part.Context, ackedPosition int64) {
	if last, _ := loadFromTable[chunk](c, chunksTable, chunkKey(ackedPosition)); last.IsLast {
		n, _ := f.countChunksUpTo(ackedPosition)
		f.dropOldestChunks(c, n)
	}
}

// readBatch returns the batch for a reader. If the log does not have its position, restartPosition says where it continues.
func (f *chunkLog) readBatch(c *part.Context, at logPosition, restartPosition func() int64) chunkBatch {
	b := chunkBatch{logPosition: at, Until: at.After}
	first, isKnown := f.countChunksUpTo(at.After)
	if !isKnown {
		b.Until = restartPosition()
		b.IsRestart = true
		first, _ = f.countChunksUpTo(b.Until)
	}

	size := 0
	for _, id := range f.IDs[first:] {
		next, _ := loadFromTable[chunk](c, chunksTable, chunkKey(id))
		size += len(next.Bytes)
		if chunkBytes.IsExceeded(size) {
			break
		}
		b.Until = id
		b.Chunks = append(b.Chunks, next)
	}
	return b
}

// receiveChunks reads a batch of a peer's log, and calls handle for each complete message.
func receiveChunks[T any](c *part.Context, peerName string, p *peer, b *chunkBatch, handle func(T) error) error {
	if b.After != p.Received {
		return nil
	}

	var message []byte
	if begun, ok := c.Entries.Get(partialsTable, peerName); ok && !b.IsRestart {
		message = slices.Clone(begun.Value)
	}

	for _, next := range b.Chunks {
		message = append(message, next.Bytes...)
		if len(message) > maxMessageBytes {
			return errors.New("a message between a show's lead and its branches exceeds the limit of 1 MiB")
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

	p.Received = b.Until
	if len(message) > 0 {
		c.Entries.Put(partialsTable, part.Entry{Key: peerName, Value: message})
	} else {
		c.Entries.Delete(partialsTable, peerName)
	}
	return nil
}
