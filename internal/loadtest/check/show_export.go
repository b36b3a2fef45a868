package check

import (
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Export is the CSV file of results that the show's host has downloaded after the show.
type Export struct {
	CSV     string
	Problem string // why the download failed; "": it succeeded
	Took    time.Duration
}

// checkExport checks that each player has exactly one row, which agrees with what that player saw.
func (j *showJudge) checkExport() {
	if j.Export == nil {
		return
	}
	if j.Export.Problem != "" {
		j.Add(ExportUnread, "%s", j.Export.Problem)
		return
	}

	rows, err := csv.NewReader(strings.NewReader(j.Export.CSV)).ReadAll()
	if err != nil || len(rows) == 0 {
		j.Add(ExportWrong, "the export is empty or not valid CSV: %v", err)
		return
	}

	byPlayer := map[string][][]string{}
	for _, row := range rows[1:] {
		byPlayer[row[0]] = append(byPlayer[row[0]], row)
	}
	for _, p := range j.players {
		if own := byPlayer[p.Name]; len(own) == 1 {
			j.checkExportRow(p, rows[0], own[0])
		} else {
			j.Add(ExportWrong, "%s has %d rows, want 1", p.Name, len(own))
		}
	}
}

func (j *showJudge) checkExportRow(p *playerState, header, row []string) {
	expect := func(column string, want any) {
		if i := slices.Index(header, column); i < 0 || row[i] != fmt.Sprint(want) {
			j.Add(ExportWrong, "row %q: want %s = %v", row, column, want)
		}
	}

	if !j.HasPowerCut { // a nickname is not a durable change
		expect("nickname", p.Nick)
	}
	if p.HasStatus {
		expect("points", p.Points)
	}
	if p.HasBalance {
		expect("prize", p.Balance)
	}

	for q := 1; q <= len(j.results); q++ {
		switch column := fmt.Sprintf("q%d_answer", q); {
		case j.doubtsStoredAnswer(p, q):
		case p.accepted[q] == noChoice:
			expect(column, "")
		default:
			expect(column, fmt.Sprintf("%c", 'A'+p.accepted[q]))
		}
	}
}

// doubtsStoredAnswer reports whether the replies leave open which answer the server has stored. A power cut may undo an accepted answer
// when it is too late to send it again.
func (j *showJudge) doubtsStoredAnswer(p *playerState, q int) bool {
	if p.accepted[q] == noChoice {
		return len(p.inDoubt[q]) > 0
	}
	return j.HasPowerCut && (p.isExcused[q] || j.mayBeLate(p, q))
}
