package show

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gamed/games/trivia"
)

// This file makes the file of results from the rows that the "export" event returns. No room holds all rows, so they arrive unsorted, and
// the client has to sort them. The host's page does the same in results.js, and a test checks that both produce the same file.

// The cells of a row after the nickname. Each question then has its answer, whether that was correct, its time and its points.
const (
	roleCell = iota
	pointsCell
	_ // the prize
	firstAnswerCell

	cellsPerAnswer   = 4
	cellsPerQuestion = cellsPerAnswer + 1 // plus the time added for outages, at the end of the row
)

const (
	unranked      = -1
	finalistBonus = 1_000_000_000 // more than any points
)

type scoredRow struct {
	line  string
	score int
}

// writeRankedResults sorts the rows. It adds a winner's claim code, the rank, and a column with each question's text and answers.
func writeRankedResults(out io.Writer, exported string, questions []trivia.Question, claimByPlayer map[string]string) error {
	lines := strings.Split(strings.TrimSuffix(exported, "\n"), "\n")
	var rows []scoredRow
	for _, line := range lines[1:] {
		cells := splitCells(line, len(questions))
		if cells == nil {
			return fmt.Errorf("the exported row %.60q does not fit %d questions (too few columns): export again", line, len(questions))
		}
		rows = append(rows, scoredRow{line: line, score: scoreOf(cells, len(questions))})
	}
	slices.SortStableFunc(rows, func(a, b scoredRow) int { return cmp.Compare(b.score, a.score) })

	w := bufio.NewWriter(out)
	headings := []string{lines[0], "claim_code", "rank"}
	for i, q := range questions {
		headings = append(headings, quoteCell(fmt.Sprintf("%d. %s", i+1, q.Text)))
	}
	fmt.Fprintln(w, strings.Join(headings, ","))

	rank := ""
	for i, row := range rows {
		if row.score == unranked {
			rank = ""
		} else if i == 0 || row.score != rows[i-1].score {
			rank = strconv.Itoa(i + 1)
		}
		player, _, _ := strings.Cut(strings.TrimPrefix(row.line, "'"), ",")
		fmt.Fprintf(w, "%s,%s,%s,%s\n", row.line, claimByPlayer[player], rank, strings.Join(listAnswerTexts(row.line, questions), ","))
	}
	return w.Flush()
}

// splitCells returns the cells after the nickname, or nil. It counts from the end, because only a nickname can have a comma.
func splitCells(line string, questions int) []string {
	cells := strings.Split(line, ",")
	count := firstAnswerCell + cellsPerQuestion*questions
	if len(cells) < count {
		return nil
	}
	return cells[len(cells)-count:]
}

// scoreOf ranks finalists first. Then points decide, or in an elimination the number of correct answers.
func scoreOf(cells []string, questions int) int {
	right := 0
	for q := range questions {
		if cells[firstAnswerCell+cellsPerAnswer*q+1] == "1" {
			right++
		}
	}

	points, _ := strconv.Atoi(cells[pointsCell]) // the row for unreachable players has no points
	switch cells[roleCell] {
	case "banned", "unreachable":
		return unranked
	case "winner", "finalist", "placed":
		return finalistBonus + points
	}
	return cmp.Or(points, right)
}

func listAnswerTexts(line string, questions []trivia.Question) []string {
	cells := splitCells(line, len(questions))
	texts := make([]string, len(questions))
	for i, q := range questions {
		letter := cells[firstAnswerCell+cellsPerAnswer*i]
		if letter != "" && int(letter[0]-'A') < len(q.Choices) {
			texts[i] = quoteCell(q.Choices[letter[0]-'A'])
		}
	}
	return texts
}

var (
	lineBreaks   = regexp.MustCompile(`[\r\n\t]+`)
	formulaStart = regexp.MustCompile(`(^|;)([ "]*[=+@-])`)
)

// quoteCell keeps a text on one line, and prevents CSV injection, because the questions may be untrusted.
func quoteCell(text string) string {
	text = formulaStart.ReplaceAllString(lineBreaks.ReplaceAllString(text, " "), "$1'$2")
	return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
}
