package showfile

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	maxCells         = 100_000 // that are not empty
	maxChoiceColumns = 26      // more than a question may have, so that such a question is skipped and not cut

	anyOneIsRight = "players pick one choice, and any of the correct ones counts"
)

var errTooManyCells = fmt.Errorf("the table has more than %d cells: use fewer questions", maxCells)

// sheetRow is a row of a CSV or XLSX file.
type sheetRow struct {
	findings
	location string
	cells    []sheetCell // only those that are not empty: a tiny file can have many rows with a cell in column 16,384
	width    int         // the number of fields in a line of CSV; 0 in XLSX
}

type sheetCell struct {
	findings
	column int
	text   string
}

var (
	// headingAdvice matches what templates add to a heading, as in "Answer 1 - max 75 characters".
	headingAdvice = regexp.MustCompile(`(?s)(\n|[(\[:*]|\s[-–—]|\bmax\b).*`)
	otherTimeUnit = regexp.MustCompile(`\(min\)|minute|\bms\b|milli`)
	choiceHeading = regexp.MustCompile(`^(?:(?:answer|option|choice)+([1-9]\d?)|(?:answer|option|choice)*([a-z]))$`)

	templateHeading = regexp.MustCompile(`^(Answer|Option) 1\b`)
	zerothHeading   = regexp.MustCompile(`(?i)^(answer|option|choice)[ _.]*0$`)

	// columnsByHeading has the headings in lower case and without spaces.
	columnsByHeading = map[string]string{
		"question": "question", "questions": "question", "questiontext": "question",
		"type": "type", "questiontype": "type",
		"correct": "correct", "correctanswer": "correct", "correctanswers": "correct", "correctoption": "correct", "answer": "correct",
		"time": "time", "timelimit": "time", "timeinseconds": "time", "timelimitinseconds": "time", "seconds": "time",
		"picture": "picture", "image": "picture", "imagelink": "picture", "imageurl": "picture", "questionimage": "picture",
		"alt": "alt", "alttext": "alt", "picturedescription": "alt", "imagedescription": "alt",
		"explanation": "explanation", "answerexplanation": "explanation",
		"#": "number", "no": "number", "id": "number", "number": "number", "question#": "number", "questionnumber": "number",
	}
	headingFillers = strings.NewReplacer(" ", "", "\u00a0", "", "_", "", ".", "")
)

func choiceColumn(number int) string { return "answer" + strconv.Itoa(number) }

// columnName returns our name for a column, such as "answer2" for "Option B". It returns "" for an unknown heading.
func columnName(heading string) string {
	heading = strings.ToLower(heading)
	key := headingFillers.Replace(headingAdvice.ReplaceAllString(heading, ""))
	if m := choiceHeading.FindStringSubmatch(key); m != nil {
		number, _ := strconv.Atoi(m[1])
		if m[2] != "" {
			number = int(m[2][0]-'a') + 1
		}
		if number > maxChoiceColumns || len(key) == 1 && key > "h" { // a column "Q" holds question numbers, not a choice
			return ""
		}
		return choiceColumn(number)
	}

	if columnsByHeading[key] == "time" && otherTimeUnit.MatchString(heading) {
		return ""
	}
	return columnsByHeading[key]
}

// sheetHeader says what the columns mean.
type sheetHeader struct {
	names  map[int]string // by column; "" for one that is not read
	first  int            // the first column with a heading. Kahoot's template has the questions' numbers left of it
	width  int
	unread []string // headings that are unknown, or that repeat another one

	isTemplate bool // the first choice has the heading of Kahoot, Quizizz or Blooket, which all count from 1
}

// parseHeader returns false if the row is no header.
func parseHeader(row sheetRow) (sheetHeader, bool) {
	if len(row.cells) == 0 {
		return sheetHeader{}, false
	}

	h := sheetHeader{names: map[int]string{}, first: row.cells[0].column, width: row.width}
	isTaken := map[string]bool{}
	for _, cell := range row.cells {
		if zerothHeading.MatchString(cell.text) { // skipping it would drop a choice and shift the others, so the host maps the columns
			return sheetHeader{}, false
		}
		h.isTemplate = h.isTemplate || templateHeading.MatchString(cell.text)
		name := columnName(cell.text)
		if name == "" || isTaken[name] {
			name = ""
			h.unread = append(h.unread, cell.text)
		}
		h.names[cell.column] = name
		isTaken[name] = true
	}
	return h, isTaken["question"] && isTaken[choiceColumn(1)] && isTaken["correct"]
}

func isHeader(row sheetRow) bool {
	_, ok := parseHeader(row)
	return ok
}

// readSheet reads the rows below each header.
func (im *importer) readSheet(rows []sheetRow) error {
	header := slices.IndexFunc(rows, isHeader)
	for _, row := range rows[:header] {
		if len(row.cells) >= 4 { // less is a title, or the instructions of a template
			im.warnSkipped(row.location, "this row is above the header: move it below, if it is a question")
		}
	}

	for i := header + 1; i <= len(rows); i++ {
		if i == len(rows) || isHeader(rows[i]) {
			if err := im.readTable(rows[header], rows[header+1:i]); err != nil {
				return err
			}
			header = i
		}
	}
	return nil
}

