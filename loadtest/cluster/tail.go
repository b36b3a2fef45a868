package cluster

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
	if t.kept = append(t.kept, p...); len(t.kept) > 2*tailBytes {
		t.kept = append(t.kept[:0], t.kept[len(t.kept)-tailBytes:]...)
	}
	t.line = append(t.line, p...)
	for {
		i := bytes.IndexByte(t.line, '\n')
		if i < 0 {
			break
		}
		if bytes.Contains(t.line[:i], []byte("level=ERROR")) || bytes.HasPrefix(t.line, []byte("panic:")) {
			t.errors++
		}
		t.line = t.line[i+1:]
	}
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

// firstLine sends the first line that is written to it to got, and drops the rest.
type firstLine struct {
	got  chan []byte // has room for one line
	line []byte
	done bool
}

// Write implements io.Writer.
func (f *firstLine) Write(p []byte) (int, error) {
	if f.done {
		return len(p), nil
	}
	f.line = append(f.line, p...)
	if i := bytes.IndexByte(f.line, '\n'); i >= 0 {
		f.done = true
		f.got <- f.line[:i]
	}
	return len(p), nil
}
