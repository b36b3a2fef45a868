package showfile

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"

	"gamed/games/trivia"
)

// sheetRow is a row of a spreadsheet, with its location in the file.
type sheetRow struct {
	location string
	cells    []string
}

func parseCSV(b []byte) ([]trivia.Question, error) {
	r := csv.NewReader(bytes.NewReader(b))
	r.FieldsPerRecord = -1
	r.Comma = detectSeparator(b)
	var records []sheetRow
	for {
		cells, err := r.Read()
		if errors.Is(err, io.EOF) {
			return parseSheet(records)
		} else if bad, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, fmt.Errorf(`line %d: %w: put such a cell in quotes, and write a quote in it as ""`, bad.StartLine, bad.Err)
		}
		line, _ := r.FieldPos(0)
		records = append(records, sheetRow{fmt.Sprint("line ", line), cells})
	}
}

// detectSeparator returns the most common separator in the first line. Excel writes semicolons in countries with a decimal comma.
func detectSeparator(b []byte) rune {
	line, _, _ := bytes.Cut(bytes.TrimLeft(b, "\r\n"), []byte("\n"))
	count := func(r rune) int { return bytes.Count(line, []byte(string(r))) }
	return slices.MaxFunc([]rune{',', ';', '\t'}, func(a, b rune) int { return count(a) - count(b) })
}

// A tiny file can have a million rows, each with a cell in column 16,384.
const maxRows, maxColumns = 5000, 64

// parseXLSX reads the first sheet.
func parseXLSX(b []byte) ([]trivia.Question, error) {
	f, err := excelize.OpenReader(bytes.NewReader(b), excelize.Options{UnzipSizeLimit: 8 * maxFileBytes})
	if err != nil {
		return nil, fmt.Errorf("this is no XLSX file: %w", err)
	}
	defer f.Close()

	rows, err := f.Rows(f.GetSheetName(0))
	if err != nil {
		return nil, fmt.Errorf("the first sheet: %w", err)
	}
	defer rows.Close()

	var records []sheetRow
	for i := 1; rows.Next(); i++ {
		cells, err := rows.Columns()
		if err != nil {
			return nil, fmt.Errorf("row %d: %w", i, err)
		} else if len(records) == maxRows {
			return nil, fmt.Errorf("row %d: the sheet has too many rows: take fewer questions", i)
		} else if len(cells) > 0 {
			records = append(records, sheetRow{fmt.Sprint("row ", i), slices.Clone(cells[:min(len(cells), maxColumns)])})
		}
	}
	return parseSheet(records)
}

// heading matches the beginning of a column's heading. Kahoot's go on with advice, such as "Answer 1 - max 75 characters".
var heading = regexp.MustCompile(`(?i)^\s*(question|answer\s*[1-8]|time|correct|picture|image|explanation)\b`)

// headerColumns returns the column of each heading, or nil if the row is no header.
func headerColumns(cells []string) map[string]int {
	found := map[string]int{}
	for i, cell := range cells {
		if m := heading.FindStringSubmatch(cell); m != nil {
			found[strings.ToLower(strings.Join(strings.Fields(m[1]), ""))] = i
		}
	}

	for _, needed := range []string{"question", "answer1", "correct"} {
		if _, ok := found[needed]; !ok {
			return nil
		}
	}
	return found
}

// parseSheet skips what is above the header: Kahoot's template has instructions there.
func parseSheet(rows []sheetRow) (list []trivia.Question, _ error) {
	header := slices.IndexFunc(rows, func(r sheetRow) bool { return headerColumns(r.cells) != nil })
	if header < 0 {
		return nil, errors.New("line 1: want a header such as Question,Answer 1,Answer 2,Answer 3,Answer 4,Time limit,Correct answer")
	}

	at := headerColumns(rows[header].cells)
	for _, r := range rows[header+1:] {
		cell := func(name string) string {
			if i, ok := at[name]; ok && i < len(r.cells) {
				return strings.TrimSpace(r.cells[i])
			}
			return ""
		}
		if cell("question")+cell("answer1")+cell("correct") == "" { // the template's rows have only their number
			continue
		}
		q, err := parseRowQuestion(cell)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", r.location, err)
		}
		list = append(list, q)
	}
	return list, nil
}

func parseRowQuestion(cell func(name string) string) (q trivia.Question, err error) {
	q = trivia.Question{Text: cell("question"), Seconds: defaultSeconds, Picture: cell("picture") + cell("image")}
	q.Explanation = cell("explanation")
	q.IsPoll = strings.EqualFold(cell("correct"), "poll")
	if limit := cell("time"); limit != "" {
		if q.Seconds, err = strconv.ParseFloat(strings.Replace(limit, ",", ".", 1), 64); err != nil {
			return q, fmt.Errorf("time limit %q: want a number of seconds", limit)
		}
		q.Seconds = min(q.Seconds, 120) // Kahoot allows 240
	}

	index := map[string]int{} // of a choice, by its column's number and letter. A column in between may be empty
	for i := range trivia.MaxChoices {
		if choice := cell(fmt.Sprint("answer", i+1)); choice != "" {
			index[strconv.Itoa(i+1)], index[string(rune('A'+i))] = len(q.Choices), len(q.Choices)
			q.Choices = append(q.Choices, choice)
		}
	}

	var right []int
	for _, name := range strings.FieldsFunc(cell("correct"), func(r rune) bool { return strings.ContainsRune(" ,;.", r) }) {
		i, ok := index[strings.ToUpper(name)]
		if !ok && !q.IsPoll {
			return q, fmt.Errorf("correct answer %q: want the numbers of answers, such as 2 or 1,3, or the word poll", cell("correct"))
		} else if ok {
			right = append(right, i)
		}
	}
	return q, setCorrectChoices(&q, right)
}
