package showfile

import (
	"archive/zip"
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

const sheet = "Sheet1"

func newWorkbook(t *testing.T, rows map[int][]any) *excelize.File {
	f := excelize.NewFile()
	for row, cells := range rows {
		testkit.Must(t, f.SetSheetRow(sheet, fmt.Sprint("A", row), &cells))
	}
	return f
}

func saveWorkbook(t *testing.T, f *excelize.File) []byte {
	b, err := f.WriteToBuffer()
	testkit.Must(t, err)
	return b.Bytes()
}

func setStyle(t *testing.T, f *excelize.File, cell string, style excelize.Style) {
	id, err := f.NewStyle(&style)
	testkit.Must(t, err)
	testkit.Must(t, f.SetCellStyle(sheet, cell, cell, id))
}

func TestKahootsTemplate(t *testing.T) {
	f := newWorkbook(t, map[int][]any{
		2: {"", "Quiz template"},
		3: {"", "Questions have a limit of 120 characters"},
		8: {"", "Question - max 120 characters", "Answer 1 - max 75 characters", "Answer 2", "Answer 3", "Answer 4",
			"Time limit (sec) – 5, 10, 20, 30, 60, 90, 120, or 240 secs", "Correct answer(s) - choose at least one"},
		9:  {1, "Seven times six?", 42, 48, nil, nil, 30, 1},
		10: {2},
		11: {3, "x?", "a", "b", nil, nil, 30, 3},
	})
	checkImport(t, saveWorkbook(t, f), `Seven times six? ["42" "48"] [0] 30`, `row 11: skipped: correct answer "3"`)
}

func TestXLSX_ReadsCellsAsDisplayed(t *testing.T) {
	f := newWorkbook(t, map[int][]any{
		1: {"Question", "A", "B", "C", "D", "E", "F", "G", "Correct"},
		2: {nil, 0.25, 0.75, 7, 2.5, true, 0.30000000000000004, 3, "A"},
	})
	testkit.Must(t, f.SetCellRichText(sheet, "A2", []excelize.RichTextRun{
		{Text: "2"}, {Text: "3", Font: &excelize.Font{VertAlign: "superscript"}},
		{Text: "\r\nH"}, {Text: "2", Font: &excelize.Font{VertAlign: "subscript"}},
	}))
	setStyle(t, f, "B2", excelize.Style{NumFmt: 9})
	setStyle(t, f, "C2", excelize.Style{NumFmt: 12})
	setStyle(t, f, "D2", excelize.Style{CustomNumFmt: new("000")})
	setStyle(t, f, "E2", excelize.Style{CustomNumFmt: new(`0.00" km"`), Font: &excelize.Font{Bold: true}})
	checkImport(t, saveWorkbook(t, f), "2³\nH₂"+` ["25%" "3/4" "007" "2.50 km" "TRUE" "0.3" "3"] [0] 20`)
}

func TestXLSX_ListsDroppedContent(t *testing.T) {
	rows := map[int][]any{1: {"Question", "A", "B", "C", "Correct"}}
	for row := 2; row <= 9; row++ {
		rows[row] = []any{"x?", "a", 45293, nil, "A"}
	}
	f := newWorkbook(t, rows)

	setStyle(t, f, "C2", excelize.Style{NumFmt: 14})
	underlined := excelize.RichTextRun{Text: "x", Font: &excelize.Font{Underline: "single"}}
	testkit.Must(t, f.SetCellRichText(sheet, "A3", []excelize.RichTextRun{underlined, {Text: "?"}}))
	testkit.Must(t, f.AddShape(sheet, &excelize.Shape{Cell: "G4", Type: "rect"}))
	testkit.Must(t, f.MergeCell(sheet, "D4", "D5"))
	testkit.Must(t, f.SetCellValue(sheet, "XFD6", "far"))
	testkit.Must(t, f.SetRowVisible(sheet, 7, false))
	setStyle(t, f, "C8", excelize.Style{Font: &excelize.Font{Strike: true}})
	setStyle(t, f, "B9", excelize.Style{Font: &excelize.Font{Family: "Symbol"}})
	for _, name := range []string{"Empty", "Round 2"} {
		_, err := f.NewSheet(name)
		testkit.Must(t, err)
	}
	testkit.Must(t, f.SetCellValue("Round 2", "A1", "Question"))

	checkImport(t, saveWorkbook(t, f), `x? ["a" "2024-01-02"] [0] 20`+strings.Repeat("\n"+`x? ["a" "45293"] [0] 20`, 6),
		"row 2: changed: a date", "row 3: changed: bold", "row 4: changed: a picture", "row 5: changed: a cell that is merged",
		`row 6: changed: "far" is left out`, "row 7: skipped: the row is hidden", "row 8: changed: bold", `row 9: changed: "a" is shown`,
		`sheet "Round 2": skipped`)
}

// zipWorkbook makes a file that no spreadsheet program would write.
func zipWorkbook(t *testing.T, rows, sharedStrings string) []byte {
	var b bytes.Buffer
	archive := zip.NewWriter(&b)
	for name, content := range map[string]string{
		"xl/workbook.xml":            `<workbook><sheets><sheet name="a" id="r1"/></sheets></workbook>`,
		"xl/_rels/workbook.xml.rels": `<Relationships><Relationship Id="r1" Target="/xl/a.xml"/></Relationships>`,
		"xl/a.xml":                   "<worksheet><sheetData>" + rows + "</sheetData></worksheet>",
		"xl/sharedStrings.xml":       "<sst>" + sharedStrings + "</sst>",
	} {
		w, err := archive.Create(name)
		testkit.Must(t, err)
		_, err = w.Write([]byte(content))
		testkit.Must(t, err)
	}
	testkit.Must(t, archive.Close())
	return b.Bytes()
}

func TestXLSX_SkipsQuestionWithMissingValue(t *testing.T) {
	row := func(last string, texts ...string) string {
		return `<row><c t="inlineStr"><is><t>` + strings.Join(texts, `</t></is></c><c t="inlineStr"><is><t>`) + "</t></is></c>" + last + "</row>"
	}
	rows := row("", "Question", "Correct", "A", "B", "C") + row(`<c s="9"><v>5</v></c>`, "o_x006B_?", "A", "a", "b")
	for _, cell := range []string{`<c t="e"><v>#REF!</v></c>`, "<c><f>1+1</f></c>", `<c t="s"><v>7</v></c>`} {
		rows += row(cell, "x?", "1", "a", "b")
	}
	checkImport(t, zipWorkbook(t, rows, ""), `ok? ["a" "b" "5"] [0] 20`,
		"row 3: skipped: a cell has the error", "row 4: skipped: a formula", "row 5: skipped: the text of a cell is missing")
}

func TestXLSX_BombsUseLittleMemory(t *testing.T) {
	sharedCells := "<row>" + strings.Repeat(`<c t="s"><v>0</v></c>`, 1000) + "</row>"
	for name, c := range map[string]struct{ rows, sharedStrings, want string }{
		"zip":         {strings.Repeat(" ", maxXMLBytes), "", "unpacks to more than 4 MiB"},
		"shared text": {sharedCells, "<si><r><t>" + strings.Repeat("a", 1<<20) + "</t></r></si>", "more than 2 MiB of text"},
		"shared runs": {strings.Repeat(sharedCells, 2), "<si>" + strings.Repeat("<r/>", 20_000) + "</si>", "more than 2 MiB of text"},
		"sparse":      {strings.Repeat(`<row r="1048576"><c r="XFD1048576" t="s"><v>0</v></c></row>`, 5000), "<si><t>a</t></si>", "header"},
	} {
		file := zipWorkbook(t, c.rows, c.sharedStrings)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, err := parse(file, "")
		runtime.ReadMemStats(&after)

		allocated := (after.TotalAlloc - before.TotalAlloc) >> 20
		isTooMuch := allocated > 100 && !tier.IsRace // under the race detector sync.Pool drops values
		if isTooMuch || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: Parse allocated %d MiB and returned %v, want at most 100 MiB and %q", name, allocated, err, c.want)
		}
	}
}

// A format and a number are untrusted input, and must neither hang nor crash the import.
func FuzzFormatNumber(base *testing.F) {
	f := tier.NewFuzzer(base)
	f.Add("# ?/?", "Inf")
	f.Add("# ?/?", "NaN")
	f.Add("# ?/?", "1e300")
	f.Add(`[Red]#,##0.00" km";(0%);0.0E+00`, "-1234.5")
	f.Add("[$-411]ggge mmm d [h]:mm:ss.0 AM/PM", "45293.5")
	f.Fuzz(func(t *testing.T, code, value string) {
		n := newNumberFormatter()
		testkit.Must(t, n.setFormats([]xlsxFormat{{ID: 164, Code: code}}, false))
		if text := n.formatNumber(value, 164, new(findings)); text == "" && value != "" {
			t.Errorf("formatNumber(%q) with format %q is empty, want a text", value, code)
		}
	})
}
