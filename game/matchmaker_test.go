package game_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

type mode struct {
	Mode string `limit:"1..8"`
}

type partyWish struct {
	Mode  string
	Party []string
}

type race struct{ Tickets string }

// threes makes a match of the oldest tickets that have three players together.
func threes(waiting []game.Ticket[mode]) [][]game.Ticket[mode] {
	players := 0
	for i, t := range waiting {
		players += len(t.Players)
		if players >= 3 {
			return [][]game.Ticket[mode]{waiting[:i+1]}
		}
	}
	return nil
}

func races(rule func([]game.Ticket[mode]) [][]game.Ticket[mode]) game.Game {
	return game.Game{Name: "race", Room: game.RoomOf(
		game.Matchmaker(rule, func(r *race, _ *game.RoomContext, match []game.Ticket[mode]) error {
			r.Tickets = fmt.Sprint(match)
			if match[0].Wishes[0].Mode == "fatal" {
				panic("no such mode")
			}
			if match[0].Wishes[0].Mode == "wrong" {
				return errors.New("no such mode")
			}
			return nil
		}),
		game.Lobby(func(*race, *game.RoomContext, game.Labels) error { return nil }),
		game.View(func(r race, _ *game.RoomContext) race { return r }),
	)}
}

const raceLobby = "race:"

func queue(w *gametest.World, wish partyWish, names ...string) {
	for _, name := range names {
		w.Player(name).OK(raceLobby, "queue", wish)
		w.Advance(100 * time.Millisecond)
	}
}

func TestMatchmaker_SurvivesCrashes(t *testing.T) {
	w := gametest.New(t, races(threes))
	ann := w.Player("ann")
	eve := w.Player("eve")
	ann.Refused(protocol.CodeInvalid, raceLobby, "queue", mode{"much too long"})
	ann.Refused(protocol.CodeNotFound, raceLobby, ".queue", mode{"a"})
	ann.Refused(protocol.CodeNotFound, "player:", "matched", nil)
	queue(w, partyWish{"a", []string{"ann", "bob"}}, "bob")
	queue(w, partyWish{"b", nil}, "cat")
	queue(w, partyWish{"c", []string{"cat"}}, "eve") // cat has not agreed
	w.Crash(game.Address{Topic: raceLobby})
	queue(w, partyWish{"d", []string{"bob"}}, "ann")
	lost := 0
	w.Faults(func(gametest.Delivery) gametest.Fate {
		lost++
		return []gametest.Fate{gametest.Twice, gametest.LoseAnswer, gametest.Lose}[lost%3]
	})
	w.Advance(100 * time.Millisecond) // the rule has run
	ann.Drop()
	w.Advance(20 * time.Second)
	ann.Resume()
	topic := ann.Push("matched").Text("topic")
	eve.Refused(protocol.CodeForbidden, topic, "join", nil)

	for _, name := range []string{"ann", "bob", "cat"} {
		p := w.Player(name)
		if got := p.Pushes(); name != "ann" && len(got) != 1 || name == "ann" && len(got) > 0 {
			t.Errorf("unread pushes of %s = %v, want none for ann and one for the others", name, got)
		}
		if got := p.OK(topic, "join", nil).Text("tickets"); got != "[{[cat] [{b}] 400ms} {[ann bob] [{d} {a}] 200ms}]" {
			t.Errorf("tickets = %s, want cat after 400ms and the party of ann and bob after 200ms", got)
		}
		p.Refused(protocol.CodeTooLate, raceLobby, "cancel", nil)
	}

	w.Faults(nil)
	eve.OK(eve.OK(raceLobby, "find", nil).Text("topic"), "join", nil)
	for _, name := range []string{"ann", "bob", "cat"} {
		w.Player(name).OK(topic, "leave", nil)
	}

	w.Advance(time.Minute)
	if w.State(game.Address{Topic: topic}) != nil {
		t.Error("the empty room was not deleted")
	}
}

func TestTicket_EndsWithSessionOrCancel(t *testing.T) {
	for name, end := range map[string]func(*gametest.World, *gametest.Player){
		"bye":     func(_ *gametest.World, p *gametest.Player) { p.End() },
		"silence": func(w *gametest.World, p *gametest.Player) { p.Drop(); w.Advance(2 * time.Minute) },
		"cancel":  func(_ *gametest.World, p *gametest.Player) { p.OK(raceLobby, "cancel", nil) },
	} {
		w := gametest.New(t, races(threes))
		queue(w, partyWish{"a", []string{"ann", "bob"}}, "ann", "bob")
		w.Player("bob").Drop()
		w.Player("bob").Resume()
		end(w, w.Player("ann"))
		if got := w.Player("bob").Push("unmatched").Text("reason"); got != "ann has left the party" {
			t.Errorf("%s: reason = %q, want that ann has left the party", name, got)
		}
		w.Advance(time.Second)
		if members, timers := w.Members(raceLobby), w.Timers(game.Address{Topic: raceLobby}); len(members)+len(timers) > 0 {
			t.Errorf("%s: the lobby has members %v and timers %v, want none", name, members, timers)
		}
	}
}

func TestMatchmaker_ReportsRejectedMatch(t *testing.T) {
	w := gametest.New(t, races(threes))
	queue(w, partyWish{Mode: "wrong"}, "ann", "bob", "cat")
	w.Advance(5 * time.Second)
	if got := fmt.Sprint(w.Player("cat").Pushes()); got != `[- unmatched {"topic":"race:","reason":"no such mode"}]` {
		t.Errorf("cat's pushes = %s, want one unmatched with the room's error", got)
	}
}

