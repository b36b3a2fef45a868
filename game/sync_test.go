package game_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
)

type board struct {
	Round   int
	Secrets map[string]string // by group or player
	Filler  []string
}

type secret struct{ For, Text string }

type sight struct {
	Round, Members int
	Secret         string
	Filler         []string
}

// boards is a game whose view has the secret of the key that keyOf returns.
func boards(keyOf func(*game.RoomContext) string, more ...game.Handler[board, *game.RoomContext]) game.Game {
	return game.Game{Name: "board", Room: game.RoomOf(append(more,
		game.Sync(func(b board, c *game.RoomContext) sight {
			return sight{b.Round, c.MemberCount(), b.Secrets[keyOf(c)], b.Filler}
		}),
		game.On("hide", func(b *board, _ *game.RoomContext, in secret) (game.None, error) {
			b.Secrets[in.For] = in.Text
			return game.None{}, nil
		}),
		game.On("team", func(_ *board, c *game.RoomContext, team string) (game.None, error) {
			c.SetGroup(c.Player(), team)
			return game.None{}, nil
		}),
		game.On("fill", func(b *board, _ *game.RoomContext, n int) (game.None, error) {
			b.Filler = slices.Repeat([]string{strings.Repeat("x", 50)}, n)
			return game.None{}, nil
		}),
		game.On("next", func(b *board, c *game.RoomContext, how string) (game.None, error) {
			b.Round++
			switch how {
			case "fail":
				return game.None{}, errors.New("no")
			case "close":
				c.Close()
			}
			return game.None{}, nil
		}),
	)...)}
}

const boardTopic = "board:a"

func atBoard(w *gametest.World, names ...string) (players []*gametest.Player) {
	for _, name := range names {
		w.Player(name).OK(boardTopic, "join", nil)
		players = append(players, w.Player(name))
	}
	return players
}

func TestSync_PerMemberViewSurvivesCrashAndResume(t *testing.T) {
	w := gametest.New(t, boards((*game.RoomContext).Player))
	players := atBoard(w, "ann", "bob")
	ann := players[0]
	bob := players[1]
	ann.OK(boardTopic, "hide", secret{"ann", "ace"})
	w.Crash(game.Address{Topic: boardTopic})
	bob.Drop()
	ann.OK(boardTopic, "hide", secret{"bob", "king"})
	ann.OK(boardTopic, "next", "")
	ann.Call(boardTopic, "next", "fail")
	bob.Resume()

	for p, own := range map[*gametest.Player]string{ann: "ace", bob: "king"} {
		if got, want := p.State(boardTopic).String(), `{"filler":[],"members":2,"round":1,"secret":"`+own+`"}`; got != want {
			t.Errorf("state of %s = %s, want %s", p.Name(), got, want)
		}
	}

	if a, b := fmt.Sprint(ann.Pushes()), fmt.Sprint(bob.Pushes()); strings.Contains(a, "king") || strings.Contains(b, "ace") {
		t.Errorf("a secret leaked to the other player:\n%s\n%s", a, b)
	}

	bob.End()
	if got := ann.Pushes(); len(got) != 1 || !strings.HasSuffix(got[0].String(), `"changes":[[["members"],1]]}`) {
		t.Errorf("ann's pushes after bob left = %v, want one change of members to 1", got)
	}

	ann.OK(boardTopic, "sync", nil)
	if got := ann.Push("sync"); got.Has("from") {
		t.Errorf("push after a sync call = %v, want the full view", got)
	}

	ann.OK(boardTopic, "next", "close")
	if ann.State(boardTopic).Int("round") != 2 {
		t.Error("ann did not receive the final state of the closed room")
	}
}

// The old owner's last push may have been lost in the crash.
func TestView_SentInFullAfterTakeover(t *testing.T) {
	w := gametest.New(t, boards((*game.RoomContext).Player))
	ann := atBoard(w, "ann")[0]
	ann.Pushes()
	w.Crash(game.Address{Topic: boardTopic})
	if ann.Push("sync").Has("from") {
		t.Error("ann received a delta after the takeover, want the full view")
	}
}

