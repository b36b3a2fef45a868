package cards

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/protocol"
)

func decode[T any](t *testing.T, v gametest.Value) (out T) {
	t.Helper()
	if err := v.Payload.Decode(&out); err != nil {
		t.Fatal(err)
	}
	return out
}

func walletOf(t *testing.T, p *gametest.Player) Wallet {
	return decode[Wallet](t, p.OK(Lobby, "wallet", nil))
}

// sit matches two players, and lets them join their table.
func sit(w *gametest.World, stake int, players ...*gametest.Player) (topic string) {
	for _, p := range players {
		p.OK(Lobby, "queue", wish{Stake: stake})
	}
	w.Advance(time.Second)
	for _, p := range players {
		topic = p.Push("matched").Text("topic")
		p.OK(topic, "join", nil)
	}
	return topic
}

type move struct{ Card, Move int }

func TestGame_SurvivesCrashes(t *testing.T) {
	w := gametest.New(t, Game())
	players := []*gametest.Player{w.Player("ann"), w.Player("bob")}
	eve := w.Player("eve")
	topic := sit(w, 50, players...)
	eve.Refused(protocol.CodeForbidden, topic, "join", nil)
	eve.Refused(protocol.CodeNotFound, "cards:invented", "join", gametest.JSON(`{"spectator":true}`))
	eve.OK(topic, "join", gametest.JSON(`{"spectator":true}`))

	if got := walletOf(t, players[0]); got != (Wallet{950, 1500, topic}) {
		t.Errorf("ann's wallet during the game = %v, want 950 coins, rating 1500 and her table", got)
	}

	for n := range 2 * handSize {
		w.Crash(game.Address{Topic: topic})
		public := decode[Sight](t, eve.State(topic))
		p := players[public.Turn]
		other := players[1-public.Turn]

		own := decode[Sight](t, p.State(topic))
		others := decode[Sight](t, other.State(topic))
		if len(public.Hand) > 0 || len(others.Playable) > 0 || len(own.Hand) != handSize-n/2 {
			t.Fatalf("move %d: views of spectator, player, opponent = %v, %v, %v; want no hand, %d cards, nothing playable",
				n, public, own, others, handSize-n/2)
		}

		other.Refused(protocol.CodeTooLate, topic, "play", move{own.Playable[0], n})
		for card := range 32 {
			if !slices.Contains(own.Playable, card) {
				p.Refused(protocol.CodeInvalid, topic, "play", move{card, n})
			}
		}
		p.OK(topic, "play", move{own.Playable[0], n})
	}

	end := decode[Sight](t, eve.State(topic))
	for i, seat := range end.Seats {
		want := Wallet{950, 1484, ""}
		if seat.Tricks > handSize/2 {
			want = Wallet{1050, 1516, ""}
		}
		if got := walletOf(t, players[i]); got != want {
			t.Errorf("wallet of %v = %v, want %v", seat, got, want)
		}
		players[i].OK(topic, "leave", nil)
	}

	if phase := eve.State(topic).Text("phase"); phase != "over" {
		t.Errorf("the spectator's final phase = %s, want over", phase)
	}
}

func TestHand_SentOnlyToItsPlayer(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	topic := sit(w, 10, ann, w.Player("bob"))
	if state := ann.State(topic).String(); bytes.Count([]byte(state), []byte(`"hand"`)) != 1 {
		t.Errorf("ann's state = %s, want exactly one hand", state)
	}
}

func TestTimer_PlaysForIdlePlayers(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	bob := w.Player("bob")
	topic := sit(w, 10, ann, bob)
	bob.End()
	w.Advance(3 * (turnDuration + crowd.NetworkAllowance))
	bob.OK(topic, "join", nil)

	if bob.State(topic).Int("move") != 3 {
		t.Errorf("bob's state after rejoining = %s, want move 3", bob.State(topic))
	}

	w.Advance(7 * (turnDuration + crowd.NetworkAllowance))
	if a, b := walletOf(t, ann), walletOf(t, bob); a.Coins+b.Coins != 2000 || a.Coins == b.Coins {
		t.Errorf("wallets = %v and %v, want 2000 coins in total and a winner; state: %s", a, b, ann.State(topic))
	}
}

func TestStakes_AreRefunded(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	bob := w.Player("bob")
	cat := w.Player("cat")
	ann.OK(Lobby, "queue", wish{Stake: 600})
	bob.OK(Lobby, "queue", wish{Stake: 600})
	w.Advance(time.Second)
	ann.Push("matched") // neither joins the table
	ann.Refused(protocol.CodeInvalid, Lobby, "queue", wish{Stake: 600})
	ann.OK(Lobby, "queue", wish{Stake: 400})
	cat.OK(Lobby, "queue", wish{Stake: 400})
	w.Deliver(game.Address{Topic: "cards:other"}, game.Address{Player: "ann", Topic: Lobby}, "stake", payment{Coins: 1})
	w.Advance(time.Second) // now ann cannot pay any more
	topic := cat.Push("matched").Text("topic")
	cat.OK(topic, "join", nil)

	if cat.State(topic).Text("phase") != "called off" {
		t.Errorf("cat's state = %s, want the game called off", cat.State(topic))
	}

	w.Advance(time.Minute)
	if got := fmt.Sprint(walletOf(t, ann).Coins, walletOf(t, bob).Coins, walletOf(t, cat).Coins); got != "999 1000 1000" {
		t.Errorf("coins of ann, bob and cat = %s, want 999 1000 1000", got)
	}
}

func TestMatchingByRating(t *testing.T) {
	w := gametest.New(t, Game())
	for name, points := range map[string]int{"ann": 0, "bob": 400, "cat": 30, "dan": 900} {
		w.Deliver(game.Address{Topic: "cards:other"}, game.Address{Player: name, Topic: Lobby}, "payout", payment{Points: points})
		w.Player(name).OK(Lobby, "queue", gametest.JSON(`{"stake":10,"rating":1500}`))
	}

	for _, pair := range [][2]string{{"ann", "cat"}, {"bob", "dan"}} {
		if early := w.Player("bob").Pushes(); len(early) > 0 {
			t.Errorf("bob's pushes = %v, want none yet", early)
		}
		w.Advance(6 * time.Second)
		if a, b := w.Player(pair[0]).Push("matched"), w.Player(pair[1]).Push("matched"); a.Text("topic") != b.Text("topic") {
			t.Errorf("matches of %v = %v and %v, want the same table", pair, a, b)
		}
	}

	w.Player("ann").OK(Lobby, "queue", gametest.JSON(`{"stake":10,"party":["dan"]}`))
	w.Player("dan").OK(Lobby, "queue", gametest.JSON(`{"stake":10,"party":["ann"]}`))
	w.Advance(time.Second)
	w.Player("dan").Push("matched")
}
