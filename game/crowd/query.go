package crowd

import (
	"cmp"
	"fmt"

	"gamed/game"
	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
)

// Query runs the [OnQuery] of all player parts of the room, on all nodes in parallel, and passes the sum to [OnQueryResult]. Unlike a
// [Round] it stores nothing per player, so use it for what the parts can derive, such as a leaderboard.
//
// The sum includes each part exactly once, even if nodes crash, and each part has seen the last [Standing] that was published. For nodes
// that are down it waits as [OnTally] does. Identical concurrent queries are coalesced. Query panics if the room has no
// OnQueryResult for the event, or if the encoded argument exceeds 512 bytes.
func Query[In any, E game.Name[In]](c *game.RoomContext, event E, arg In) {
	startQuery(c, part.TallyQuery, part.Query{Event: string(event)}, arg)
}

// Scan is [Query] for one page of the players, who add rows with [Accumulator.AddRow]. Begin with the zero Cursor, and continue with
// [QueryResult.Next]. The pages contain each player once, in no particular order, and are not a snapshot of one moment. In a show with
// islands ([Islands]), a scan skips disconnected islands, but includes connected ones that the game has excluded from its tallies.
func Scan[In any, E game.Name[In]](c *game.RoomContext, event E, arg In, at Cursor) {
	from := min(at.From, part.ScanEnd-1)
	width := min(cmp.Or(at.Width, firstScanWidth), part.ScanEnd-from)
	startQuery(c, part.TallyScan, part.Query{Event: string(event), From: from, To: from + width}, arg)
}

const (
	maxQueryArgBytes = 512
	firstScanWidth   = part.ScanEnd / 256
	maxScanGrowth    = 16
)

func startQuery(c *game.RoomContext, kind part.TallyKind, q part.Query, arg any) {
	q.Arg = string(part.OwnPayloadOf(arg))
	typed.RequireHandler(c, "crowd.OnQueryResult", q.Event)
	if len(q.Arg) > maxQueryArgBytes {
		panic(fmt.Sprintf("crowd: the argument of the query %s has %d bytes: want at most %d", q.Event, len(q.Arg), maxQueryArgBytes))
	}
	typed.Raw(c).Collect(part.TallyRequest{Kind: kind, Query: q})
}

// Cursor is a position in a [Scan]. The zero value is the beginning. A client may hold it. Its fields are opaque, but the largest Width
// asks for all players in one page, which suits a scan that adds no rows.
type Cursor struct {
	From, Width uint64 `msgpack:",omitempty"`
}

// QueryResult is the sum of what the player parts added to their [Accumulator]. Parts whose handler panicked are in Uncounted.Players.
type QueryResult struct {
	Tally
	Rows []string // scans only: up to 2,000 rows, 96 KiB in total
	Next *Cursor  // scans only: the next page, or nil after the last one
}

func newQueryResult(request part.TallyRequest, sum *part.Tally, missing part.Uncounted) QueryResult {
	result := QueryResult{Tally: newTally(request, sum, missing)}
	bytes := 1
	for _, row := range sum.Page.Rows {
		result.Rows = append(result.Rows, row.Text)
		bytes += len(row.Text)
	}

	if end := cmp.Or(sum.Page.CutAt, request.Query.To); request.Kind == part.TallyScan && end < part.ScanEnd {
		growth := min(0.9*part.MaxPageBytes/float64(bytes), maxScanGrowth) // so that the next page is nearly full
		result.Next = &Cursor{From: end, Width: 1 + uint64(growth*float64(end-request.Query.From))}
	}
	return result
}

// OnQueryResult gets the result of [Query] and [Scan], with the query's argument.
func OnQueryResult[S, In any, E game.Name[In]](event E, f func(*S, *game.RoomContext, In, QueryResult)) game.Handler[S, *game.RoomContext] {
	decode := typed.MustDecoder[In](string(event))
	return newHook("OnQueryResult", string(event), func(l *typed.Hooks[S, *game.RoomContext]) {
		l.OnQueryResult[string(event)] = func(s *S, c *game.RoomContext, request part.TallyRequest, sum *part.Tally, missing part.Uncounted) {
			f(s, c, decode(part.Payload(request.Query.Arg)), newQueryResult(request, sum, missing))
		}
	})
}

// OnQuery adds a player to the result of [Query] or [Scan]. f must be read-only and send nothing. It runs for all members, and for a player
// who has left, as long as the player's part has a timer, usually that of [game.Context.ExpireAfter]. After [Settle], only a scan is sure
// to reach it.
func OnQuery[S, In any, E game.Name[In]](event E, f func(S, *game.PlayerContext, In, Accumulator)) game.Handler[S, *game.PlayerContext] {
	typed.MustCodec[In](string(event), codec.Own)
	return newHook("OnQuery", string(event), func(l *typed.Hooks[S, *game.PlayerContext]) {
		l.OnQuery[string(event)] = func(s *S, c *game.PlayerContext, arg *part.SharedValue, sum *part.Accumulator) {
			f(*s, c, *typed.DecodeShared[In](arg), Accumulator{result: sum, player: c.Player()})
		}
	})
}

// Accumulator collects what one player adds to a query. It is valid only during the handler.
type Accumulator struct {
	result *part.Accumulator
	player string
}

// Add adds n to one of [Tally.Slots]. It panics unless slot is 0 to 31.
func (a Accumulator) Add(slot int, n int64) { a.result.Slots[checkSlot(slot)] += n }

// AddScore ranks the player in [Tally.Best] and [Tally.Ranking], unless score is negative. Call it at most once. It panics if the label
// exceeds 128 bytes.
func (a Accumulator) AddScore(score int32, label string) {
	if score >= 0 {
		a.result.Scores = append(a.result.Scores, part.Scored{Player: a.player, Label: checkLabel(label), Score: score})
	}
}

// AddRow adds the player's row to a scan. Call it at most once. It panics if the row exceeds 64 KiB.
func (a Accumulator) AddRow(text string) {
	if len(text) > part.MaxRowBytes {
		panic(fmt.Sprintf("crowd: the row has %d bytes: want at most %d", len(text), part.MaxRowBytes))
	}
	a.result.Rows = append(a.result.Rows, part.Row{Position: part.ScanPosition(a.player), Text: text})
}
