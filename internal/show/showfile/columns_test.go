package showfile

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"gamed/internal/testkit"
)

func TestColumns_ChosenByHost(t *testing.T) {
	const rows = 50
	book := excelize.NewFile()
	defer book.Close()
	for row := range rows {
		testkit.Must(t, book.SetSheetRow("Sheet1", fmt.Sprint("A", row+1), &[]string{"One, two, or three?", "2", "1", "3", "B"}))
	}
	xlsx, err := book.WriteToBuffer()
	testkit.Must(t, err)

	for _, file := range [][]byte{xlsx.Bytes(), []byte(strings.Repeat("One, two, or three?;2;1;3;B\n", rows))} {
		_, _, err := Defaults{}.Parse(file, "")
		if unknown, ok := errors.AsType[*UnknownTableError](err); !ok || len(unknown.Rows) != previewRows || unknown.Rows[0][4] != "B" {
			t.Fatalf("Parse = %v (%#v), want an UnknownTableError with a preview", err, unknown)
		}

		for columns, want := range map[string]string{"question,right,choice,choice,": "2", "question,choice,choice,choice,correct": "1"} {
			show, warnings, err := Defaults{Columns: strings.Split(columns, ",")}.Parse(file, "")
			if err != nil || len(warnings) > 0 || len(show.Questions) != rows {
				t.Fatalf("%s: Parse = %d questions, %v, %v; want %d and no warnings", columns, len(show.Questions), warnings, err, rows)
			}

			places := map[int]bool{}
			for _, q := range show.Questions {
				places[q.Answer] = true
				if q.Choices[q.Answer] != want {
					t.Fatalf("%s: question = %+v, want the correct answer %q", columns, q, want)
				}
			}
			if isMoved := len(places) > 1; isMoved != strings.Contains(columns, "right") {
				t.Errorf("%s: positions of correct answers = %v, want them shuffled only with the column right", columns, places)
			}
		}
	}
}
