package showfile

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// This file reads a table whose headings are unknown, with the columns that the host has chosen.

// The size of UnknownTableError.Rows.
const (
	previewRows    = 4
	previewColumns = 40
)

// addedColumn is the index of a synthetic column named "correct". In a table with a column "right", which holds the text of the correct
// choice, the importer moves that text to a random choice column, and adds a cell in addedColumn that names that column.
const addedColumn = -1

// UnknownTableError says that a table has no header that gamed knows. Read it again with Defaults.Columns.
type UnknownTableError struct {
	Rows [][]string // its first 4 rows, with at most 40 columns and 80 characters in a cell; nil if the file is no table
}

// Error says what to do.
func (*UnknownTableError) Error() string {
	return "want a header such as Question,Answer 1,Answer 2,Answer 3,Answer 4,Time limit,Correct answer; " +
		"or start without a file, and choose the columns on the host's page"
}

// mayBeQuestion reports whether a row has cells for a text and two choices.
func mayBeQuestion(row sheetRow) bool { return len(row.cells) >= 3 }

// rateTable scores how much rows look like a table of questions: it returns the largest number of possible questions with the same width.
// The right CSV separator scores highest.
func rateTable(rows []sheetRow) (best int) {
	rowsByWidth := map[int]int{}
	for _, row := range rows {
		if mayBeQuestion(row) {
			rowsByWidth[row.width]++
			best = max(best, rowsByWidth[row.width])
		}
	}
	return best
}

func (im *importer) readUnknownTable(location string, rows []sheetRow) error {
	first := slices.IndexFunc(rows, mayBeQuestion)
	if first < 0 {
		return fmt.Errorf("%s: %w", location, &UnknownTableError{})
	} else if len(im.Columns) == 0 {
		return fmt.Errorf("%s: %w", location, &UnknownTableError{Rows: buildPreview(rows[first:])})
	}

	header, err := buildHeader(im.Columns)
	if err != nil {
		return err
	}
	for _, row := range rows[:first] {
		im.warnSkipped(row.location, "this row has too few cells for a question")
	}

	header.width = rows[first].width
	if im.HasHeadings {
		first++
	}
	if right := slices.Index(im.Columns, "right"); right >= 0 {
		for i := first; i < len(rows); i++ {
			header.moveRightChoice(&rows[i], right)
		}
	}
	return im.readRows(header, rows[first:])
}

func buildPreview(rows []sheetRow) (preview [][]string) {
	width := 0
	for _, row := range rows {
		for _, cell := range row.cells {
			width = min(max(width, cell.column+1), previewColumns)
		}
	}

	for _, row := range rows[:min(len(rows), previewRows)] {
		texts := make([]string, width)
		for _, cell := range row.cells {
			if cell.column >= 0 && cell.column < width {
				texts[cell.column] = fmt.Sprintf("%.80s", cell.text)
			}
		}
		preview = append(preview, texts)
	}
	return preview
}

func buildHeader(columns []string) (sheetHeader, error) {
	header := sheetHeader{names: map[int]string{addedColumn: "correct"}}
	counts := map[string]int{}
	for column, name := range columns {
		counts[name]++
		switch {
		case name == "choice" || name == "right":
			name = choiceColumn(counts["choice"] + counts["right"])
		case name != "" && (columnsByHeading[name] != name || counts[name] > 1):
			return header, fmt.Errorf("column %d: the column type %.20q is unknown, or already assigned to another column", column+1, name)
		}
		header.names[column] = name
	}

	choices := counts["choice"] + counts["right"]
	hasChoices := choices >= 2 && choices <= maxChoiceColumns
	if counts["question"] == 0 || !hasChoices || counts["correct"]+counts["right"] != 1 {
		return header, errors.New("choose one column for the question, at least two for its choices, and one for the correct answer")
	}
	return header, nil
}

// moveRightChoice swaps the right choice with a random one, or it would have the same letter in all questions.
func (h sheetHeader) moveRightChoice(row *sheetRow, column int) {
	right := slices.IndexFunc(row.cells, func(cell sheetCell) bool { return cell.column == column })
	if right < 0 {
		return
	}

	var choices []int
	for i, cell := range row.cells {
		if strings.HasPrefix(h.names[cell.column], "answer") {
			choices = append(choices, i)
		}
	}

	other := &row.cells[choices[rand.IntN(len(choices))]]
	target := other.column
	other.column = column
	row.cells[right].column = target
	row.cells = append(row.cells, sheetCell{column: addedColumn, text: h.names[target]})
}
