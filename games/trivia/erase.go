package trivia

import (
	"slices"
	"strings"

	"gamed/game"
	"gamed/game/crowd"
)

const (
	forgetMessage   game.Event[erasure] = "forget"
	withheldMessage game.Event[int64]   = "withheld" // the payload is the run

	// No player can have these names. They replace an erased player's name on a leaderboard.
	erasedName    = "(erased)"    // after the approval: the line keeps its rank and its share
	withdrawnName = "(withdrawn)" // before the approval: the line is hidden, and wins nothing
)

// erasure tells the room that a player is being erased.
type erasure struct {
	AnsweredIn int64  `msgpack:",omitempty"` // the run in which the player has answered, or 0
	FinalRound string `msgpack:",omitempty"` // the round that has the player's score, if the player is a finalist who awaits the payout
	Points     int32  `msgpack:",omitempty"`
}

// earlyErasures returns the table of the erasures that have arrived while the finalists were being counted, by player.
func earlyErasures(c *game.RoomContext) game.Table[erasure] {
	return game.TableOf[erasure](c, "erasures")
}

// withdrawNameIfErased asks the room to forget an erased player's name. It sends nothing when the part merely expires: all parts of a show
// expire at about the same time, and would flood the room.
func (p *contestant) withdrawNameIfErased(c *game.PlayerContext) {
	if !c.IsErased() {
		return
	}

	var e erasure
	if p.Role == finalist {
		e = erasure{FinalRound: finalRoundName(p.Run, p.Recounts), Points: p.Points}
	}
	if len(p.Answers) > 0 {
		e.AnsweredIn = p.Run
	}
	c.Deliver(game.Address{Topic: c.Topic()}, forgetMessage, e)
}

// forgetSender removes an erased player from the room's name lists, winners and leaderboard. Before the approval the others move up.
// Approved shares never change, so one that the player has not received is reported as unpaid.
func (r *room) forgetSender(c *game.RoomContext, e erasure) error {
	player := c.From().Player
	isPlayer := func(n namedPlayer) bool { return n.Player == player }
	r.Renames = r.Renames.without(player)
	r.Newest = slices.DeleteFunc(r.Newest, isPlayer)
	if names, _ := newestNames(c).Get(""); slices.ContainsFunc(names, isPlayer) {
		newestNames(c).Put("", slices.DeleteFunc(names, isPlayer))
	}
	r.refreshNames(c) // a poll that is under way may bring the name back
	if i := slices.Index(r.Winners.Names, player); i >= 0 {
		r.Winners.Names[i] = erasedName
	}
	if e.AnsweredIn == r.Run && r.Run != 0 {
		r.Respondents--
		r.ErasedRespondents++
	}

	b, _ := boards(c).Get("")
	if r.Phase == judging && e.FinalRound != "" {
		earlyErasures(c).Put(player, e)
	} else {
		r.forfeitShare(b, player, e)
	}
	if !r.eraseLine(&b, player) {
		return nil
	}
	r.saveLeaderboard(c, b)
	if r.Phase == approving {
		r.determineWinners(c, false)
	} else {
		crowd.PublishStanding(c)
	}
	return nil
}

// applyEarlyErasures removes the finalists from b who were erased after their nodes had counted them.
func (r *room) applyEarlyErasures(c *game.RoomContext, b *board) {
	for player, e := range earlyErasures(c).All() {
		r.forfeitShare(*b, player, e)
		r.eraseLine(b, player)
		earlyErasures(c).Delete(player)
	}
}

// forfeitShare records an erased finalist who still has a share: it is approved already, or the finalist has no line that could be removed.
func (r *room) forfeitShare(b board, player string, e erasure) {
	if e.FinalRound != finalRoundName(r.Run, r.Recounts) || r.Banned.contains(player) {
		return
	}

	isUnlisted := b.indexOf(player) < 0
	switch {
	case isUnlisted && (!b.isTruncated() || e.Points != b.lowestListedScore()): // the player was not counted, or cannot win
	case r.Phase >= paying && e.Points >= r.winningScore(b):
		r.reportUnpaidShare()
	case isUnlisted:
		r.UnlistedErasures++
	}
}

// eraseLine anonymizes the player's line of b, and reports whether there is one.
func (r *room) eraseLine(b *board, player string) bool {
	i := b.indexOf(player)
	if i < 0 {
		return false
	}

	b.Best[i].Label = ""
	b.Best[i].Player = erasedName
	if r.Phase < paying || r.Banned.contains(player) {
		b.Best[i].Player = withdrawnName
	}
	return true
}

func (list renameList) without(player string) (rest renameList) {
	for line := range strings.Lines(string(list)) {
		if !strings.HasPrefix(line, player+" ") {
			rest += renameList(line)
		}
	}
	return rest
}