func (im *importer) readTable(headerRow sheetRow, rows []sheetRow) error {
	header, _ := parseHeader(headerRow)
	for _, heading := range header.unread {
		im.warnSkipped(headerRow.location, "the column %.40q: its heading is unknown, or another column has the same meaning", heading)
	}
	return im.readRows(header, rows)
}

func (im *importer) chooseReading(header sheetHeader, rows []sheetRow) (Reading, error) {
	if im.Reading != "" {
		return im.Reading, nil
	}

	reading, err := detectReading(header, rows)
	if doubt, ok := errors.AsType[*ReadingError](err); ok && doubt.IsTemplate && im.OnTemplate != nil {
		im.OnTemplate(doubt)
		return FromOne, nil
	}
	if reading == FromZero {
		im.warnings = append(im.warnings, Warning{Location: "from " + rows[0].location,
			Message: "correct answers are counted from 0, the only reading that fits all rows: 1 is the second choice"})
	}
	return reading, err
}

func (im *importer) readRows(header sheetHeader, rows []sheetRow) error {
	reading, err := im.chooseReading(header, rows)
	if err != nil {
		return err
	}

	for _, row := range rows {
		d, cells := header.parseRow(row)
		if cells.isTemplate() && d.skipReason == "" {
			continue
		}

		d.Text = cells["question"]
		d.Choices, _ = cells.listChoices()
		d.Picture = cells["picture"]
		d.Alt = cells["alt"]
		d.Explanation = cells["explanation"]
		d.setKind(cells["type"])
		d.setSeconds(cells["time"], im.Seconds)
		d.setCorrectCell(cells, reading)
		d.convertAllScriptTags()
		im.addQuestion(row.location, d)
	}
	return nil
}

// parseRow returns the texts of a row, and a draft that has only the findings so far.
func (h sheetHeader) parseRow(row sheetRow) (*draft, namedCells) {
	d := newDraft()
	d.mergeFindings(row.findings)
	cells := namedCells{}
	for _, cell := range row.cells {
		switch name, hasHeading := h.names[cell.column]; {
		case name == "number":
		case name != "":
			cells[name] = cell.text
			d.mergeFindings(cell.findings)
		case hasHeading || cell.column < h.first && isWholeNumber(cell.text):
		case h.width > 0 && cell.column >= h.width: // a comma without quotes has moved the cells after it
			d.markUnplayable(`the line has %d cells, and the header has %d: put a cell such as "2,4" in quotes`, row.width, h.width)
		default:
			d.noteChange("%.40q is left out: its column has no heading", cell.text)
		}
	}

	if row.width > h.width {
		d.noteChange("the line has %d cells, and the header has %d: check that no comma has split a cell", row.width, h.width)
	}
	return d, cells
}

func isWholeNumber(text string) bool { return strings.Trim(text, "0123456789.") == "" }

// namedCells are the texts of a row, by the names of their columns.
type namedCells map[string]string

// isTemplate reports whether the row is left from a template: it is unused, or it has the instructions of Quizizz.
func (c namedCells) isTemplate() bool {
	choices, _ := c.listChoices()
	isUnused := len(choices) == 0 && c["question"]+c["correct"]+c["picture"]+c["explanation"] == ""
	return isUnused || strings.HasPrefix(c["question"], "Text of the question") && strings.HasPrefix(c["answer1"], "Text for option 1")
}

// listChoices also returns the number of each choice's column, because a column in between may be empty.
func (c namedCells) listChoices() (choices []string, numbers []int) {
	for number := 1; number <= maxChoiceColumns; number++ {
		if choice := c[choiceColumn(number)]; choice != "" {
			choices = append(choices, choice)
			numbers = append(numbers, number)
		}
	}
	return choices, numbers
}

var (
	singleChoiceKind = regexp.MustCompile(`^(|quiz|mcq?|(multiple|single).?choice|true.*false)$`)
	severalKind      = regexp.MustCompile(`checkbox|multi.*select`)
	unplayableKind   = regexp.MustCompile(`blank|open|draw|typ(e|ing)|short|essay|match|order|puzzle|slide|drag|cloud`)
)

// setKind reads the column "Question Type".
func (d *draft) setKind(cell string) {
	switch kind := strings.ToLower(cell); {
	case singleChoiceKind.MatchString(kind):
	case kind == "poll":
		d.IsPoll = true
	case severalKind.MatchString(kind):
		d.noteChange(anyOneIsRight)
	case unplayableKind.MatchString(kind):
		d.markUnplayable("players can only choose: want a multiple-choice question or a poll, not %.40q", cell)
	default:
		d.noteChange("the type %.40q is unknown, and is played as multiple choice", cell)
	}
}

var timeLimit = regexp.MustCompile(`(?i)^(\d+(?:[.,]\d\d?)?)\s*(s|secs?|seconds?)?$`)

func (d *draft) setSeconds(cell string, fallback float64) {
	if cell == "" {
		return
	}

	var seconds float64
	if m := timeLimit.FindStringSubmatch(cell); m != nil {
		seconds, _ = strconv.ParseFloat(strings.Replace(m[1], ",", ".", 1), 64)
	}

	d.Seconds = min(cmp.Or(seconds, fallback, defaultSeconds), maxSeconds)
	if d.Seconds != seconds {
		d.noteChange("the time limit is %v s instead of %.40q: want a number of seconds, at most %d", d.Seconds, cell, maxSeconds)
	}
}
