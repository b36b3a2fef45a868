//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/games/cards"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// TestCards lets 60 bots play cards for coins. Meanwhile each node is killed, all lose their power, and all are upgraded to a version of
// the game with more fields, and rolled back. A bot knows only room.state. A card that this state shows as playable must never be
// rejected, and in the end every coin must be in a wallet.
func TestCards(t *testing.T) {
	tier.Require(t, tier.Full) // builds gamed again
	const source = "games/cards/cards.go"
	next := buildEdited(t, []edit{
		{source, "type Wallet struct {", "type Wallet struct {\nPayouts int"},
		{source, "type Table struct {", "type Table struct {\nPlayed []int"},
		{source, "\tw.Coins += p.Coins", "w.Payouts++\nw.Coins += p.Coins"},
		{source, "\tseat := &t.Seats[t.Turn]", "t.Played = append(t.Played, card)\nseat := &t.Seats[t.Turn]"},
	})

	s := withStore(t, "files", 3, 0)
	club := &cardClub{t: t}
	ctx, stop := context.WithCancel(t.Context())
	var bots sync.WaitGroup
	defer bots.Wait()
	defer stop()

	players := s.logIn(60)
	for i, c := range players {
		bots.Go(func() { (&cardBot{club, c, random(t, uint64(i))}).run(ctx) })
	}

	playOn := func(after string) {
		t.Helper()
		games := club.games.Load()
		s.must(wait.Poll(ctx, 3*time.Minute, func() error {
			if n := club.games.Load() - games; n < int64(len(players)) {
				return fmt.Errorf("after %s the bots have finished only %d games", after, n)
			}
			return nil
		}))
		s.note("after %s: %d cards played, %d too late, %d sessions lost", after, club.cards.Load(), club.late.Load(), lostSessions(players))
	}

	playOn("the start")
	for _, node := range s.nodes.Names() {
		s.must(s.cutPower(node))
		playOn("the kill of " + node)
		s.must(s.powerOn(node))
	}

	s.must(errors.Join(s.cutPower(s.nodes.Names()...), s.powerOn(s.nodes.Names()...)))
	playOn("the power cut")
	for _, step := range []struct{ name, binary string }{{"upgrade", next}, {"rollback", ""}} {
		for _, node := range s.nodes.Names() {
			s.must(s.terminate(node))
			s.must(errors.Join(s.nodes.Start(ctx, node, cluster.StartOptions{Binary: step.binary}), s.whole(ctx, time.Now())))
			playOn("the " + step.name + " of " + node)
		}
	}

	club.isClosing.Store(true)
	s.must(wait.Poll(ctx, 3*time.Minute, func() error { return countCoins(ctx, players) }))
}

func lostSessions(players []*client.Client) (lost uint64) {
	for _, c := range players {
		lost += c.Stats().Sessions - 1
	}
	return lost
}

// countCoins returns nil when no stake is on a table, and the wallets have all coins and rating points.
func countCoins(ctx context.Context, players []*client.Client) error {
	var coins, points int
	for _, c := range players {
		w, err := walletOf(ctx, c)
		if err != nil || w.Table != "" {
			return errors.Join(err, fmt.Errorf("%s has a stake on %q", c.Player(), w.Table))
		}
		coins = coins + w.Coins
		points = points + w.Rating
	}

	if coins != 1000*len(players) || points != 1500*len(players) {
		return fmt.Errorf("%d players have %d coins and %d points", len(players), coins, points)
	}
	return nil
}

func walletOf(ctx context.Context, c *client.Client) (w cards.Wallet, err error) {
	answer, err := c.Call(ctx, cards.Lobby, "wallet", nil)
	if err == nil {
		err = answer.Decode(&w)
	}
	return w, err
}

// cardClub is what the bots share.
type cardClub struct {
	t                  *testing.T
	isClosing          atomic.Bool // no new games begin
	games, cards, late atomic.Int64
}

type cardBot struct {
	*cardClub
	client *client.Client
	random *rand.Rand
}

// run finds the bot's table in its wallet, as a page does after a reload. Failed calls are retried in the next iteration.
func (b *cardBot) run(ctx context.Context) {
	var queued time.Time
	for wait.Sleep(ctx, 200*time.Millisecond) {
		switch w, err := walletOf(ctx, b.client); {
		case err != nil:
		case w.Table != "":
			b.sit(ctx, w.Table)
			queued = time.Time{}
		case b.isClosing.Load():
			_, _ = b.client.Call(ctx, cards.Lobby, "cancel", nil)
		case time.Since(queued) > 20*time.Second: // a power cut may lose the ticket
			if _, err := b.client.Call(ctx, cards.Lobby, "queue", part.NewMap().Int("stake", 10)); err == nil {
				queued = time.Now()
			}
		}
	}
}

// sit plays at a table until the game is over, or the outcome of a call is unknown.
func (b *cardBot) sit(ctx context.Context, topic string) {
	sessions := b.client.Stats().Sessions
	if _, err := b.client.Join(ctx, topic); err != nil {
		return
	}

	played := -1
	changed := time.Now()
	var s cards.Sight
	for last := -1; wait.Sleep(ctx, time.Duration(b.random.IntN(200))*time.Millisecond); last = s.Move {
		state, err := b.client.State(ctx, topic)
		s = (cards.Sight{})
		if err != nil || state.Decode(&s) != nil {
			return // the session was lost, and the table is gone
		}
		if s.Move != last {
			changed = time.Now()
		}

		switch {
		case s.Move < last || time.Since(changed) > 2*time.Minute:
			b.t.Errorf("%s at %s: rolled back or stalled after move %d (unchanged for %v): %+v",
				b.client.Player(), topic, last, time.Since(changed), s)
			return
		case s.Phase == "over" || s.Phase == "called off":
			b.games.Add(1)
			_, _ = b.client.Call(ctx, topic, "leave", nil)
			return
		case len(s.Playable) > 0 && s.Move > played:
			played = s.Move
			if !b.play(ctx, topic, s, sessions) {
				return
			}
		}
	}
}

// play plays a card, and returns false if the bot has to look for its table again.
func (b *cardBot) play(ctx context.Context, topic string, s cards.Sight, sessions uint64) bool {
	card := s.Playable[b.random.IntN(len(s.Playable))]
	_, err := b.client.Call(ctx, topic, "play", part.NewMap().Int("card", int64(card)).Int("move", int64(s.Move)))
	code, isRefused := client.CodeOf(err)
	switch {
	case err == nil:
		b.cards.Add(1)
		return true
	case code == protocol.CodeTooLate && time.Now().After(s.Until): // the timer has played
		b.late.Add(1)
		return true
	case !isRefused || code.Class() == protocol.ClassRetry || code == protocol.CodeSessionLost:
	case code == protocol.CodeForbidden && b.client.Stats().Sessions != sessions: // the table has closed meanwhile
	default:
		b.t.Errorf("%s at %s plays %d from %+v: %v", b.client.Player(), topic, card, s, err)
	}

	_, _ = b.client.Call(ctx, topic, "leave", nil) // the next join then waits for a new state
	return false
}
