package showfile

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	maxCells         = 100_000 // that are not empty
	maxChoiceColumns = 26      // more than a question may have, so that such a question is skipped and not cut

	anyOneIsRight = "players pick one choice, and any of the right ones counts"
)

var errTooManyCells = fmt.Errorf("the table has more than %d cells: take fewer questions", maxCells)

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
		if number > maxChoiceColumns || len(key) == 1 && key > "h" { // a column "Q" has numbers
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
}

// parseHeader returns false if the row is no header.
func parseHeader(row sheetRow) (sheetHeader, bool) {
	if len(row.cells) == 0 {
		return sheetHeader{}, false
	}

	h := sheetHeader{names: map[int]string{}, first: row.cells[0].column, width: row.width}
	isTaken := map[string]bool{}
	for _, cell := range row.cells {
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
func (im *importer) readSheet(rows []sheetRow) {
	header := slices.IndexFunc(rows, isHeader)
	for _, row := range rows[:header] {
		if len(row.cells) >= 4 { // less is a title, or the instructions of a template
			im.warnSkipped(row.location, "this row is above the header: move it below, if it is a question")
		}
	}

	for i := header + 1; i <= len(rows); i++ {
		if i == len(rows) || isHeader(rows[i]) {
			im.readTable(rows[header], rows[header+1:i])
			header = i
		}
	}
}

func (im *importer) readTable(headerRow sheetRow, rows []sheetRow) {
	header, _ := parseHeader(headerRow)
	for _, heading := range header.unread {
		im.warnSkipped(headerRow.location, "the column %.40q: its heading is unknown, or another column has the same meaning", heading)
	}
	im.readRows(header, rows)
}

func (im *importer) readRows(header sheetHeader, rows []sheetRow) {
	// "2" may be the second choice, or the choice with the text "2". The rows that allow only one reading say what the author does.
	var style answerStyle
	for _, row := range rows {
		_, cells := header.parseRow(row)
		byPosition, byText := cells.findCorrectChoices()
		style.usesPositions = style.usesPositions || byPosition != nil && byText == nil
		style.usesTexts = style.usesTexts || byText != nil && byPosition == nil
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
		d.setSeconds(cells["time"], im.seconds)
		d.setCorrectCell(cells, style)
		d.convertAllScriptTags()
		im.addQuestion(row.location, d)
	}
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

var positionFillers = regexp.MustCompile(`answer|option|choice|\.0+\b`)

func isListSeparator(r rune) bool { return strings.ContainsRune(" \t\n,;.", r) }

// findCorrectChoices reads the cell "correct" as numbers or letters of columns, and as the text of a choice. A reading that fails is nil.
func (c namedCells) findCorrectChoices() (byPosition, byText []int) {
	choices, numbers := c.listChoices()
	i := slices.Index(choices, c["correct"])
	if i < 0 {
		i = slices.IndexFunc(choices, func(choice string) bool { return strings.EqualFold(choice, c["correct"]) })
	}
	if i >= 0 {
		byText = []int{i}
	}

	positions := positionFillers.ReplaceAllString(strings.ToLower(c["correct"]), " ")
	for position := range strings.FieldsFuncSeq(positions, isListSeparator) {
		number, err := strconv.Atoi(position)
		if err != nil && len(position) == 1 {
			number = int(position[0]) - 'a' + 1
		}

		index := slices.Index(numbers, number)
		if index < 0 {
			return nil, byText
		} else if !slices.Contains(byPosition, index) {
			byPosition = append(byPosition, index)
		}
	}
	return byPosition, byText
}

// answerStyle says how the rows of a table name their right choices.
type answerStyle struct{ usesPositions, usesTexts bool }

func (d *draft) setCorrectCell(cells namedCells, style answerStyle) {
	cell := cells["correct"]
	byPosition, byText := cells.findCorrectChoices()
	isAmbiguous := byPosition != nil && byText != nil && !slices.Equal(byPosition, byText)
	switch {
	case cell == "":
	case strings.EqualFold(cell, "poll") && byText == nil:
		d.IsPoll = true
	case d.IsPoll:
		d.noteChange("correct answer %.40q is left out: a poll has none", cell)
	case byPosition == nil && byText == nil:
		d.markUnplayable("correct answer %.40q: want the numbers of answers, such as 2 or 1,3, or the word poll", cell)
	case byPosition == nil || isAmbiguous && style.usesTexts && !style.usesPositions:
		d.correct = byText
	default:
		d.correct = byPosition
	}

	if isAmbiguous && len(d.correct) > 0 && (style.usesTexts || !style.usesPositions) {
		d.noteChange("correct answer %.40q may be a position or a text: %.40q counts as right", cell, d.Choices[d.correct[0]])
	}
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
