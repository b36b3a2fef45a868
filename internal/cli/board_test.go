//go:build integration

package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
)

type names struct{ From, To int }

func racer(i int) string { return fmt.Sprintf("racer-%030d", i) } // as long as a UUID

var league = game.Game{Name: "league", Room: game.RoomOf(
	game.OnDeliver("score", func(_ *game.None, c *game.RoomContext, in names) error {
		for i := in.From; i < in.To; i++ {
			c.Board("season").Add(racer(i), int64(i))
		}
		return nil
	}),
	game.OnDeliver("clear", func(_ *game.None, c *game.RoomContext, _ game.None) error {
		c.Board("season").Clear()
		c.Board("season").Set("ann", 1)
		return nil
	}),
)}

// A score writes one row, however large the board is. The board is reloaded from the store, and can be cleared.
func TestBoard_IsPersisted(t *testing.T) {
	t.Parallel()
	db := storetest.StartPostgres(t)
	for kind, url := range map[string]string{"files": "", "database": db.URL(t)} {
		t.Run(kind, func(t *testing.T) {
			n, size, sent, began := runCluster(t, 1, t.TempDir(), url)[0], tier.Pick(300, 300, 3000), 0, time.Now()
			took := func(what string) {
				t.Logf("%s: %v", what, time.Since(began).Round(time.Millisecond))
				began = time.Now()
			}
			send := func(event, payload string) {
				t.Helper()
				m := admin.Message{Topic: "league:", Event: event, Payload: []byte(payload)}
				sent++
				if n.deliver(t, fmt.Sprint(sent), m) != "ok" {
					t.Fatalf("delivery of %s failed, want ok", event)
				}
			}

			score := func(from, to int) { send("score", fmt.Sprintf(`{"from":%d,"to":%d}`, from, to)) }

			wantRows := func(key string, texts ...string) {
				t.Helper()
				got := strings.Join(strings.Fields(n.ask(t, cmdkit.ExitOK, "state", "league:", key)), "")
				for _, text := range texts {
					if !strings.Contains(got, text) {
						t.Errorf("room state is missing %s: %.300s", text, got)
					}
				}
			}

			for from := 0; from < size; from += 10_000 {
				score(from, min(from+10_000, size))
			}

			took(fmt.Sprint(size, " names"))
			if url != "" {
				const rows = "FROM gamed_sections WHERE key = 'league/'"
				last := db.SQL(t, url, "SELECT max(xmin::text::bigint) "+rows)
				score(1, 2)
				if got := db.SQL(t, url, "SELECT count(*) "+rows+" AND position('k/' IN name) = 1 AND xmin::text::bigint > "+last); got != "1" {
					t.Errorf("board rows written for one score = %s, want 1", got)
				}
			}

			n.kill()
			took("one score")
			n = runNode(t, n.cfg)
			score(size-1, size)
			took("a restart, and the first score")
			wantRows(racer(size-1), fmt.Sprintf(`"len":%d,"rows":[{"rank":1,`, size), fmt.Sprintf(`"score":%d}]`, 2*size-2))
			wantRows("", `"rank":100,`)
			send("clear", "{}")
			took("Clear")
			n.kill()
			n = runNode(t, n.cfg)
			n.awaitHealthy(t)
			wantRows("", `"len":1,`)
		})
	}
}
