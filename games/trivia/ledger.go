package trivia

import (
	"encoding/csv"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gamed/game"
	"gamed/protocol"
)

// This file has the export. Each player part writes its own row of CSV and delivers it to one of the run's ledgers at the end.
// So no room gets a message from every player. The host reads the ledgers through the show's room, a page at a time.

const (
	ledgerPrefix = "ledger.."
	pageBytes    = 96 << 10 // an answer may have 128 KiB
	pageRows     = 2000
)

// ledgerCount returns how many ledgers a show has in each cluster. None gets more rows than a branch has members.
func ledgerCount(show string) uint32 {
	_, branches, _, _ := protocol.SplitBranch(show)
	return uint32(min(max(32, branches), protocol.MaxBranches))
}

func ledgerAddress(show string, run int64, n uint32) game.Address {
	show, _, _ = strings.Cut(show, "..") // all branches of a cluster use the same ledgers
	return game.Address{Topic: fmt.Sprintf("trivia:%s%x.%x.%d", ledgerPrefix, crc32.ChecksumIEEE([]byte(show)), run, n)}
}

type row struct {
	Run int64
	CSV string
}

// deliverExportRow delivers the player's row. It replaces an earlier one.
func (p *contestant) deliverExportRow(c *game.PlayerContext, room standing) {
	s := p.Sheet
	if s == nil || !s.HasExport {
		return
	}

	cells := []string{escapeFormula(c.Player()), escapeFormula(p.Nick), roleNames[p.Role], fmt.Sprint(s.Points), fmt.Sprint(s.Prize)}
	for q := 1; q <= s.Of; q++ {
		switch choice, ok := p.choiceForQuestion(q); {
		case !ok:
			cells = append(cells, "", "", "", "")
		case q > len(room.Keys) || room.Keys[q-1] == 0: // the show was aborted before the result, or no choice is right, as in a poll
			cells = append(cells, string(rune('A'+choice)), "", fmt.Sprint(s.Marks[q-1].Took.Milliseconds()), "")
		case s.Marks[q-1].IsRight:
			cells = append(cells, string(rune('A'+choice)), "1", fmt.Sprint(s.Marks[q-1].Took.Milliseconds()), fmt.Sprint(s.Marks[q-1].Worth))
		default:
			cells = append(cells, string(rune('A'+choice)), "0", fmt.Sprint(s.Marks[q-1].Took.Milliseconds()), "0")
		}
	}
	for q := 1; q <= s.Of; q++ {
		cells = append(cells, fmt.Sprint(room.Stoppages.ofQuestion(q).Milliseconds()))
	}

	ledgerIndex := crc32.ChecksumIEEE([]byte(c.Player())) % ledgerCount(c.Topic())
	c.Deliver(ledgerAddress(c.Topic(), p.Run, ledgerIndex), rowMessage, row{p.Run, csvLine(cells)})
	c.Round(roundName(p.Run, "owed")).Add(rowSlot, 1)
}

func (*contestant) onExportRowDelivered(c *game.PlayerContext, sent row, _ error) {
	c.Round(roundName(sent.Run, "owed")).Add(rowSlot, -1)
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

// formula matches where a spreadsheet would begin one. In some countries it also begins a cell at each semicolon.
var formula = regexp.MustCompile(`(^|;)([ "]*[=+@-])`)

// escapeFormula keeps a spreadsheet from running a player's name as a formula.
func escapeFormula(cell string) string { return formula.ReplaceAllString(cell, "$1'$2") }

// ledger has the rows in a table, and their order on a board.
type ledger struct{}

var ledgerRoom = game.RoomOf(
	game.OnDeliver(rowMessage, (*ledger).storeRow),
	game.OnAsk(rowsRequest, ledger.readCSVPage),
	game.OnJoin(refuseJoin[ledger]),
)

func (*ledger) storeRow(c *game.RoomContext, in row) error {
	rows := game.TableOf[string](c, "rows")
	player := c.From().Player
	if _, isKnown := rows.Get(player); !isKnown {
		c.Board("order").Set(player, -int64(rows.Len())) // new rows go to the end, so that a running export has none twice
	}
	rows.Put(player, in.CSV)
	c.ExpireAfter(roomExpiry)
	return nil
}

// cursor is a position in the export. The zero value is the beginning.
type cursor struct {
	Ledger uint32 `msgpack:",optional" limit:"0..64"` // 64 is behind the last one
	Row    int    `msgpack:",optional" limit:"0.."`
	Run    string `msgpack:",optional"`
	Island string `msgpack:",omitempty"` // "": the hub
}

// rowsQuery asks a ledger for a page.
type rowsQuery struct {
	cursor
	Caller game.Caller
	Header string
}

type csvPage struct {
	CSV  string
	Next *cursor `msgpack:",omitempty"` // the payload for the next page; nil after the last
}

func (ledger) readCSVPage(c *game.RoomContext, in rowsQuery) (csvPage, error) {
	var text strings.Builder
	text.WriteString(in.Header)
	rows := game.TableOf[string](c, "rows")
	next := in.cursor
	for _, entry := range c.Board("order").Range(in.Row+1, pageRows) {
		if text.Len() > pageBytes {
			break
		}
		line, _ := rows.Get(entry.Name)
		text.WriteString(line)
		next.Row++
	}

	if next.Row >= rows.Len() {
		next.Ledger++
		next.Row = 0
	}
	return csvPage{text.String(), &next}, nil
}

func (r *room) requestExportPage(c *game.RoomContext, in cursor) (csvPage, error) {
	from := rowsQuery{cursor: in}
	run := strconv.FormatInt(r.Run, 36)
	switch {
	case !r.HasExport:
		return csvPage{}, game.Refuse(protocol.CodeConflict, "there is no show that was opened with export")
	case r.Phase != approving && r.Phase != over:
		return csvPage{}, game.Refuse(protocol.CodeConflict, "the show is not over yet")
	case r.LacksRows:
		return csvPage{}, game.Refuse(protocol.CodeBusy, "not all results have come in yet; if nodes are down, wait for them")
	case in == cursor{}:
		from.Header = csvHeader(r.Of)
		from.Run = run
	case in.Run != run:
		return csvPage{}, errors.New("run: another show was opened during the export")
	}

	isLost := func(i game.Island) bool { return i.Name == in.Island && !i.IsCounted && !i.IsConnected(c.Now()) }
	if slices.ContainsFunc(c.Islands().All(), isLost) {
		cells := make([]string, 5+5*r.Of)
		cells[0] = "(island " + in.Island + ")"
		cells[2] = "unreachable"
		return csvPage{csvLine(cells), nextIslandCursor(c, in)}, nil
	}

	from.Caller = c.Defer()
	c.Islands().Ask(in.Island, ledgerAddress(c.Topic(), r.Run, in.Ledger), rowsRequest, from)
	return csvPage{}, nil
}

func (*room) replyWithExportPage(c *game.RoomContext, asked rowsQuery, page csvPage, err error) {
	if page.Next == nil || page.Next.Ledger >= ledgerCount(c.Topic()) {
		page.Next = nextIslandCursor(c, asked.cursor)
	}
	c.Reply(asked.Caller, page, err)
}

// nextIslandCursor returns the beginning of the next island's rows; nil after the last.
func nextIslandCursor(c *game.RoomContext, after cursor) *cursor {
	for i, island := range c.Islands().All() {
		if i > 0 && island.Name > after.Island {
			return &cursor{Run: after.Run, Island: island.Name}
		}
	}
	return nil
}
