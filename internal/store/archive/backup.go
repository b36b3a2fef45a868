package archive

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"gamed/internal/store"
)

// Header is the first line of a backup.
type Header struct {
	Format  int       `json:"gamed_backup"`
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"`
	Version string    `json:"version"` // version of the gamed that wrote it
}

// format is the format number that this release writes. The lines of all formats are the same, and only the entities' state differs.
// Format 2 added links, bans and tombstones, and format 3 the record of a login.
const format = 3

var backupFormat = store.Format{Oldest: 1, Written: format}

// Note is a line of a backup that is not an entity. One of its fields is set.
type Note struct {
	Damaged string `json:"damaged,omitempty"` // the key of an entity that could not be read
	Error   string `json:"error,omitempty"`   // why the backup ends here
	SHA256  string `json:"sha256,omitempty"`  // of all lines before this one, which is the last
}

// Writer writes a backup. Pass Write one line for each entity, and a Note for each damaged one.
type Writer struct {
	io.Writer
	sum hash.Hash
}

// NewWriter writes the header.
func NewWriter(to io.Writer, h Header) (*Writer, error) {
	sum := sha256.New()
	w := &Writer{io.MultiWriter(to, sum), sum}
	h.Format = format
	return w, json.NewEncoder(w).Encode(h)
}

// Finish writes the last line: the checksum, or the reason why the backup is incomplete.
func (w *Writer) Finish(failure error) error {
	if failure == nil {
		_, err := w.Write(lastLine(w.sum))
		return err
	}
	_, _ = io.WriteString(w, "\n") // a line may be open. If this fails, so does the next write
	return errors.Join(failure, json.NewEncoder(w).Encode(Note{Error: failure.Error()}))
}

func lastLine(sum hash.Hash) []byte { return fmt.Appendf(nil, "{\"sha256\":\"%x\"}\n", sum.Sum(nil)) }

// Summary describes the contents of a backup.
type Summary struct {
	Header
	Entities map[string]int // by the first part of their keys: "player", or the game of a room
	Damaged  []string
	SHA256   string
}

// Read reads a backup, and calls each for the line of every entity. The lines are verified only once Read returns without an error.
func Read(from io.Reader, each func(line []byte) error) (Summary, error) {
	s := Summary{Entities: map[string]int{}}
	sum := sha256.New()
	in := bufio.NewReaderSize(from, 1<<16)
	line, _ := in.ReadSlice('\n') // after an error it is no header
	if json.Unmarshal(line, &s.Header) != nil || s.Format == 0 {
		return s, errors.New("it does not begin like a backup of this gamed (gamed store import reads exports)")
	}
	if err := backupFormat.Check(s.Format); err != nil {
		return s, err
	}

	for number := 2; s.SHA256 == ""; number++ {
		sum.Write(line)
		var err error
		if line, err = in.ReadBytes('\n'); err != nil {
			return s, fmt.Errorf("it is truncated at line %d: %w", number, err)
		}
		if key, isEntity := bytes.CutPrefix(line, []byte(`{"key":"`)); isEntity {
			kind, _, _ := bytes.Cut(key, []byte("/"))
			s.Entities[string(kind)]++
			err = each(line)
		} else {
			err = s.parseMetadataLine(line)
		}
		if err != nil {
			return s, fmt.Errorf("line %d: %w", number, err)
		}
	}

	if _, err := in.ReadByte(); err == nil || !bytes.Equal(line, lastLine(sum)) {
		return s, errors.New("it is damaged: its checksum does not match")
	}
	return s, nil
}

func (s *Summary) parseMetadataLine(line []byte) error {
	var n Note
	switch err := json.Unmarshal(line, &n); {
	case len(line) == 1: // Finish writes an empty line before an error
	case err != nil || n == Note{}:
		return errors.New("it is damaged")
	case n.Error != "":
		return errors.New(n.Error)
	case n.Damaged != "":
		s.Damaged = append(s.Damaged, n.Damaged)
	}

	s.SHA256 = n.SHA256
	return nil
}
