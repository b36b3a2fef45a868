package subprocess

import (
	"bytes"
	"io"
	"strings"
	"sync"
)

// tailBytes is how much of a node's log is kept in memory.
const tailBytes = 1 << 20

// logTail keeps the end of a log and counts its lines of level error. It may be used from any goroutine.
type logTail struct {
	copyTo io.Writer // gets a copy of everything; nil: no copy

	mu          sync.Mutex // guards the fields below
	buf         []byte
	partialLine []byte
	errorCount  int
}

// Write implements io.Writer. It never fails, because a full disk must not stop the node.
func (t *logTail) Write(p []byte) (int, error) {
	if t.copyTo != nil {
		_, _ = t.copyTo.Write(p) // an error does not matter: the copy is only for people
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.buf = append(t.buf, p...)
	if len(t.buf) > 2*tailBytes {
		t.buf = append(t.buf[:0], t.buf[len(t.buf)-tailBytes:]...)
	}

	lines := bytes.Split(append(t.partialLine, p...), []byte("\n"))
	for _, line := range lines[:len(lines)-1] {
		if bytes.Contains(line, []byte("level=ERROR")) || bytes.HasPrefix(line, []byte("panic:")) {
			t.errorCount++
		}
	}

	t.partialLine = lines[len(lines)-1]
	if len(t.partialLine) > tailBytes {
		t.partialLine = nil
	}
	return len(p), nil
}

func (t *logTail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.buf)
}

// lastLines returns the last n lines.
func (t *logTail) lastLines(n int) string {
	lines := strings.Split(strings.TrimRight(t.String(), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

func (t *logTail) errorLineCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.errorCount
}
