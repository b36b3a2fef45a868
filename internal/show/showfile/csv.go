package showfile

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// readCSV takes the separator with which the file has a header. Excel writes semicolons in countries with a decimal comma.
func (im *importer) readCSV(text string) error {
	var likeliest []sheetRow
	for _, separator := range ",;\t" {
		rows, err := splitCSV(text, separator)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(rows, isHeader) {
			return im.readSheet(rows)
		}
		if rateTable(rows) >= rateTable(likeliest) { // texts have more commas than semicolons or tabs
			likeliest = rows
		}
	}
	return im.readUnknownTable("line 1", likeliest)
}

func splitCSV(text string, separator rune) ([]sheetRow, error) {
	r := csv.NewReader(strings.NewReader(text))
	r.FieldsPerRecord = -1
	r.Comma = separator
	r.TrimLeadingSpace = separator != '\t' // it would also trim the tab after an empty cell

	var rows []sheetRow
	cells := 0
	for cells+len(rows) <= maxCells {
		record, err := r.Read()
		if errors.Is(err, io.EOF) {
			return rows, nil
		} else if bad, ok := errors.AsType[*csv.ParseError](err); ok {
			rows = append(rows, newMisquotedRow(bad))
			continue
		}

		line, _ := r.FieldPos(0)
		row := sheetRow{location: lineLocation(line), width: len(record)}
		for column, field := range record {
			if field = strings.TrimSpace(field); field != "" && cells <= maxCells {
				row.cells = append(row.cells, sheetCell{column: column, text: field})
				cells++
			}
		}
		if len(row.cells) > 0 {
			rows = append(rows, row)
		}
	}
	return nil, errTooManyCells
}

func newMisquotedRow(bad *csv.ParseError) sheetRow {
	row := sheetRow{location: lineLocation(bad.StartLine)}
	if bad.Line > bad.StartLine {
		row.location = fmt.Sprintf("lines %d to %d", bad.StartLine, bad.Line)
	}
	row.markUnplayable(`%v: put such a cell in quotes, and write a quote in it as ""`, bad.Err)
	return row
}
