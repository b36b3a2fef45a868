package showfile

import (
	"slices"
	"strings"
	"unicode"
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

func splitCSV(text string, separator rune) (rows []sheetRow, _ error) {
	s := csvScanner{rest: text, separator: separator, line: 1}
	cells := 0
	for s.rest != "" {
		row := sheetRow{location: lineLocation(s.line)}
		for hasMore := true; hasMore; hasMore = s.skipSeparator() {
			if cell := s.scanCell(row.width); cell.text != "" {
				row.cells = append(row.cells, cell)
				cells++
			}
			if cells+len(rows) > maxCells {
				return nil, errTooManyCells
			}
			row.width++
		}

		if len(row.cells) > 0 {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// csvScanner splits CSV as a spreadsheet program does: a quotation mark is special only at the start of a cell.
//
// Package encoding/csv cannot do that. It rejects the cell `"Emma" is by whom?`, and with LazyQuotes it adds the following lines to it.
type csvScanner struct {
	rest      string // its lines end with \n
	separator rune
	line      int // the number of the line in which rest begins
}

// scanCell reads up to the separator or the line break that ends a cell.
func (s *csvScanner) scanCell(column int) sheetCell {
	s.rest = strings.TrimLeftFunc(s.rest, func(r rune) bool { return unicode.IsSpace(r) && !s.endsCell(r) })
	quoted := cutQuoted(s.rest)
	tail := s.cutPlain(s.rest[len(quoted):])
	isEnclosed := quoted != "" && strings.TrimSpace(tail) == ""

	// A mark that was never closed pairs with one in a later question, and would swallow all rows up to there.
	if !isEnclosed && strings.Contains(quoted, "\n") && strings.ContainsRune(quoted, s.separator) {
		quoted = ""
		tail = s.cutPlain(s.rest)
	}

	cell := sheetCell{column: column, text: s.rest[:len(quoted)+len(tail)]}
	s.rest = s.rest[len(cell.text):]
	s.line += strings.Count(quoted, "\n")
	if isEnclosed {
		cell.text = strings.ReplaceAll(quoted[1:len(quoted)-1], `""`, `"`)
	} else if quoted == "" && strings.HasPrefix(tail, `"`) {
		cell.noteChange("players see the quotation mark that begins %.40q: it is not closed", tail)
	}
	cell.text = strings.TrimSpace(cell.text)
	return cell
}

// skipSeparator skips what ends a cell, and reports whether the row has another one.
func (s *csvScanner) skipSeparator() (hasMore bool) {
	if s.rest, hasMore = strings.CutPrefix(s.rest, string(s.separator)); !hasMore {
		s.rest = strings.TrimPrefix(s.rest, "\n")
		s.line++
	}
	return hasMore
}

func (s *csvScanner) endsCell(r rune) bool { return r == s.separator || r == '\n' }

// cutPlain returns text up to its first separator or line break.
func (s *csvScanner) cutPlain(text string) string {
	if end := strings.IndexFunc(text, s.endsCell); end >= 0 {
		return text[:end]
	}
	return text
}

// cutQuoted returns the quotation with which text begins, including both marks. It returns "" if there is none, or if it is not closed.
// Within a quotation, two marks stand for one.
func cutQuoted(text string) string {
	rest, isOpen := strings.CutPrefix(text, `"`)
	for isOpen {
		_, after, isFound := strings.Cut(rest, `"`)
		if !isFound {
			return ""
		}
		if rest, isOpen = strings.CutPrefix(after, `"`); !isOpen {
			return text[:len(text)-len(after)]
		}
	}
	return ""
}
