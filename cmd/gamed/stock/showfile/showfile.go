// Package showfile reads the questions of a show from the files that hosts have: gamed's own JSON, CSV and XLSX with Kahoot's columns,
// the JSON of Open Trivia DB, and Moodle's GIFT and Aiken. docs/shows.md shows each. An error names the line or row.
package showfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"

	"gamed/game"
	"gamed/games/trivia"
	"gamed/internal/config/textfile"
	"gamed/protocol"
)

const (
	maxFileBytes = 16 << 20                  // a spreadsheet may have pictures
	maxShowBytes = protocol.MaxFrameIn - 512 // the payload of the call "open". The rest of the frame needs little more

	defaultSeconds = 20 // in the formats of others. Our JSON has always had 10
)

// Read reads and checks a file; "-" is stdin. Unless its name ends in .csv, .tsv, .gift or .json, the content decides the format.
func Read(path string, stdin io.Reader) (trivia.Show, error) {
	name := "standard input"
	in := stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return trivia.Show{}, fmt.Errorf("read show: %w", err)
		}
		defer f.Close()
		name = path
		in = f
	}

	b, err := io.ReadAll(io.LimitReader(in, maxFileBytes+1))
	if err != nil {
		return trivia.Show{}, fmt.Errorf("read show: %w", err)
	} else if len(b) > maxFileBytes {
		return trivia.Show{}, fmt.Errorf("%s is larger than 16 MiB: take its pictures out", name)
	}

	s, err := Parse(b, strings.ToLower(filepath.Ext(path)))
	if err != nil {
		return s, fmt.Errorf("%s: %w", name, err)
	}
	return s, nil
}

var (
	aikenMark = regexp.MustCompile(`(?m)^\s*ANSWER:`)
	giftMark  = regexp.MustCompile(`\{\s*([=~#]|(T|F|TRUE|FALSE)\s*[#}])`)
)

// Parse is Read for the content of a file. ext, such as ".csv", may be empty.
func Parse(b []byte, ext string) (s trivia.Show, err error) {
	s.Pause = trivia.DefaultPause
	text := textfile.Decode(b)
	trimmed := bytes.TrimSpace(text)
	isCSV := ext == ".csv" || ext == ".tsv"
	switch {
	case bytes.HasPrefix(b, []byte("PK\x03\x04")):
		s.Questions, err = parseXLSX(b)
	case !utf8.Valid(text):
		valid := bytes.IndexRune(text, utf8.RuneError)
		err = fmt.Errorf(`line %d: this is not UTF-8: save the file as "CSV UTF-8" or as XLSX`, lineNumberAt(text, int64(valid)))
	case isCSV:
		s.Questions, err = parseCSV(text)
	case ext == ".gift" || giftMark.Match(text) && ext != ".json":
		s.Questions, err = parseGIFT(string(text))
	case ext == ".json" || len(trimmed) == 0 || bytes.IndexAny(trimmed, "[{") == 0:
		s, err = parseJSON(text)
	case aikenMark.Match(text):
		s.Questions, err = parseAiken(string(text))
	default:
		s.Questions, err = parseCSV(text)
	}

	if err != nil {
		return s, err
	}
	return s, Check(s)
}

// Check applies the server's rules to a show, and refuses one that is too large for one message.
func Check(s trivia.Show) error {
	p := s.Payload()
	if len(p) > maxShowBytes || protocol.Check(p) != nil {
		return fmt.Errorf("%d questions in %d bytes are too many for one message: take fewer questions", len(s.Questions), len(p))
	}
	_, err := trivia.ReadShow(p)
	return err
}

// setCorrectChoices sets the right choices of a question, and checks it.
func setCorrectChoices(q *trivia.Question, correct []int) error {
	switch {
	case len(correct) == 1:
		q.Answer = correct[0]
	case len(correct) > 1:
		q.Answers = correct
	case !q.IsPoll:
		return errors.New("no answer is marked as the right one")
	}

	if strings.TrimSpace(q.Text) == "" {
		return errors.New("text is missing")
	}
	return trivia.CheckQuestion(game.Encode(*q))
}

func lineNumberAt(b []byte, offset int64) int {
	return 1 + bytes.Count(b[:min(max(offset, 0), int64(len(b)))], []byte("\n"))
}
