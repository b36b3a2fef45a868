package game_test

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
)

func TestScan_HasEachPlayerOnce(t *testing.T) {
	const players = 300
	for _, topics := range [][2]string{{"x:a", "x:a"}, {"x:a..1", "x:a..1.0"}} {
		seen := map[string]int{}
		failed := 0
		w := gametest.New(t, crowd.Branched(game.Game{
			Name: "x",
			Room: game.RoomOf(
				act("scan", func(c *game.RoomContext) { crowd.Scan(c, "rows", 3000, crowd.Cursor{Width: math.MaxUint64}) }),
				crowd.OnQueryResult("rows", func(_ *counter, c *game.RoomContext, size int, page crowd.QueryResult) {
					failed += page.Uncounted.Players
					for _, row := range page.Rows {
						seen[strings.TrimSpace(row)]++
					}
					if len(page.Rows)*size > 96<<10 {
						t.Errorf("a page has %d rows of %d bytes, want at most 96 KiB in total", len(page.Rows), size)
					}
					if page.Next != nil {
						crowd.Scan(c, "rows", size, *page.Next)
					}
				}),
			),
			PlayerParts: game.OutliveRoom,
			Player: game.PlayerOf(crowd.OnQuery("rows", func(_ counter, c *game.PlayerContext, size int, sum crowd.Accumulator) {
				sum.AddRow(fmt.Sprintf("%*s", size, c.Player()))
				if c.Player() == "p7" {
					panic("a bug")
				}
			})),
		}))

		for i := range players {
			w.Player(fmt.Sprint("p", i)).OK(topics[1], "join", nil)
		}
		w.Player("host").OK(topics[0], "scan", nil)
		w.Advance(time.Second)
		if len(seen) != players-1 || slices.Max(slices.Collect(maps.Values(seen))) != 1 || failed == 0 {
			t.Errorf("%s: %d failed, rows by player: %v; want each player but p7 once", topics[0], failed, seen)
		}
	}
}

// A node's page is one message to the room, and a message has at most protocol.MaxValues values. The rows must not count as such.
func TestScan_OneNodeFillsPageWithShortRows(t *testing.T) {
	const players = 2100
	var pageSizes []int
	w := gametest.New(t, game.Game{
		Name: "x",
		Room: game.RoomOf(
			act("scan", func(c *game.RoomContext) { crowd.Scan(c, "rows", 0, crowd.Cursor{Width: math.MaxUint64}) }),
			crowd.OnQueryResult("rows", func(_ *counter, c *game.RoomContext, _ int, page crowd.QueryResult) {
				pageSizes = append(pageSizes, len(page.Rows))
				if page.Next != nil {
					crowd.Scan(c, "rows", 0, *page.Next)
				}
			}),
		),
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(crowd.OnQuery("rows", func(_ counter, c *game.PlayerContext, _ int, sum crowd.Accumulator) {
			sum.AddRow(c.Player())
		})),
	})

	for i := range players {
		w.Player(fmt.Sprint("p", i)).OK("x:a", "join", nil)
	}
	w.Player("host").OK("x:a", "scan", nil)
	w.Advance(time.Second)
	if want := []int{2000, 100}; !slices.Equal(pageSizes, want) {
		t.Errorf("rows on each page = %v, want %v", pageSizes, want)
	}
}
