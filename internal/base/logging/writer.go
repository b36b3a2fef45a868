// Package logging keeps a slow log from blocking a node. A node writes its log to standard error, and its reader (journald, a
// container's log driver, a terminal) may stop reading or go away. A plain write would then block the goroutine that logs, and with
// it failovers and players.
//
//	w := logging.NewWriter(os.Stderr)
//	log := slog.New(slog.NewTextHandler(w, nil))
//	defer w.Close(time.Second)
package logging

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"gamed/internal/base/wait"
)

// maxQueueBytes is how much text may wait for the reader. A node under load logs some 10 KiB a second, so that a reader may pause for
// more than a minute before lines are lost.
const maxQueueBytes = 1 << 20

// Writer is an io.Writer that never blocks and never fails. One goroutine writes to the real destination. When that does not keep up, whole
// lines are dropped and counted; a line that says how many follows once the destination accepts text again. It is safe for concurrent use.
type Writer struct {
	dest    io.Writer
	wake    chan struct{} // capacity 1
	drained chan struct{} // closed when the goroutine has written everything after Close

	mu              sync.Mutex // guards what follows
	queue           []byte
	unreportedDrops uint64 // lines dropped since the last one that was queued
	dropped         uint64
	isClosed        bool
}

// NewWriter starts the goroutine that writes to w.
func NewWriter(w io.Writer) *Writer {
	l := &Writer{dest: w, wake: make(chan struct{}, 1), drained: make(chan struct{})}
	go l.run()
	return l
}

// Write queues a copy of p, one line or more. It always reports success: there is nobody to tell, and slog ignores the error.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock() // also covers the wake-up, which must not send on the channel that Close has closed

	if w.isClosed || len(w.queue)+len(p) > maxQueueBytes {
		w.unreportedDrops++
		w.dropped++
		return len(p), nil
	}

	if w.unreportedDrops > 0 {
		w.queue = fmt.Appendf(w.queue, "gamed: %d log lines were dropped here: nobody read the log\n", w.unreportedDrops)
		w.unreportedDrops = 0
	}

	w.queue = append(w.queue, p...)
	wait.TrySignal(w.wake)
	return len(p), nil
}

// Dropped counts the lines that were lost, because nobody read them or because the destination refused them.
func (w *Writer) Dropped() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dropped
}

// Close waits until all lines are written, for at most the timeout: a stuck reader must not keep a node from exiting. Lines that come later
// are dropped.
func (w *Writer) Close(timeout time.Duration) {
	w.mu.Lock()
	first := !w.isClosed
	w.isClosed = true
	w.mu.Unlock()

	if first {
		close(w.wake)
	}
	select {
	case <-w.drained:
	case <-time.After(timeout):
	}
}

func (w *Writer) run() {
	defer close(w.drained)

	var batch []byte
	for open := true; open; {
		_, open = <-w.wake
		w.mu.Lock()
		batch, w.queue = w.queue, batch[:0]
		w.mu.Unlock()
		if len(batch) == 0 {
			continue
		}
		// An error means that this text is lost (the reader is gone, the disk is full). The next lines may succeed.
		if _, err := w.dest.Write(batch); err != nil {
			w.mu.Lock()
			w.dropped += uint64(bytes.Count(batch, []byte("\n")))
			w.mu.Unlock()
		}
	}
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w any) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(info, null)
}
