package showfile

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Reading is an interpretation of a table's column of correct answers. "2" can be the second choice, the third, or the one with that text.
type Reading string

// The readings. They differ for plain numbers. A letter, or a heading such as "Option 2", names the same choice in all of them, unless it
// is the text of a choice and the reading is AsText.
const (
	FromOne  Reading = "from-1"
	FromZero Reading = "from-0"
	AsText   Reading = "text"
)

var readings = []Reading{FromOne, FromZero, AsText}

// IsValid reports whether r is one of the three readings.
func (r Reading) IsValid() bool { return slices.Contains(readings, r) }

// ReadingError reports that the host must set Defaults.Reading, because several readings fit a table or its rows contradict each other.
type ReadingError struct {
	Question   string      `json:"question"` // an example on which the candidates differ
	Cell       string      `json:"cell"`
	Candidates []Candidate `json:"candidates"`

	// IsTemplate is true if the table has the headings of a known spreadsheet template, which numbers the choices from 1, and no row suggests
	// another reading.
	IsTemplate bool `json:"-"`
}

// Candidate is a reading that fits at least one row.
type Candidate struct {
	Reading     Reading `json:"reading"`
	Answer      string  `json:"answer"`  // its answer to the example question; "": it does not fit that row
	Misfits     int     `json:"misfits"` // rows that only other readings fit
	FirstMisfit string  `json:"-"`       // such as "line 7"

	correct [][]int // by row
}