func TestSync_ComputesSharedViewOnce(t *testing.T) {
	for want, keyOf := range map[int]func(*game.RoomContext) string{
		1: func(*game.RoomContext) string { return "" },
		2: (*game.RoomContext).OwnGroup,
		3: func(c *game.RoomContext) string { return c.Group(c.Player()) },
	} {
		runs := 0
		w := gametest.New(t, boards(func(c *game.RoomContext) string { runs++; return keyOf(c) }))
		players := atBoard(w, "ann", "bob", "cat")
		players[0].OK(boardTopic, "team", "red")
		runs = 0
		players[0].OK(boardTopic, "hide", secret{"red", "flag"})

		if runs != want {
			t.Errorf("the view was computed %d times, want %d", runs, want)
		}

		players[1].OK(boardTopic, "team", "red")
		players[0].OK(boardTopic, "team", "blue")
		for i, p := range players {
			if knows := p.State(boardTopic).Text("secret") == "flag"; knows != (i == 1 && want > 1) {
				t.Errorf("%d views: state of %s = %s, want the secret only in the view of group red", want, p.Name(), p.State(boardTopic))
			}
		}
	}
}

func TestView_LargeIsChunkedAndCatchesUp(t *testing.T) {
	w := gametest.New(t, boards((*game.RoomContext).OwnGroup))
	ann := atBoard(w, "ann")[0]
	ann.OK(boardTopic, "fill", 10_000)
	bob := atBoard(w, "bob")[0]
	size := 0
	for _, push := range bob.Pushes() {
		size += len(push.Payload)
	}
	if size > 64<<10 {
		t.Errorf("first burst = %d bytes, want at most 64 KiB", size)
	}

	ann.OK(boardTopic, "next", "")
	w.Advance(time.Second)
	for _, p := range []*gametest.Player{ann, bob} {
		var got sight
		if err := p.State(boardTopic).Payload.Decode(&got); err != nil || len(got.Filler) != 10_000 || got.Round != 1 {
			t.Errorf("%s has %d texts in round %d (error %v), want 10000 in round 1", p.Name(), len(got.Filler), got.Round, err)
		}
	}
}

func TestSync_CastChangesWaitForFastTick(t *testing.T) {
	for period, want := range map[time.Duration]int64{50 * time.Millisecond: 0, time.Second: 1} {
		w := gametest.New(t, boards((*game.RoomContext).Player, game.OnTick(func(*board, *game.RoomContext) {}),
			game.OnCreate(func(_ *board, c *game.RoomContext) { c.SetTickInterval(period) })))
		ann := atBoard(w, "ann")[0]
		ann.Cast(boardTopic, "next", "")
		before := ann.State(boardTopic).Int("round")
		w.Advance(period)
		if before != want || ann.State(boardTopic).Int("round") != 1 {
			t.Errorf("period %v: round = %d before the tick, then state = %s; want %d, then round 1",
				period, before, ann.State(boardTopic), want)
		}
	}
}

func TestSync_SendsStateAfterPossiblePushLoss(t *testing.T) {
	type hand struct{ Cards int }
	room := game.RoomOf(
		game.View(func(h hand, _ *game.RoomContext) hand { return h }),
		game.On("deal", func(h *hand, c *game.RoomContext, _ game.None) (game.None, error) {
			h.Cards++
			c.SetGroup("bob", "red")
			c.Send("ann", "hand", *h)
			c.Broadcast("hand", *h, game.To("red"))
			c.Broadcast("dealt", nil)
			return game.None{}, nil
		}, game.Anyone),
	)

	filter := game.PlayerOf(game.OnView(func(_ *game.None, _ *game.PlayerContext, h hand) hand { return hand{-h.Cards} }))
	const dealt = `board:a dealt {}`
	for want, g := range map[string]game.Game{
		dealt + ` board:a state {"cards":1,"offset":1}`: {Name: "board", Room: room},
		`board:a state {"cards":-1,"offset":1}`:         {Name: "board", Room: room, Player: filter, PlayerParts: game.OutliveRoom},
	} {
		w := gametest.New(t, g)
		players := atBoard(w, "ann", "bob", "cat")
		for _, p := range players {
			p.Drop()
		}
		w.Player("host").OK(boardTopic, "deal", nil)
		w.Crash(game.Address{Topic: boardTopic})
		for i, want := range []string{want, want, dealt} {
			players[i].Resume()
			if got := fmt.Sprint(players[i].Pushes()); got != "["+want+"]" {
				t.Errorf("pushes of %s = %s, want %s", players[i].Name(), got, want)
			}
		}
	}
}
