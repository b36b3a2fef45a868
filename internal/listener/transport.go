package listener

import (
	"errors"
	"time"
)

// transport reads and writes the bytes of one connection. The reader, which runs Conn.serveOnce, calls read, closeWrite and close. write,
// flushWhenWritable, limitUnsentBytes, queryTCPState, hasUnreadInput and wakeReader may be called from any goroutine that holds Conn.mu,
// and only before close.
type transport interface {
	// read returns what has arrived. errAgain: nothing now. io.EOF: the client will send no more.
	read(b []byte) (int, error)
	// write writes as much of b as the kernel takes now. To write less than everything is not an error.
	write(b []byte) (int, error)
	// flushWhenWritable arranges for Conn.flushSendQueue to be called soon, and again each time the kernel can take more, until it returns
	// true.
	flushWhenWritable()
	// limitUnsentBytes makes the kernel refuse writes while it holds about chunkSize bytes that it could not send yet. Only Linux does that.
	limitUnsentBytes()
	// wakeReader makes the reader call serveOnce soon.
	wakeReader()
	// queryTCPState returns what the kernel knows about the connection.
	queryTCPState() tcpState
	// hasUnreadInput reports whether the kernel holds input. Only Linux knows that.
	hasUnreadInput() bool
	// discardUnsentOnClose makes close reset the connection, so that the kernel frees what it could not send. Only Linux does that.
	discardUnsentOnClose()
	// closeWrite tells the client that nothing more will be sent.
	closeWrite()
	close()
}

// tcpState is what the kernel knows about a connection, also before all input has been read. It is zero on systems other than Linux.
type tcpState struct {
	hasPeerClosed bool          // the client has closed its sending side
	isGone        bool          // the connection is gone altogether
	silence       time.Duration // time since the client's last bytes arrived
	unsentBytes   int           // bytes that the kernel has accepted but not sent yet
	ackedBytes    uint64        // bytes that the client's machine has acknowledged
}

var (
	errAgain   = errors.New("nothing to read now")
	errStopped = errors.New("stopped")
)

// readBufferSize is how much one read takes at most, in bytes.
const readBufferSize = 64 << 10

// serveResult says what the reader has to do after Conn.serveOnce.
type serveResult uint8

const (
	serveWait   serveResult = iota // wait for the kernel or a wake-up
	serveAgain                     // there may be more to read: continue after the other connections
	serveClosed                    // the connection is closed
)

// closeStage tracks the progress of closing a connection. Only the reader uses it.
type closeStage uint8

const (
	stageOpen            closeStage = iota
	stageAwaitingReplies            // the client sends no more but waits for replies
	stageFlushing                   // the handler has been told; the send queue and GOAWAY are being written
	stageLingering                  // everything is written; the client has a moment to read it
	stageClosed
)

const (
	lingerTime  = time.Second // how long the client may take to read its GOAWAY
	lingerBytes = 64 << 10    // how many bytes it may send meanwhile
)
