package child

import (
	"bytes"
	"io"
	"strings"
	"sync"
)

// tailBytes is how much of a node's log is kept in memory.
const tailBytes = 1 << 20

// tail keeps the end of a log and counts its lines of level error. It may be used from any goroutine.
type tail struct {
	copyTo io.Writer // gets a copy of everything; nil: no copy

	mu     sync.Mutex // guards the fields below
	kept   []byte
	line   []byte
	errors int
}

// Write implements io.Writer. It never fails, because a full disk must not stop the node.
func (t *tail) Write(p []byte) (int, error) {
	if t.copyTo != nil {
		_, _ = t.copyTo.Write(p) // an error does not matter: the copy is only for people
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.kept = append(t.kept, p...)
	if len(t.kept) > 2*tailBytes {
		t.kept = append(t.kept[:0], t.kept[len(t.kept)-tailBytes:]...)
	}

	lines := bytes.Split(append(t.line, p...), []byte("\n"))
	for _, line := range lines[:len(lines)-1] {
		if bytes.Contains(line, []byte("level=ERROR")) || bytes.HasPrefix(line, []byte("panic:")) {
			t.errors++
		}
	}

	t.line = lines[len(lines)-1]
	if len(t.line) > tailBytes {
		t.line = nil
	}
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.kept)
}

// last returns the last n lines.
func (t *tail) last(n int) string {
	lines := strings.Split(strings.TrimRight(t.String(), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

func (t *tail) errorLines() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.errors
}
