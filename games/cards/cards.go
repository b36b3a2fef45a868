// Package cards is a card game for two. It demonstrates synchronized state with hidden hands, a turn timer, stakes, spectators and matching
// by rating. Each player gets five cards. Follow suit if you can; the highest card of the first suit takes the trick. Most tricks win.
//
//	on "cards:"   wallet → {coins, rating, table}; queue {stake, party?}; cancel. The push "matched" {topic} names the table
//	on the table  join, also with {spectator: true}; play {card, move}. All else is in room.state, a [Sight]
package cards

import (
	"cmp"
	"embed"
	"errors"
	"math"
	"slices"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// Lobby is the topic of the wallets and the queue.
const Lobby = "cards:"

const (
	handSize     = 5
	turnDuration = 15 * time.Second

	stakeEvent  game.Event[payment] = "stake" // from a table to a wallet
	payoutEvent game.Event[payment] = "payout"
)

type payment struct {
	Player        string
	Coins, Points int
}

//go:embed page
var page embed.FS

// Game returns the cards game for the server.
func Game() game.Game {
	watching := []string{"join"} // guests may only watch, because each new wallet comes with free coins
	return game.Game{Name: "cards", Page: page, Guests: watching, PlayerParts: game.EndWithRoom, Player: game.PlayerOf(
		game.OnCreate(func(w *Wallet, _ *game.PlayerContext) {
			w.Coins = 1000
			w.Rating = 1500
		}),
		game.Read("wallet", func(w Wallet, _ *game.PlayerContext, _ game.None) (Wallet, error) { return w, nil }),
		game.InPlay(func(w Wallet) bool { return w.Table != "" }),
		game.OnQueue(Wallet.addRatingToWish),
		game.OnDeliver(stakeEvent, (*Wallet).deductStake),
		game.OnDeliver(payoutEvent, (*Wallet).receivePayout),
	), Room: game.RoomOf(
		game.Matchmaker(pairByRating, (*Table).seatPlayersAndRequestStakes),
		game.Seats(func(t Table) game.Seating { return game.Seating{Spectators: 50 * len(t.Seats), InviteOnly: true} }),
		game.Sync(Table.viewForMember),
		game.OnDelivered(stakeEvent, (*Table).onStakeDelivered),
		game.OnDelivered(payoutEvent, (*Table).onPayoutDelivered),
		game.On("play", (*Table).handlePlayCard),
		game.OnTimer("turn", func(t *Table, c *game.RoomContext) { t.applyCard(c, t.playableCards(t.Turn)[0]) }),
		crowd.OnStoppage((*Table).showStoppage),
		game.OnClose((*Table).cancelAndRefundStakes),
	)}
}

// Wallet is what a player has. Table is the topic of the game in which the player has a stake, or "".
type Wallet struct {
	Coins, Rating int
	Table         string
}

type ticket = game.Ticket[wish]

type wish struct {
	Stake  int `limit:"1..1000"`
	Rating int `json:"-"` // clients cannot send it
}

func (w Wallet) addRatingToWish(_ *game.PlayerContext, in wish) (wish, error) {
	return wish{in.Stake, w.Rating}, w.checkCanAfford(in.Stake)
}

func (w Wallet) checkCanAfford(stake int) error {
	if stake > w.Coins {
		return errors.New("stake: you do not have enough coins")
	}
	return nil
}

func (w *Wallet) deductStake(c *game.PlayerContext, p payment) error {
	err := w.checkCanAfford(p.Coins) // an error rolls back the change
	w.Coins = w.Coins - p.Coins
	w.Table = c.From().Topic
	return err
}

func (w *Wallet) receivePayout(c *game.PlayerContext, p payment) error {
	w.Coins += p.Coins
	w.Rating += p.Points
	if w.Table == c.From().Topic {
		w.Table = ""
	}
	return nil
}

// pairByRating matches neighbours in rating who offer the same stake. The two players of a party play each other.
func pairByRating(waiting []ticket) (matches [][]ticket) {
	slices.SortStableFunc(waiting, func(a, b ticket) int {
		return cmp.Or(len(a.Players)-len(b.Players), a.Wishes[0].Stake-b.Wishes[0].Stake, a.Wishes[0].Rating-b.Wishes[0].Rating)
	})
	for ; len(waiting) > 0; waiting = waiting[1:] {
		if len(waiting[0].Players) > 1 {
			matches = append(matches, waiting[:1])
		} else if len(waiting) > 1 && canPair(waiting[0], waiting[1]) {
			matches = append(matches, waiting[:2])
			waiting = waiting[1:]
		}
	}
	return matches
}

func canPair(a, b ticket) bool {
	maxRatingGap := 100 + 50*int(min(a.Waited, b.Waited).Seconds()) // the longer both wait, the more their ratings may differ
	return len(b.Players) == 1 && a.Wishes[0].Stake == b.Wishes[0].Stake && b.Wishes[0].Rating-a.Wishes[0].Rating <= maxRatingGap
}

// Table is one game. A card is a number below 32: its suit is card/8, its rank card%8.
type Table struct {
	Phase      string // staking, playing, over or called off
	Seats      []Seat
	Turn, Move int       // the seat that has to play; how many cards were played
	Until      time.Time // the end of the turn
	Stopped    bool      // the turn timer is stopped because of a server fault
	Trick      []int     // the card that was led, or both cards of the last trick
}

// Seat is a player at a table. Pot is the player's stake while the table has it.
type Seat struct {
	Name                     string
	Rating, Pot, Won, Tricks int
	Hand                     []int `json:"-"`
}

// Sight is what a member sees: the table, and only the member's own hand.
type Sight struct {
	Table
	Hand, Playable []int
}

func (t Table) viewForMember(c *game.RoomContext) Sight {
	s := Sight{Table: t}
	for i, seat := range t.Seats {
		if c.OwnGroup() != game.Spectators && seat.Name == c.Player() {
			s.Hand = seat.Hand
			s.Playable = t.playableCards(i)
		}
	}
	return s
}

func (t *Table) playableCards(seat int) []int {
	if t.Phase != "playing" || t.Turn != seat {
		return nil
	}
	hand := t.Seats[seat].Hand
	isOffSuit := func(card int) bool { return t.Move%2 == 0 || card/8 != t.Trick[0]/8 }
	if following := slices.DeleteFunc(slices.Clone(hand), isOffSuit); len(following) > 0 {
		return following
	}
	return hand
}

func (t *Table) seatPlayersAndRequestStakes(c *game.RoomContext, match []ticket) error {
	for _, ticket := range match {
		for i, name := range ticket.Players {
			t.Seats = append(t.Seats, Seat{Name: name, Rating: ticket.Wishes[i].Rating})
			c.Deliver(game.Address{Player: name, Topic: Lobby}, stakeEvent, payment{Player: name, Coins: ticket.Wishes[i].Stake})
		}
	}

	if wishes := match[0].Wishes; len(t.Seats) != 2 || wishes[0].Stake != wishes[len(wishes)-1].Stake {
		return errors.New("a party needs two players with the same stake")
	}

	t.Phase = "staking"
	c.Durable() // the wallets' changes are then durable too
	return nil
}

func (t *Table) onStakeDelivered(c *game.RoomContext, p payment, refused error) {
	c.Durable()
	switch {
	case refused != nil:
		t.cancelAndRefundStakes(c)
	case t.Phase != "staking":
		c.Deliver(game.Address{Player: p.Player, Topic: Lobby}, payoutEvent, p)
	default:
		t.Seats[slices.IndexFunc(t.Seats, func(s Seat) bool { return s.Name == p.Player })].Pot = p.Coins
	}

	if t.Phase == "staking" && t.Seats[0].Pot == t.Seats[1].Pot {
		deck := c.Rand().Perm(32)
		for i := range t.Seats {
			t.Seats[i].Hand = slices.Sorted(slices.Values(deck[i*handSize:][:handSize]))
		}
		t.Phase = "playing"
		t.beginTurn(c, c.Rand().IntN(2))
	}
}

// onPayoutDelivered discards an erased player's coins, like the rest of the wallet. Any other rejection needs an operator.
func (*Table) onPayoutDelivered(c *game.RoomContext, _ payment, refused error) {
	if !game.IsNotFound(refused) {
		c.KeepDeadLetter()
	}
}

func (t *Table) beginTurn(c *game.RoomContext, seat int) {
	t.Turn = seat
	t.Until = c.Now().Add(turnDuration)
	c.AfterPlay("turn", turnDuration+crowd.NetworkAllowance)
}

func (t *Table) showStoppage(c *game.RoomContext, s crowd.Stoppage) {
	t.Stopped = !s.IsOver && t.Phase == "playing"
	if t.Phase == "playing" {
		t.Until = c.Now().Add(c.PlayTimeLeft("turn") - crowd.NetworkAllowance)
	}
}

// handlePlayCard requires the number of the move, so that a card which comes just too late does not count for the next turn.
func (t *Table) handlePlayCard(c *game.RoomContext, in struct{ Card, Move int }) (game.None, error) {
	if t.Phase != "playing" || in.Move != t.Move || t.Seats[t.Turn].Name != c.Player() {
		return game.None{}, game.Refuse(protocol.CodeTooLate, "move %d is not yours now", in.Move)
	}
	if !slices.Contains(t.playableCards(t.Turn), in.Card) {
		return game.None{}, errors.New("card: want one of yours, and follow suit if you can")
	}
	t.applyCard(c, in.Card)
	return game.None{}, nil
}

func (t *Table) applyCard(c *game.RoomContext, card int) {
	c.Durable() // a card that the other player has seen must not come back after a power cut
	seat := &t.Seats[t.Turn]
	next := 1 - t.Turn
	seat.Hand = slices.DeleteFunc(seat.Hand, func(own int) bool { return own == card })
	t.Move++

	if t.Move%2 == 1 {
		t.Trick = []int{card}
	} else {
		t.Trick = append(t.Trick, card)
		if card/8 == t.Trick[0]/8 && card > t.Trick[0] {
			next = t.Turn
		}
		t.Seats[next].Tricks++
	}

	t.beginTurn(c, next)
	if t.Move == 2*handSize {
		t.finishAndPayWinner(c)
	}
}

// finishAndPayWinner gives the winner the pot, and points by Elo's formula.
func (t *Table) finishAndPayWinner(c *game.RoomContext) {
	winner := &t.Seats[0]
	loser := &t.Seats[1]
	if loser.Tricks > winner.Tricks {
		winner, loser = loser, winner
	}

	points := int(math.Round(32 / (1 + math.Pow(10, float64(winner.Rating-loser.Rating)/400))))
	winner.Won = winner.Pot + loser.Pot
	winner.Pot = 0
	loser.Pot = 0
	t.Phase = "over"
	t.Stopped = false
	c.Deliver(game.Address{Player: winner.Name, Topic: Lobby}, payoutEvent, payment{Coins: winner.Won, Points: points})
	c.Deliver(game.Address{Player: loser.Name, Topic: Lobby}, payoutEvent, payment{Points: -points})
	c.Cancel("turn")
}

// cancelAndRefundStakes refunds the stakes when a player cannot pay, or both have left before the end.
func (t *Table) cancelAndRefundStakes(c *game.RoomContext) {
	for i, seat := range t.Seats {
		if seat.Pot > 0 {
			c.Deliver(game.Address{Player: seat.Name, Topic: Lobby}, payoutEvent, payment{Coins: seat.Pot})
		}
		if t.Phase != "over" {
			t.Seats[i].Pot = 0
			t.Phase = "called off"
		}
	}
	c.Durable()
}
