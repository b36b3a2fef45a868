package listener

import (
	"errors"
	"time"
)

// transport reads and writes the bytes of one connection. The owner, which runs Conn.step, calls read, halfClose and close. write,
// awaitWritable, limitUnsent, inspect and poke may be called from any goroutine that holds Conn.mu, and only before close.
type transport interface {
	// read returns what has arrived. errAgain: nothing now. io.EOF: the client will send no more.
	read(b []byte) (int, error)
	// write writes as much of b as the kernel takes now. To write less than everything is not an error.
	write(b []byte) (int, error)
	// awaitWritable makes somebody call Conn.drain soon, and again each time the kernel can take more, until drain returns true.
	awaitWritable()
	// limitUnsent makes the kernel refuse writes while it has a chunk that it could not send yet. Only Linux does that.
	limitUnsent()
	// poke makes the owner call step soon.
	poke()
	// inspect returns what the kernel knows about the connection.
	inspect() kernelView
	// halfClose tells the client that nothing more will be sent.
	halfClose()
	close()
}

// kernelView is what the kernel knows about a connection, also before all input has been read. It is zero on systems other than Linux.
type kernelView struct {
	hasEnded bool          // the client has closed its sending side
	isGone   bool          // the connection is gone altogether
	silence  time.Duration // since the client's last bytes arrived
}

var (
	errAgain   = errors.New("nothing to read now")
	errStopped = errors.New("stopped")
)

// readBuffer is how much one read takes at most, in bytes.
const readBuffer = 64 << 10

// turn says what the owner has to do after a step.
type turn uint8

const (
	turnWait  turn = iota // wait for the kernel or a poke
	turnAgain             // there may be more to read: continue after the other connections
	turnOver              // the connection is closed
)

// stage is how far the end of a connection has come. Only the owner uses it.
type stage uint8

const (
	stageOpen      stage = iota
	stageAnswering       // the client sends no more but waits for answers
	stageFlushing        // the handler has been told; the outbox and GOAWAY are being written
	stageLingering       // everything is written; the client has a moment to read it
	stageClosed
)

const (
	lingerTime  = time.Second // how long the client may take to read its GOAWAY
	lingerBytes = 64 << 10    // how many bytes it may send meanwhile
)
