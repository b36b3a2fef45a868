package showfile

import (
	"encoding/csv"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestCSV_KeepsQuotationMarksInCells(t *testing.T) {
	for _, separator := range []string{",", ";", "\t"} {
		for cell, want := range map[string]string{
			`What does "allegro" ask for?`: `What does "allegro" ask for?`,
			`Who wrote "Emma"`:             `Who wrote "Emma"`,
			`A 5" disk?`:                   `A 5" disk?`,
			`Is "" empty?`:                 `Is "" empty?`,
			`"Emma" is by whom?`:           `"Emma" is by whom?`,
			`"Emma" or "Persuasion"`:       `"Emma" or "Persuasion"`,
			`"Yes| we can" is by whom?`:    `"Yes| we can" is by whom?`,
			"\"Two\nlines\" by whom?":      "\"Two\nlines\" by whom?",
			` "Say ""hi""| Ann" `:          `Say "hi"| Ann`,
		} {
			file := strings.ReplaceAll("Question|A|B|Correct\n"+cell+"|a|b|A\nok?|a 3\"|\"b\"|B\n", "|", separator)
			want = strings.ReplaceAll(want, "|", separator) + ` ["a" "b"] [0] 20` + "\n" + `ok? ["a 3\"" "b"] [1] 20`
			checkImport(t, []byte(file), want)
		}
	}
}

func TestCSV_UnclosedQuotationMarkSwallowsNoRow(t *testing.T) {
	const ab = ` ["a" "b"] [0] 20`
	for _, later := range []string{`y?`, `Is "y" a vowel?`} {
		file := header + "\"Tis so?,a,b,,,,1\n" + later + ",a,b,,,,1\nz?,a,b,,,,"
		checkImport(t, []byte(file), `"Tis so?`+ab+"\n"+later+ab, "line 2: changed: players see the quotation mark", "line 4: skipped")
	}
}

func TestCSV_ReadsWhatProgramsWrite(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		separator := rapid.SampledFrom([]rune(",;\t")).Draw(t, "separator")
		cell := rapid.StringMatching("[a\",;]([a\",;\t\n ]{0,5}[a\",;])?")
		want := rapid.SliceOf(rapid.SliceOfN(cell, 1, 4)).Draw(t, "rows")

		var file strings.Builder
		w := csv.NewWriter(&file)
		w.Comma = separator
		_ = w.WriteAll(want) // a Builder cannot fail

		rows, err := splitCSV(file.String(), separator)
		isSameCell := func(c sheetCell, text string) bool { return c.text == text && c.changes == nil }
		isSameRow := func(r sheetRow, texts []string) bool { return slices.EqualFunc(r.cells, texts, isSameCell) }
		if err != nil || !slices.EqualFunc(rows, want, isSameRow) {
			t.Fatalf("splitCSV(%q) = %v, %v; want %q", file.String(), rows, err, want)
		}
	})
}
