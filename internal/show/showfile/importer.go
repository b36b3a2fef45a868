package showfile

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"gamed/game"
	"gamed/games/trivia"
	"gamed/protocol"
)

const (
	maxWarnings = 1000 // of a file
	maxChanges  = 10   // that are listed for one question

	maxSeconds          = 120  // the limit of trivia.Question.Seconds
	maxExplanationBytes = 2000 // the limit of trivia.Question.Explanation
	maxAltBytes         = 500  // the limit of trivia.Question.Alt

	// One message opens a show. These limits leave room in it for the title, the rules and the hosts.
	maxQuestionsBytes  = maxShowBytes - 2048
	maxQuestionsValues = protocol.MaxValues - 128

	picturePathBytes = 80 // the address that replaces the name of a picture's file
)

var errNoQuestions = errors.New("the file has no questions that can be played: want multiple-choice or true-false questions")

// Warning says that a part of a file is not played as it is written.
type Warning struct {
	Location  string // such as "line 7" or "row 9"
	IsSkipped bool   // otherwise the question is played with a change
	Message   string
}

// String returns the warning as one line for the host.
func (w Warning) String() string {
	if w.IsSkipped {
		return w.Location + ": skipped: " + w.Message
	}
	return w.Location + ": changed: " + w.Message
}

// findings are what the host must learn about a question or a cell.
type findings struct {
	changes    []string
	skipReason string // empty if the question can be played
}

func (f *findings) noteChange(format string, args ...any) {
	if change := fmt.Sprintf(format, args...); len(f.changes) < maxChanges && !slices.Contains(f.changes, change) {
		f.changes = append(f.changes, change)
	}
}

// markUnplayable keeps the first reason, because later ones often follow from it.
func (f *findings) markUnplayable(format string, args ...any) {
	if f.skipReason == "" {
		f.skipReason = fmt.Sprintf(format, args...)
	}
}

func (f *findings) mergeFindings(other findings) {
	for _, change := range other.changes {
		f.noteChange("%s", change)
	}
	if other.skipReason != "" {
		f.markUnplayable("%s", other.skipReason)
	}
}

// draft is a question that a parser has read, and that is not checked yet.
type draft struct {
	trivia.Question
	findings
	correct []int // indexes of Choices
}

func newDraft() *draft { return &draft{} }

// markup matches what other programs draw, and our pages show letter by letter: LaTeX, HTML tags and HTML entities.
var markup = regexp.MustCompile(`\$\$.+?\$\$|\$[^$]*[\\^_][^$]*\$|\\[(\[].+?\\[)\]]|</[a-zA-Z]\w*>|<(br|img)\b[^>]*>|` +
	htmlEntity.String())

// checkQuestion applies the rules that all third-party formats share.
func (d *draft) checkQuestion() {
	if len(d.Explanation) > maxExplanationBytes {
		d.noteChange("the explanation is left out: it has %d bytes, and the limit is %d", len(d.Explanation), maxExplanationBytes)
		d.Explanation = ""
	}
	if len(d.Alt) > maxAltBytes {
		d.noteChange("the picture's description is left out: it has %d bytes, and the limit is %d", len(d.Alt), maxAltBytes)
		d.Alt = ""
	}
	if err := setCorrectChoices(&d.Question, d.correct); err != nil {
		d.markUnplayable("%v", err)
		return
	}

	for i, choice := range d.Choices {
		if choice == "" {
			d.markUnplayable("choice %d is empty: give it a text", i+1)
		} else if slices.Index(d.Choices, choice) < i {
			d.noteChange("players see the choice %.40q twice", choice)
		}
	}

	for _, text := range append([]string{d.Text, d.Explanation}, d.Choices...) {
		if found := markup.FindString(text); found != "" {
			d.noteChange("players see %.40q as it is written: formulas and HTML are not rendered", found)
		}
		if strings.ContainsRune(text, utf8.RuneError) {
			d.noteChange("%.40q has a damaged character: type it again", text)
		}
	}
}

