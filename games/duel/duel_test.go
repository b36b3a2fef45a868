package duel

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

func enter(p *gametest.Player) (topic, team string) {
	topic = p.OK(Lobby, "find", nil).Text("topic")
	return topic, p.OK(topic, "join", nil).Text("team")
}

func ticks(t *testing.T, p *gametest.Player) (all []Tick) {
	for _, push := range p.Pushes() {
		var tick Tick
		if err := push.Payload.Decode(&tick); err != nil {
			t.Fatal(err)
		}
		if push.Event == "tick" {
			all = append(all, tick)
		}
	}
	return all
}

func TestMatch_PlayersSeeOnlyOwnTeam(t *testing.T) {
	w := gametest.New(t, Game())
	teamOf := map[string]string{}
	topic := ""
	for i := range seats {
		name := fmt.Sprint("p", i)
		topic, teamOf[name] = enter(w.Player(name))
	}

	late := w.Player("late")
	late.Refused(protocol.CodeForbidden, topic, "join", nil)
	late.Refused(protocol.CodeNotFound, "duel:invented", "join", nil)
	late.OK(topic, "join", gametest.JSON(`{"spectator":true}`))
	w.Crash(game.Address{Topic: topic})
	w.Advance(time.Second)

	for name, team := range teamOf {
		got := ticks(t, w.Player(name))
		if len(got) != 20 || len(got[19].Mates) != 5 {
			t.Fatalf("ticks of %s = %v, want 20 with 5 teammates", name, got)
		}
		var state view
		if err := w.Player(name).State(topic).Payload.Decode(&state); err != nil || !slices.Equal(state.Mates, got[19].Mates) {
			t.Errorf("state of %s = %v, want the teammates of tick %v (error %v)", name, state, got[19], err)
		}
		for _, mate := range got[19].Mates {
			if teamOf[mate.Name] != team {
				t.Errorf("%s sees the enemy %s", name, mate.Name)
			}
		}
	}

	if got := fmt.Sprint(late.Pushes()); strings.Contains(got, "name") || strings.Contains(got, "tick") {
		t.Errorf("the spectator's pushes = %v, want no names and no ticks", got)
	}
}

func TestWinner_EntersRanking(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	bob := w.Player("bob")
	topic, _ := enter(ann)
	enter(bob)

	for hits, steps := 0, 0; hits < hitsToWin && steps < 2000; steps++ {
		w.Advance(tickEvery)
		a, b := ticks(t, ann)[0].Mates[0], ticks(t, bob)[0].Mates[0]
		ann.Cast(topic, "move", direction{cmp.Compare(b.X, a.X), cmp.Compare(b.Y, a.Y)})
		if a.Near == 1 && ann.OK(topic, "strike", nil).Bool("hit") {
			hits++
			ann.Refused(protocol.CodeInvalid, topic, "strike", nil)
		}
	}

	bob.Push("won")
	if got := bob.OK(Ranks, "top", nil).Value("top").String(); got != `[{"rank":1,"name":"ann","score":1}]` {
		t.Errorf("top = %s, want only ann with 1 win", got)
	}
}

func TestRanks_ForgetErasedPlayers(t *testing.T) {
	w := gametest.New(t, Game())
	w.Erase("ann")
	w.Deliver(game.Address{Topic: "duel:match"}, game.Address{Topic: Ranks}, "won", victory{Players: []string{"ann", "bob", "cat"}})
	w.Erase("bob")
	if got := w.Player("cat").OK(Ranks, "top", nil).Value("top").String(); got != `[{"rank":1,"name":"cat","score":1}]` {
		t.Errorf("top = %s, want only cat with 1 win", got)
	}
}

func TestRanks_ForgetErasedWinnersOfOlderVersion(t *testing.T) {
	const winners = backfillBatch + 2
	fill := func(_ *game.None, c *game.RoomContext, _ game.None) error {
		for i := range winners {
			c.Board("wins").Set(fmt.Sprint("p", i), int64(1000-i))
		}
		return nil
	}
	from, ranks := game.Address{Topic: "duel:match"}, game.Address{Topic: Ranks}
	w := gametest.New(t, game.Game{Name: "duel", Room: game.RoomOf(game.OnDeliver("fill", fill))})
	w.Deliver(from, ranks, "fill", nil)
	w.Restart(Game())

	w.Erase("p0")
	w.Deliver(from, ranks, "won", victory{Players: []string{"cat"}})
	w.Advance(time.Minute)
	w.Erase(fmt.Sprint("p", backfillBatch))
	if got := w.Player("cat").OK(Ranks, "top", nil).Value("you").Int("rank"); got != winners-1 {
		t.Errorf("the last rank is %d, want %d", got, winners-1)
	}
}

func TestRanks_KeepWinnerWhoIsOnlyUnknown(t *testing.T) {
	g := Game()
	g.Player = game.PlayerOf(game.OnDeliver(rankedEvent, func(*career, *game.PlayerContext, winner) error {
		return game.Refuse(protocol.CodeNotFound, "there is no such player")
	}))
	w := gametest.New(t, g)
	w.Deliver(game.Address{Topic: "duel:match"}, game.Address{Topic: Ranks}, "won", victory{Players: []string{"ann"}})
	if got := w.Player("ann").OK(Ranks, "top", nil).Value("you").Int("rank"); got != 1 {
		t.Errorf("the rank is %d, want 1", got)
	}
}