// Error lists the candidates, one on each line.
func (e *ReadingError) Error() string {
	lines := []string{fmt.Sprintf("the column of correct answers is ambiguous. Choose what %.40q means for %.80q:", e.Cell, e.Question)}
	for _, c := range e.Candidates {
		line := fmt.Sprintf("  --answers %-6s  %.60q", c.Reading, c.Answer)
		if c.Misfits > 0 {
			line += fmt.Sprintf(" (rows that contradict it: %d, first at %s)", c.Misfits, c.FirstMisfit)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

// answerRow is a playable row that at least one reading fits.
type answerRow struct {
	location string
	cells    namedCells
}

func listAnswerRows(header sheetHeader, rows []sheetRow) (list []answerRow) {
	for _, row := range rows {
		d, cells := header.parseRow(row)
		d.setKind(cells["type"])
		isReadable := slices.ContainsFunc(readings, func(r Reading) bool { return r.apply(cells) != nil })
		if isReadable && !d.IsPoll && d.skipReason == "" {
			list = append(list, answerRow{location: row.location, cells: cells})
		}
	}
	return list
}

// listCandidates omits a reading that gives the same answers as an earlier one.
func listCandidates(rows []answerRow) (list []Candidate) {
	for _, reading := range readings {
		c := Candidate{Reading: reading, correct: make([][]int, len(rows))}
		for i, row := range slices.Backward(rows) {
			if c.correct[i] = reading.apply(row.cells); c.correct[i] == nil {
				c.Misfits++
				c.FirstMisfit = row.location
			}
		}
		isSame := func(other Candidate) bool { return slices.EqualFunc(c.correct, other.correct, slices.Equal) }
		if c.Misfits < len(rows) && !slices.ContainsFunc(list, isSame) {
			list = append(list, c)
		}
	}
	return list
}

// detectReading returns the only reading that fits all rows, or else a *ReadingError.
func detectReading(header sheetHeader, table []sheetRow) (Reading, error) {
	rows := listAnswerRows(header, table)
	if len(rows) == 0 {
		return FromOne, nil
	}

	candidates := listCandidates(rows)
	fitting := slices.DeleteFunc(slices.Clone(candidates), func(c Candidate) bool {
		return c.Misfits > 0 || c.Reading == AsText && !mayBeTexts(rows)
	})
	switch {
	case len(fitting) > 1:
		err := newReadingError(rows, fitting)
		err.IsTemplate = header.isTemplate && fitting[len(fitting)-1].Reading == FromZero
		return "", err
	case len(fitting) == 0, header.isTemplate && fitting[0].Reading == FromZero: // one mistyped 0 must not shift all other rows
		return "", newReadingError(rows, candidates)
	}
	return fitting[0].Reading, nil
}

// mayBeTexts reports whether AsText is plausible for rows that it fits. Among letters it is so only if a number may be a text, as when the
// answer to "2 + 2?" is 4. A table of letters is not in doubt just because one question asks for vitamin A.
func mayBeTexts(rows []answerRow) bool {
	isLetter := func(r answerRow) bool { return r.cells.findCorrectText() == nil }
	isNumber := func(r answerRow) bool { return isWholeNumber(r.cells["correct"]) }
	return !slices.ContainsFunc(rows, isLetter) || slices.ContainsFunc(rows, isNumber)
}

// newReadingError builds the error. As its example it takes the row for which the candidates give the most different answers.
func newReadingError(rows []answerRow, candidates []Candidate) *ReadingError {
	var example, most int
	for i := range rows {
		answers := map[int]bool{}
		for _, c := range candidates {
			if c.correct[i] != nil {
				answers[c.correct[i][0]] = true
			}
		}
		if len(answers) > most {
			example, most = i, len(answers)
		}
	}

	cells := rows[example].cells
	choices, _ := cells.listChoices()
	for i, c := range candidates {
		var texts []string
		for _, index := range c.correct[example] {
			texts = append(texts, choices[index])
		}
		candidates[i].Answer = strings.Join(texts, ", ")
	}
	return &ReadingError{Question: cells["question"], Cell: cells["correct"], Candidates: candidates}
}

var (
	headingWord  = regexp.MustCompile(`answer|option|choice`)
	zeroDecimals = regexp.MustCompile(`\.0+\b`)
)

func isListSeparator(r rune) bool { return strings.ContainsRune(" \t\n,;.", r) }

// apply returns the indexes of a row's correct choices, or nil if the reading does not fit the row.
func (r Reading) apply(cells namedCells) (correct []int) {
	if r == AsText {
		if correct = cells.findCorrectText(); correct != nil {
			return correct
		}
	}

	_, numbers := cells.listChoices()
	cell := zeroDecimals.ReplaceAllString(strings.ToLower(cells["correct"]), " ")
	positions := headingWord.ReplaceAllString(cell, " ")
	namesHeading := positions != cell
	for position := range strings.FieldsFuncSeq(positions, isListSeparator) {
		number, err := strconv.Atoi(position)
		switch isPlainNumber := err == nil && !namesHeading; {
		case err != nil && len(position) == 1:
			number = int(position[0]) - 'a' + 1
		case isPlainNumber && r == FromZero:
			number++
		case isPlainNumber && r == AsText:
			return nil
		}

		index := slices.Index(numbers, number)
		if index < 0 {
			return nil
		} else if !slices.Contains(correct, index) {
			correct = append(correct, index)
		}
	}
	return correct
}

// findCorrectText returns the index of the choice whose text is in the column of correct answers, or nil. It falls back to ignoring case
// if exactly one choice matches then.
func (c namedCells) findCorrectText() []int {
	choices, _ := c.listChoices()
	text := c["correct"]
	if i := slices.Index(choices, text); i >= 0 {
		return []int{i}
	}
	isSimilar := func(choice string) bool { return strings.EqualFold(choice, text) }
	if i := slices.IndexFunc(choices, isSimilar); i >= 0 && !slices.ContainsFunc(choices[i+1:], isSimilar) {
		return []int{i}
	}
	return nil
}

func (d *draft) setCorrectCell(cells namedCells, reading Reading) {
	switch cell, correct := cells["correct"], reading.apply(cells); {
	case cell == "":
	case strings.EqualFold(cell, "poll") && correct == nil:
		d.IsPoll = true
	case d.IsPoll:
		d.noteChange("correct answer %.40q is left out: a poll has none", cell)
	case correct != nil:
		d.correct = correct
		if reading == AsText && cells.findCorrectText() == nil { // "C" may have been meant as "Vitamin C"
			d.noteChange("correct answer %.40q is no choice's text, and is read as the position of %.40q", cell, d.Choices[correct[0]])
		}
	case reading == AsText:
		d.markUnplayable("correct answer %.40q: want the text of an answer, as in the other rows, or the word poll", cell)
	default:
		d.markUnplayable("correct answer %.40q: want the numbers of answers, such as 2 or 1,3, or the word poll", cell)
	}
}
