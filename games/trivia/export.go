package trivia

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// This file implements the export of a show's results as CSV. Nothing is stored for it: when the host asks for a page, the room scans the
// player parts, and each derives its row of CSV.

// cursor is a position in the export. The zero value is the beginning.
type cursor struct {
	crowd.Cursor
	Version string `msgpack:",optional" limit:"..64"` // the version of the questions, because they determine the columns
	HasGap  bool   `msgpack:"gap,omitempty"`          // an earlier page has said that rows are missing
	Due     int64  `msgpack:",omitempty"`             // the remaining pages must have at least so many rows with an answer
}

// pageRequest is the argument of the query that collects the players' rows for one page of the export.
type pageRequest struct {
	Run       int64
	Questions int
	At        cursor
	Caller    game.Caller
}

// lostRowsSlot counts the players of a page whose answers a later run has replaced.
const lostRowsSlot = 0

type csvPage struct {
	CSV          string
	Next         *cursor `msgpack:",omitempty"` // the payload for the next page; nil after the last
	IsIncomplete bool    `msgpack:"incomplete,omitempty"`
}

func (r *room) requestExportPage(c *game.RoomContext, in cursor) (csvPage, error) {
	switch {
	case !r.HasExport:
		return csvPage{}, game.Refuse(protocol.CodeConflict, "there is no show that was opened with export")
	case in != cursor{} && in.Version != r.questionsVersion():
		return csvPage{}, errExportOutdated
	}

	if in == (cursor{}) {
		in.Due = r.Respondents
	}
	in.Version = r.questionsVersion()
	crowd.Scan(c, rowsQuery, pageRequest{Run: r.Run, Questions: r.Of, At: in, Caller: c.Defer()}, in.Cursor)
	return csvPage{}, nil
}

var errExportOutdated = game.Refuse(protocol.CodeInvalid, "the show was replaced or edited during the export: export again")

func (r *room) replyWithExportPage(c *game.RoomContext, asked pageRequest, result crowd.QueryResult) {
	if asked.Run != r.Run {
		c.Reply(asked.Caller, nil, errExportOutdated)
		return
	}

	gaps := r.describeExportGaps(c, result.Uncounted)
	due := max(asked.At.Due-countRowsWithAnswer(result.Rows, asked.Questions), 0)
	hasLostRows := result.Slots[lostRowsSlot] > 0 || result.Next == nil && due > 0
	if hasLostRows && len(gaps) == 0 {
		gaps = append(gaps, "players whose answers are no longer stored")
	}
	page := csvPage{CSV: strings.Join(result.Rows, ""), IsIncomplete: asked.At.HasGap || len(gaps) > 0}
	if asked.At.From == 0 {
		page.CSV = csvHeader(asked.Questions) + page.CSV
	}
	for i := 0; i < len(gaps) && !asked.At.HasGap; i++ {
		page.CSV += csvLine(append([]string{"(" + gaps[i] + ")", "", "unreachable"}, make([]string, 2+5*asked.Questions)...))
	}
	if result.Next != nil {
		page.Next = &cursor{Cursor: *result.Next, Version: asked.At.Version, HasGap: page.IsIncomplete, Due: due}
	}
	c.Reply(asked.Caller, page, nil)
}

func countRowsWithAnswer(rows []string, questions int) (n int64) {
	for _, row := range rows {
		cells := strings.Split(row, ",") // a nickname may contain commas, so the columns are counted from the end
		answers := firstN(4*questions, cells[max(0, len(cells)-5*questions):])
		if slices.ContainsFunc(answers, func(cell string) bool { return cell != "" }) {
			n++
		}
	}
	return n
}

// describeExportGaps names the groups of players whose rows may be missing. Each becomes a row, so that the file itself says so.
func (r room) describeExportGaps(c *game.RoomContext, missing crowd.Uncounted) (gaps []string) {
	for _, island := range crowd.Islands(c) {
		if !slices.Contains(strings.Fields(missing.Islands), island.Name) {
			gaps = append(gaps, "island "+island.Name)
		}
	}
	if missing.HasPartialCluster() || missing.Players > 0 && len(gaps) == 0 {
		gaps = append(gaps, "players whose nodes did not reply")
	}
	if r.WasPlayedByV1 {
		gaps = append(gaps, "times and players from before the upgrade to 0.2")
	}
	if !r.JudgedAt.IsZero() && c.Now().Sub(r.JudgedAt) >= roomExpiry {
		gaps = append(gaps, "players whose results have expired")
	}
	return gaps
}

// addRow adds the player's row. It leaves out the open question, whose times are not final.
func (p contestant) addRow(c *game.PlayerContext, asked pageRequest, sum crowd.Accumulator) {
	s := crowd.ReadStanding[standing](c)
	if p.Run > asked.Run || p.IsRowLost {
		sum.Add(lostRowsSlot, 1)
	}
	if !p.isInRun(s) || !p.IsExported {
		return
	}

	nick := *cmp.Or(p.PlayedAs, &p.Nick)
	me := p.describe(c, s)
	cells := []string{escapeFormula(c.Player()), escapeFormula(nick), me.Role, fmt.Sprint(me.Points), fmt.Sprint(p.Prize)}
	sc := p.initialScore(s)
	for q := 1; q <= asked.Questions; q++ {
		var key byte
		if q <= len(s.Keys) {
			key = s.Keys[q-1]
		}
		sc = sc.next(c, s, p.Answers, key)
		a, hasAnswered := p.Answers.get(q)
		letter := string(rune('A' + a.choice))
		took := strconv.FormatInt(s.countedTime(q, a).Milliseconds(), 10)

		switch {
		case !hasAnswered || q == s.Q && s.Phase == asking:
			cells = append(cells, "", "", "", "")
		case key == 0: // the show was aborted before the result, or no choice is correct, as in a poll
			cells = append(cells, letter, "", took, "")
		case sc.mark == markCorrect:
			cells = append(cells, letter, "1", took, fmt.Sprint(sc.gained))
		default:
			cells = append(cells, letter, "0", took, "0")
		}
	}
	for q := 1; q <= asked.Questions; q++ {
		cells = append(cells, strconv.FormatInt(s.Stoppages.ofQuestion(q).Milliseconds(), 10))
	}
	sum.AddRow(csvLine(cells))
}

func csvHeader(questions int) string {
	cells := []string{"player", "nickname", "role", "points", "prize"}
	for q := 1; q <= questions; q++ {
		for _, name := range []string{"answer", "right", "ms", "points"} {
			cells = append(cells, "q"+strconv.Itoa(q)+"_"+name)
		}
	}
	for q := 1; q <= questions; q++ {
		cells = append(cells, "q"+strconv.Itoa(q)+"_stoppage_ms")
	}
	return csvLine(cells)
}

func csvLine(cells []string) string {
	var b strings.Builder
	_ = csv.NewWriter(&b).WriteAll([][]string{cells}) // a Builder cannot fail
	return b.String()
}

// formula matches the positions where a spreadsheet would start a formula. In some locales, each semicolon also starts a new cell.
var formula = regexp.MustCompile(`(^|;)([ "]*[=+@-])`)

// escapeFormula prevents CSV injection: a spreadsheet must not run a player's name as a formula.
func escapeFormula(cell string) string { return formula.ReplaceAllString(cell, "$1'$2") }