func TestTicket_CannotMatchTwice(t *testing.T) {
	w := gametest.New(t, races(func(waiting []game.Ticket[mode]) [][]game.Ticket[mode] {
		return slices.Repeat([][]game.Ticket[mode]{waiting}, 2)
	}))
	queue(w, partyWish{Mode: "a"}, "ann")
	w.Advance(time.Second)
	if w.Panics() == 0 || len(w.Player("ann").Pushes()) > 0 {
		t.Errorf("Panics = %d, want at least 1 and no push to ann", w.Panics())
	}
}

func TestTicket_PausedWhileDisconnected(t *testing.T) {
	w := gametest.New(t, races(threes))
	queue(w, partyWish{"a", []string{"ann", "bob"}}, "ann", "bob")
	w.Player("ann").Drop()
	w.Crash(game.Address{Topic: raceLobby})
	queue(w, partyWish{Mode: "a"}, "cat", "dan")
	w.Advance(15 * time.Second)
	if got := w.Player("bob").Pushes(); len(got) > 0 {
		t.Fatalf("bob's pushes while ann is disconnected = %v, want none", got)
	}

	w.Player("ann").Resume()
	w.Advance(time.Second)
	w.Player("ann").Push("matched")
	if got := fmt.Sprint(w.Members(raceLobby)); got != "[dan]" {
		t.Errorf("waiting players = %s, want [dan]", got)
	}
}

func TestTicket_FailureIsIsolated(t *testing.T) {
	for _, panicsFrom := range []int{1, 2, 3} { // the number of tickets at which the rule starts to panic
		w := gametest.New(t, races(func(waiting []game.Ticket[mode]) [][]game.Ticket[mode] {
			if len(waiting) >= panicsFrom && waiting[0].Wishes[0].Mode == "bad" {
				panic("no such mode")
			}
			return threes(waiting)
		}))
		queue(w, partyWish{Mode: "bad"}, "eve")
		for _, name := range []string{"ann", "bob", "cat"} {
			w.Advance(10 * time.Second)
			queue(w, partyWish{Mode: "a"}, name)
		}

		w.Advance(time.Second)
		w.Player("ann").Push("matched")
		if panicsFrom == 1 {
			w.Player("eve").Push("unmatched")
		}
		if w.Panics() == 0 {
			t.Error("Panics = 0, want the rule's panic reported")
		}
	}
}

func TestTicket_DroppedIfNewVersionCannotDecode(t *testing.T) {
	type oldWish struct{ Mode int }
	never := func([]game.Ticket[oldWish]) [][]game.Ticket[oldWish] { return nil }
	w := gametest.New(t, game.Game{Name: "race", Room: game.RoomOf(game.Matchmaker[race](never, nil))})
	w.Player("eve").OK(raceLobby, "queue", oldWish{7})
	w.Restart(races(threes))
	w.Player("eve").Resume()
	queue(w, partyWish{Mode: "a"}, "ann", "bob", "cat")
	w.Advance(time.Second)
	w.Player("ann").Push("matched")
	w.Player("eve").Push("unmatched")
}

func TestMatchmaker_ReportsRoomPanic(t *testing.T) {
	w := gametest.New(t, races(threes))
	queue(w, partyWish{Mode: "fatal"}, "ann", "bob", "cat")
	w.Advance(5 * time.Second)
	w.Player("cat").Push("unmatched")
}

// flakyRaces returns a world whose first match is rejected.
func flakyRaces(t *testing.T) *gametest.World {
	attempts := 0
	begin := func(*race, *game.RoomContext, []game.Ticket[mode]) error {
		attempts++
		if attempts == 1 {
			return errors.New("no track is free")
		}
		return nil
	}
	return gametest.New(t, game.Game{Name: "race", Room: game.RoomOf(game.Matchmaker(threes, begin))})
}

func TestMatchmaker_RetriesRejectedMatch(t *testing.T) {
	w := flakyRaces(t)
	queue(w, partyWish{Mode: "a"}, "ann", "bob", "cat")
	w.Advance(300 * time.Millisecond)
	w.Restart()
	w.Advance(5 * time.Second)
	if got := w.Player("cat").Pushes(); len(got) != 1 || got[0].Event != "matched" || len(w.Members(raceLobby)) > 0 {
		t.Errorf("cat's pushes = %v, waiting players = %v; want one matched and nobody", got, w.Members(raceLobby))
	}
}

func TestMatchmaker_DoesNotRetryCanceledTicket(t *testing.T) {
	w := flakyRaces(t)
	w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
	queue(w, partyWish{Mode: "a"}, "ann", "bob", "cat")
	w.Advance(time.Second)
	w.Player("ann").Refused(protocol.CodeTooLate, raceLobby, "cancel", nil)
	w.Faults(nil)
	w.Advance(10 * time.Second)
	w.Player("ann").Push("unmatched")
	if got := fmt.Sprint(w.Members(raceLobby)); got != "[bob cat]" {
		t.Errorf("waiting players = %s, want [bob cat]", got)
	}
}

func TestMatchmaker_ChangedTicketKeepsItsRejections(t *testing.T) {
	begin := func(*race, *game.RoomContext, []game.Ticket[mode]) error { return errors.New("no track is free") }
	alone := func(waiting []game.Ticket[mode]) [][]game.Ticket[mode] { return [][]game.Ticket[mode]{waiting} }
	w := gametest.New(t, game.Game{Name: "race", Room: game.RoomOf(game.Matchmaker(alone, begin))})
	for range 100 {
		queue(w, partyWish{Mode: "a"}, "ann")
	}
	w.Player("ann").Push("unmatched")
}
