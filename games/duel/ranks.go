package duel

import "gamed/game"

// The leaderboard tells each winner's player part that it has the name. When the player is erased, or a guest expires, the part's OnClose
// takes the name off the board.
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

func addWin(_ *game.None, c *game.RoomContext, v victory) error {
	for _, name := range v.Players {
		c.Board("wins").Add(name, 1)
		c.Deliver(game.Address{Player: name, Topic: Lobby}, rankedEvent, winner{name})
	}
	return nil
}

// removeWinnerIfErased covers a player who was erased while the victory was in flight.
func removeWinnerIfErased(_ *game.None, c *game.RoomContext, w winner, refused error) {
	if game.IsNotFound(refused) {
		c.Board("wins").Delete(w.Name)
	}
}

func removeSender(_ *game.None, c *game.RoomContext, _ game.None) error {
	c.Board("wins").Delete(c.From().Player)
	return nil
}

type ranking struct {
	Top []game.Place
	You game.Place
}

func readLeaderboard(_ game.None, c *game.RoomContext, _ game.None) (ranking, error) {
	return ranking{c.Board("wins").Top(10), c.Board("wins").Place(c.Player())}, nil
}
