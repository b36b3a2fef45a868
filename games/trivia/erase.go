package trivia

import (
	"slices"
	"strings"

	"gamed/game"
)

const (
	forgetMessage game.Event[game.None] = "forget"

	erasedName = "(erased)" // no player can have this name
)

// withdrawNameIfErased asks the room to forget an erased player's name. It sends nothing when the contestant's state merely expires: all
// contestants of a show expire at about the same time, and their messages would flood the room.
func (*contestant) withdrawNameIfErased(c *game.PlayerContext) {
	if c.IsErased() {
		c.Deliver(game.Address{Topic: c.Topic()}, forgetMessage, game.None{})
	}
}

// forgetSender removes the names of the erased player who sent the message from the room's name lists, winners and leaderboard. The score
// stays, so that nobody's rank or share of the prize changes after it has been computed.
func (r *room) forgetSender(c *game.RoomContext, _ game.None) error {
	player := c.From().Player
	isPlayer := func(n namedPlayer) bool { return n.Player == player }
	r.Renames = r.Renames.without(player)
	r.Newest = slices.DeleteFunc(r.Newest, isPlayer)
	if names, _ := newestNames(c).Get(""); slices.ContainsFunc(names, isPlayer) {
		newestNames(c).Put("", slices.DeleteFunc(names, isPlayer))
	}
	if i := slices.Index(r.Winners.Names, player); i >= 0 {
		r.Winners.Names[i] = erasedName
	}

	b, _ := boards(c).Get("")
	if i := slices.IndexFunc(b.Best, func(s game.Scored) bool { return s.Player == player }); i >= 0 {
		b.Best[i].Label = ""
		if !r.Banned.contains(player) { // a banned player's line is hidden by matching this name, so it must stay
			b.Best[i].Player = erasedName
		}
		r.saveLeaderboard(c, b)
		c.PublishStanding()
	}
	return nil
}

func (list renameList) without(player string) (rest renameList) {
	for line := range strings.Lines(string(list)) {
		if !strings.HasPrefix(line, player+" ") {
			rest += renameList(line)
		}
	}
	return rest
}
