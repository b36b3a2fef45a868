// Package showfile reads the questions of a show from the files that hosts have: gamed's own JSON, CSV and XLSX with the columns of Kahoot
// or Quizizz, the JSON of Open Trivia DB, and Moodle's GIFT and Aiken. docs/guides/shows.md shows each.
//
// No question is changed silently. Each item that is skipped or changed gets a Warning with its line or row. A file may be untrusted, so
// limits on its size and its decompressed size bound memory use.
package showfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"

	"gamed/games/trivia"
	"gamed/internal/config/textfile"
	"gamed/internal/wire"
	"gamed/protocol"
)

const (
	maxFileBytes = 16 << 20                  // a spreadsheet may have pictures
	maxTextBytes = 2 << 20                   // of a text file, and of all cells of a spreadsheet
	maxShowBytes = protocol.MaxFrameIn - 512 // the payload of the call "open". The rest of the frame needs little more

	defaultSeconds = 20 // a question's time limit in third-party formats. Our JSON has always had 10
)

// Defaults supplies the options that a show's file does not set. With the zero value, a show has the defaults of trivia's "open" event.
type Defaults struct {
	IsForHall bool    // for a live audience: web pages, a lobby, a nickname filter, HallReading, and auto-close when all have answered
	Seconds   float64 // of a question without a time limit; 0: 20, or 10 in gamed's own JSON

	// Columns are the meanings of the columns, from the left, in a table without a known header: "question", "choice", "right" (a choice
	// that is the right one), "correct" (it names the correct choice), "time", "explanation", "picture", "alt", or "" to leave one out.
	Columns     []string
	HasHeadings bool // the first row of such a table is no question

	Draw    int     // take so many random questions from the file, which may then have more than a show holds; 0: all
	Reading Reading // how to read the column of correct answers; "": the only one that fits all rows, or else a *ReadingError

	// OnTemplate, if set, is called instead of failing with a ReadingError that has IsTemplate. The import then assumes that the table numbers
	// its correct answers from 1, as the template with these headings does. OnTemplate must tell the host about this assumption.
	OnTemplate func(*ReadingError)
}

// NewShow returns a show with these options, and without questions.
func (d Defaults) NewShow() trivia.Show {
	show := trivia.Show{Pause: trivia.DefaultPause}
	if d.IsForHall {
		show.Rules = trivia.Rules{HasPages: true, HasLobby: true, HasFilter: true}
		show.Pace = trivia.Pace{Reading: HallReading, ClosesWhenDone: true}
	}
	return show
}

// HallReading is the default time that a live audience gets to read a question before its choices appear, in seconds.
const HallReading = 3

// File is a file of questions that is not parsed yet.
type File struct {
	Name     string // for errors
	Ext      string // in lower case, such as ".csv"
	Content  []byte
	Pictures map[string][]byte // that were embedded in the file, by name
}

// Load reads a file of at most 16 MiB; "-" is stdin.
func Load(path string, stdin io.Reader) (File, error) {
	file := File{Name: "standard input", Ext: strings.ToLower(filepath.Ext(path))}
	in := stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return file, fmt.Errorf("read show: %w", err)
		}
		defer f.Close()
		file.Name = path
		in = f
	}

	b, err := io.ReadAll(io.LimitReader(in, maxFileBytes+1))
	if err != nil {
		return file, fmt.Errorf("read show: %w", err)
	} else if len(b) > maxFileBytes {
		return file, fmt.Errorf("%s is larger than 16 MiB: remove its pictures", file.Name)
	}

	if file.Content, file.Pictures, err = splitPictures(b); err != nil {
		return file, fmt.Errorf("%s: %w", file.Name, err)
	}
	return file, nil
}

var (
	aikenMark = regexp.MustCompile(`(?im)^[ \t]*ANSWER:[ \t]*[A-Z]\b`)
	giftMark  = regexp.MustCompile(`\{\s*([=~#]|(T|F|(?i:true|false))\s*[#}])`)

	lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")
)

// Parse reads and checks the content of a file. Unless ext is .csv, .tsv, .gift or .json, the content decides the format.
// Show the warnings to the host, also if there is an error: they say why no question was left.
func (d Defaults) Parse(b []byte, ext string) (trivia.Show, []Warning, error) {
	im := &importer{Defaults: d, show: d.NewShow()}
	if err := im.readFile(b, ext); err != nil {
		return trivia.Show{}, im.warnings, err
	}
	if err := im.drawFromBank(); err != nil {
		return trivia.Show{}, im.warnings, err
	}

	if len(im.show.Questions) == 0 {
		return trivia.Show{}, im.warnings, errNoQuestions
	}
	return im.show, im.warnings, Check(im.show)
}

// readFile detects the format, and reads the questions.
func (im *importer) readFile(b []byte, ext string) error {
	if bytes.HasPrefix(b, []byte("PK\x03\x04")) {
		return im.readXLSX(b)
	}
	if len(b) > maxTextBytes {
		return fmt.Errorf("the file has %d bytes of text, and the limit is 2 MiB: use fewer questions", len(b))
	}

	text := lineEnds.Replace(string(textfile.Decode(b)))
	trimmed := strings.TrimSpace(text)
	switch {
	case !utf8.ValidString(text):
		line := lineNumberAt(text, strings.IndexRune(text, utf8.RuneError))
		return fmt.Errorf(`line %d: this is not UTF-8: save the file as "CSV UTF-8" or as XLSX`, line)
	case ext == ".csv" || ext == ".tsv":
		return im.readCSV(text)
	case ext == ".json" || json.Valid([]byte(text)):
		return im.readJSON(text)
	case ext != ".gift" && aikenMark.MatchString(text):
		im.readAiken(text)
	case ext == ".gift" || giftMark.MatchString(text):
		im.readGIFT(text)
	case trimmed == "" || strings.IndexAny(trimmed, "[{") == 0:
		return im.readJSON(text)
	default:
		return im.readCSV(text)
	}
	return nil
}

// Check applies the server's rules to a show, and refuses one that is too large for one message.
func Check(s trivia.Show) error {
	p := s.Payload()
	if len(p) > maxShowBytes || wire.Check(p) != nil {
		return fmt.Errorf("%d questions in %d bytes are too many for one message: use fewer questions", len(s.Questions), len(p))
	}
	_, err := trivia.ReadShow(p)
	return err
}

func lineNumberAt(text string, offset int) int {
	return 1 + strings.Count(text[:min(max(offset, 0), len(text))], "\n")
}

func lineLocation(number int) string { return fmt.Sprint("line ", number) }
