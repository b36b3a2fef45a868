package odds

import (
	"fmt"
	"strconv"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// Event is one message of the feed.
type Event struct {
	Seq    int    `limit:"1.."` // increases within a match. Events are deduplicated by it, so the feed may resend them
	Kind   string // "clock", "goal" or "end"
	Team   int    `limit:"0..1" msgpack:",optional"` // of a goal: 0 home, 1 away
	Minute int    `limit:"0..130" msgpack:",optional"`
}

// Quote is the state of a match with its odds.
type Quote struct {
	Version int
	SinceMS int64 // when it took effect
	Minute  int
	Goals   [2]int
	Odds    [3]int64 // what 100 chips return on home, draw and away
	IsOver  bool
}

type match struct {
	Quote
	Seq       int
	Published int // the version that subscribers were sent last
	Ticks     int
}

const (
	publishEvery    = 100 * time.Millisecond
	keptQuotes      = 1000 // a bet on an older one is rejected
	payoutBatchSize = 500  // players paid in one step, so that the worker's other rooms need not wait for a million payments
)

func quotes(c *game.RoomContext) game.Table[Quote] { return game.TableOf[Quote](c, "quotes") }

// returns is the table, by player, of what the player is paid for each of the three outcomes of the match.
func returns(c *game.RoomContext) game.Table[[3]int64] { return game.TableOf[[3]int64](c, "returns") }

func (m *match) applyFeedEvent(c *game.RoomContext, e Event) (game.None, error) {
	switch {
	case e.Seq <= m.Seq:
		return game.None{}, nil
	case m.IsOver:
		return game.None{}, game.Refuse(protocol.CodeTooLate, "the match is over")
	case e.Kind == "goal":
		m.Goals[e.Team]++
	case e.Kind == "end":
		m.IsOver = true
		c.After("pay", 0)
	case e.Kind != "clock":
		return game.None{}, fmt.Errorf("kind: want clock, goal or end, got %.20q", e.Kind)
	}

	m.Seq = e.Seq
	m.Minute = max(m.Minute, e.Minute)
	if odds := computeOdds(m.Goals, m.Minute); odds != m.Odds || e.Kind != "clock" {
		m.Version++
		m.SinceMS = c.Now().UnixMilli()
		m.Odds = odds
		quotes(c).Put(strconv.Itoa(m.Version), m.Quote)
		quotes(c).Delete(strconv.Itoa(m.Version - keptQuotes))
		crowd.PublishStanding(c)
		c.ExpireAfter(retention)
	}
	return game.None{}, nil
}

func (m *match) handleJoin(c *game.RoomContext, _ game.None) error {
	if m.Version == 0 {
		return game.Refuse(protocol.CodeNotFound, "the feed has not begun this match")
	}
	c.SetTickInterval(publishEvery)
	return nil
}

func (m match) currentQuote(*game.RoomContext) Quote { return m.Quote }

// publishOdds sends new odds. Once a second it also sends unchanged ones, for clients that have just reconnected.
func (m *match) publishOdds(c *game.RoomContext) {
	m.Ticks++
	if m.Published != m.Version || m.Ticks%10 == 0 {
		m.Published = m.Version
		c.Broadcast(oddsPush, m.Quote, game.Latest("odds"))
	}
	if c.MemberCount() == 0 {
		c.SetTickInterval(0)
	}
}

func (m *match) acceptBet(c *game.RoomContext, in placedBet) error {
	q, isKnown := quotes(c).Get(strconv.Itoa(in.Version))
	next, isReplaced := quotes(c).Get(strconv.Itoa(in.Version + 1))
	if !isKnown || q.IsOver || isReplaced && next.SinceMS <= in.AtMS {
		return errChanged
	}

	r, _ := returns(c).Get(c.Player())
	r[in.Outcome] += in.Stake * q.Odds[in.Outcome] / 100
	if m.IsOver { // the bet was placed in time and came late
		m.payPlayer(c, c.Player(), r)
	} else {
		returns(c).Put(c.Player(), r)
	}
	return nil
}

// queuePayoutBatch starts the next batch of payouts with a message to the room itself. While the store is down, only that message waits.
// Paying durably in the timer's handler would block the whole room.
func (*match) queuePayoutBatch(c *game.RoomContext) {
	c.Deliver(game.Address{Topic: c.Topic()}, payBatchMessage, game.None{})
}

func (m *match) payNextBatch(c *game.RoomContext, _ game.None) error {
	paid := 0
	for player, r := range returns(c).All() {
		paid++
		if paid > payoutBatchSize {
			c.After("pay", 10*time.Millisecond)
			break
		}
		m.payPlayer(c, player, r)
	}
	return nil
}

func (m *match) payPlayer(c *game.RoomContext, player string, returnsByOutcome [3]int64) {
	c.Durable() // otherwise a power cut could restore the row, and the player would be paid twice
	returns(c).Delete(player)
	if won := returnsByOutcome[outcome(m.Goals[0], m.Goals[1])]; won > 0 {
		c.Deliver(game.Address{Player: player, Topic: c.Topic()}, payoutMessage, won)
	}
}

// onPayoutDelivered discards an erased player's winnings, like the rest of the slip. Any other rejection needs an operator.
func (*match) onPayoutDelivered(c *game.RoomContext, _ int64, refused error) {
	if !game.IsNotFound(refused) {
		c.KeepDeadLetter()
	}
}
