package duel

import (
	"time"

	"gamed/game"
)

// The leaderboard tells each winner's player part that the player's name is on the board. When the player is erased, or a guest expires,
// the part's OnClose takes the name off the board.
const (
	rankedEvent game.Event[winner]    = "ranked"
	forgetEvent game.Event[game.None] = "forget"
)

type winner struct{ Name string }

// career is the player part. It needs a state, because OnClose runs only in a part that has one.
type career struct{ IsRanked bool }

func (p *career) markRanked(*game.PlayerContext, winner) error {
	p.IsRanked = true
	return nil
}

func (p *career) leaveLeaderboard(c *game.PlayerContext) {
	if p.IsRanked {
		c.Deliver(game.Address{Topic: Ranks}, forgetEvent, game.None{})
	}
}

// leaderboard is the state of the room "duel:ranks". Version 0.1.0 did not tell winners' parts that they are on the board, so the first win
// starts a backfill that tells them all.
type leaderboard struct {
	HasBackfillBegun bool
	Backfilled       int // how many places from the top the backfill has handled
}

const (
	backfillTimer = "backfill"
	backfillBatch = 100 // names a second
)

func (l *leaderboard) backfill(c *game.RoomContext) {
	places := c.Board("wins").Range(l.Backfilled+1, backfillBatch)
	for _, place := range places {
		c.Deliver(game.Address{Player: place.Name, Topic: Lobby}, rankedEvent, winner{place.Name})
	}

	l.Backfilled += len(places)
	if len(places) == backfillBatch {
		c.After(backfillTimer, time.Second)
	}
}

func (l *leaderboard) remove(c *game.RoomContext, name string) {
	c.Board("wins").Delete(name)
	l.Backfilled = max(l.Backfilled-1, 0) // the names below move up
}

func addWin(l *leaderboard, c *game.RoomContext, v victory) error {
	if !l.HasBackfillBegun {
		l.HasBackfillBegun = true
		c.After(backfillTimer, time.Second)
	}

	for _, name := range v.Players {
		c.Board("wins").Add(name, 1)
		c.Deliver(game.Address{Player: name, Topic: Lobby}, rankedEvent, winner{name})
	}
	return nil
}

// removeWinnerIfErased covers a player who was erased while the victory was in flight.
func removeWinnerIfErased(l *leaderboard, c *game.RoomContext, w winner, refused error) {
	if game.IsReceiverErased(refused) {
		l.remove(c, w.Name)
	}
}

func removeSender(l *leaderboard, c *game.RoomContext, _ game.None) error {
	l.remove(c, c.From().Player)
	return nil
}

type ranking struct {
	Top []game.Place
	You game.Place
}

func readLeaderboard(_ leaderboard, c *game.RoomContext, _ game.None) (ranking, error) {
	return ranking{c.Board("wins").Top(10), c.Board("wins").Place(c.Player())}, nil
}