// setCorrectChoices sets the right choices of a question, and checks it.
func setCorrectChoices(q *trivia.Question, correct []int) error {
	switch {
	case len(correct) == 1:
		q.Answer = correct[0]
	case len(correct) > 1:
		q.Answers = correct
	case !q.IsPoll:
		return errors.New("no answer is marked as correct")
	}

	if strings.TrimSpace(q.Text) == "" {
		return errors.New("text is missing")
	}
	return trivia.CheckQuestion(game.Encode(*q))
}

// importer collects the questions and the warnings of one file.
type importer struct {
	Defaults
	show            trivia.Show
	bank            []bankEntry // with Draw: all playable questions
	warnings        []Warning
	questionsBytes  int
	questionsValues int
	isStopped       bool // a limit was reached, and the last warning says so
}

// addQuestion adds a question to the show if it can be played, and records its warnings.
func (im *importer) addQuestion(location string, d *draft) {
	if im.isStopped {
		return
	}

	d.Seconds = cmp.Or(d.Seconds, im.Seconds, defaultSeconds)
	d.checkQuestion()
	size := len(game.Encode(d.Question))
	if d.Picture != "" {
		size += picturePathBytes
	}
	if size > maxQuestionsBytes {
		d.markUnplayable("the question has %d bytes, and a whole show may have %d: shorten it", size, maxQuestionsBytes)
	}

	values := countValues(d.Question)
	switch {
	case d.skipReason != "":
		im.warnSkipped(location, "%s", d.skipReason)
	case im.Draw > 0:
		im.bank = append(im.bank, bankEntry{location: location, draft: d})
	case im.questionsBytes+size > maxQuestionsBytes || im.questionsValues+values > maxQuestionsValues:
		im.stopImport(location, fmt.Sprintf("the show is full with %d questions: put the rest into another file", len(im.show.Questions)))
	default:
		im.accept(location, d)
		im.questionsBytes += size
		im.questionsValues += values
	}
}

func (im *importer) accept(location string, d *draft) {
	im.show.Questions = append(im.show.Questions, d.Question)
	for _, change := range d.changes {
		im.warnings = append(im.warnings, Warning{Location: location, Message: change})
	}
}

type bankEntry struct {
	location string
	draft    *draft
}

// drawFromBank accepts Draw random questions, in the order of the file.
func (im *importer) drawFromBank() error {
	if im.Draw < 0 || im.Draw > len(im.bank) {
		return fmt.Errorf("cannot draw %d questions: want 1 to the number of playable questions, which is %d", im.Draw, len(im.bank))
	}
	drawn := rand.Perm(len(im.bank))[:im.Draw]
	slices.Sort(drawn)
	for _, i := range drawn {
		im.accept(im.bank[i].location, im.bank[i].draft)
	}
	return nil
}

// countValues counts the values of an encoded question, as wire.Check does: the map, its keys and values, and the items of its lists.
func countValues(q trivia.Question) int {
	var fields map[string]game.Payload
	_ = game.Encode(q).Decode(&fields) // it fails only for a question that is too large, and such a one is skipped
	return 1 + 2*len(fields) + len(q.Choices) + len(q.Answers)
}

func (im *importer) warnSkipped(location, format string, args ...any) {
	switch {
	case im.isStopped:
	case len(im.warnings) >= maxWarnings:
		im.stopImport(location, fmt.Sprintf("the file has more than %d warnings: fix those above", maxWarnings))
	default:
		im.warnings = append(im.warnings, Warning{Location: location, IsSkipped: true, Message: fmt.Sprintf(format, args...)})
	}
}

func (im *importer) stopImport(location, reason string) {
	im.warnings = append(im.warnings, Warning{Location: location, IsSkipped: true, Message: "everything from here on, because " + reason})
	im.isStopped = true
}
