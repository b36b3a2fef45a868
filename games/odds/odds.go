// Package odds is live betting on football, with play money. It demonstrates a pipeline in which each stage goes at its own speed:
//
//	feed → [Ingest] → the match's room → the model → subscribers, ten times a second at most
//
// A client joins "odds:MATCH" and gets the push "odds". A client that reads slowly gets only the newest one. It can use
//
//	bet  {outcome, stake, version}  → {bet, chips}  outcome: 0 home, 1 draw, 2 away; version: of the odds that the player saw
//	slip                            → {chips, bets}
//
// The push "verdict" on the topic "" says whether a bet was accepted. It is accepted if its version was current when a node received it,
// however long the bet then took to reach the match. After the match, winners get the push "paid".
//
// Only payouts wait for the store. While it is down, odds and bets continue. Payments, and bets that come after the end, follow later.
package odds

import (
	"embed"
	"fmt"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// Chips is what each player has for each match.
const Chips = 1000

// retention is how long a match, and each player's betting slip for it, are kept after their last message.
const retention = 24 * time.Hour

//go:embed page
var page embed.FS

// Game returns the odds game for the server.
func Game() game.Game {
	return game.Game{
		Name:        "odds",
		Page:        page,
		Guests:      []string{"join"}, // they may watch the odds, but not bet
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(
			game.On("bet", (*slip).placeBet),
			game.Read("slip", slip.readSummary),
			game.OnDelivered(betMessage, (*slip).onBetAcceptedOrRefused),
			game.OnDeliver(payoutMessage, (*slip).receiveWinnings),
		),
		Room: game.RoomOf(
			game.On("event", (*match).applyFeedEvent, game.Role("feed")),
			game.OnJoin((*match).handleJoin),
			game.View(match.currentQuote),
			crowd.Standing(match.currentQuote),
			game.OnTick((*match).publishOdds),
			game.OnDeliver(betMessage, (*match).acceptBet),
			game.OnTimer("pay", (*match).queuePayoutBatch),
			game.OnDeliver(payBatchMessage, (*match).payNextBatch),
			game.OnDelivered(payoutMessage, (*match).onPayoutDelivered),
		),
	}
}

// The pushes, and the messages between a player's betting slip and the match's room.
const (
	oddsPush        game.Event[Quote]     = "odds"
	verdictPush     game.Event[Verdict]   = "verdict"
	paidPush        game.Event[payment]   = "paid"
	betMessage      game.Event[placedBet] = "bet"
	payoutMessage   game.Event[int64]     = "pay"
	payBatchMessage game.Event[game.None] = "pay_some"
)

// slip is one player's side of one match.
type slip struct {
	Gain int64 // winnings minus stakes
	Bets int
}

// Bet is what a client sends.
type Bet struct {
	Outcome int   `limit:"0..2"`
	Stake   int64 `limit:"1..1000"`
	Version int   `limit:"1.."`
}

// placedBet is a bet in flight to the match.
type placedBet struct {
	Bet
	Number int
	AtMS   int64 // when a node received it
}

// Verdict is the push that says whether a bet was accepted.
type Verdict struct {
	Topic   string
	Bet     int
	Refused string // why the bet was rejected; "" if it was accepted. The stake has been refunded
	Chips   int64
}

type receipt struct {
	Bet   int
	Chips int64
}

var errChanged = game.Refuse(protocol.CodeTooLate, "the odds have changed")

func (s *slip) placeBet(c *game.PlayerContext, in Bet) (receipt, error) {
	at := c.Now().Add(-c.Age()).UnixMilli()
	// After a goal, thousands bet on the stale odds. Their own nodes reject them, so they do not queue up at the match.
	switch q := crowd.ReadStanding[Quote](c); {
	case !c.IsMember():
		return receipt{}, game.Refuse(protocol.CodeUnavailable, "this node has no odds for you yet: have you joined %s?", c.Topic())
	case q.Version > in.Version && q.SinceMS <= at:
		return receipt{}, errChanged
	case in.Stake > Chips+s.Gain:
		return receipt{}, fmt.Errorf("stake: you have %d chips", Chips+s.Gain)
	}

	s.Gain -= in.Stake
	s.Bets++
	c.Deliver(game.Address{Topic: c.Topic()}, betMessage, placedBet{Bet: in, Number: s.Bets, AtMS: at})
	c.ExpireAfter(retention)
	return receipt{s.Bets, Chips + s.Gain}, nil
}

func (s *slip) onBetAcceptedOrRefused(c *game.PlayerContext, bet placedBet, refused error) {
	why := ""
	if refused != nil {
		s.Gain = s.Gain + bet.Stake
		why = refused.Error()
	}
	c.Push(verdictPush, Verdict{Topic: c.Topic(), Bet: bet.Number, Refused: why, Chips: Chips + s.Gain})
}

type payment struct {
	Topic      string
	Won, Chips int64
}

func (s *slip) receiveWinnings(c *game.PlayerContext, won int64) error {
	s.Gain += won
	c.Durable()
	c.Push(paidPush, payment{Topic: c.Topic(), Won: won, Chips: Chips + s.Gain})
	return nil
}

type summary struct {
	Chips int64
	Bets  int
}

func (s slip) readSummary(*game.PlayerContext, game.None) (summary, error) {
	return summary{Chips + s.Gain, s.Bets}, nil
}
