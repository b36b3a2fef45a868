package trivia

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/game"
	"gamed/game/crowd"
)

// This file counts the finalists. Until the host approves the winners, the count is repeated if it has missed players who are back. Each
// count is a round of its own, and only the finalists of the last one are paid. So the payments never exceed the prize.

// finalCount is what a room stores about its last count of the finalists.
type finalCount struct {
	Recounts       int   `msgpack:",omitempty"`
	LacksFinalists bool  `msgpack:",omitempty"`
	IsPreapproved  bool  `msgpack:",omitempty"` // the host has approved the winners, and the count only removes erased ones
	AlreadyPaid    int64 `msgpack:",omitempty"` // the part of the prize that was awarded before the hub was restored

	// LostIslands were disconnected when the host excluded them from the count. They are included again when they return.
	LostIslands []string `msgpack:",omitempty"`
	// UnlistedErasures counts the erased finalists who are not among the best 100, but tie with the last of those.
	UnlistedErasures int64 `msgpack:",omitempty"`
}

func finalRoundName(run int64, recounts int) string {
	if recounts == 0 {
		return roundName(run, "win")
	}
	return roundName(run, "win"+strconv.Itoa(recounts))
}

func (r *room) countFinalists(c *game.RoomContext) {
	r.enterPhase(c, judging)
	crowd.RoundOf(c, finalRoundName(r.Run, r.Recounts)).Collect()
}

func (r *room) recountFinalists(c *game.RoomContext, isPreapproved bool) {
	r.Recounts++
	r.IsPreapproved = isPreapproved
	r.UnlistedErasures = 0
	r.countFinalists(c)
}

func (r *room) handleFinalCount(c *game.RoomContext, t crowd.Tally) {
	b := board{Run: r.Run, Seq: r.Seq, Best: t.Best, Ranking: t.Ranking, Uncounted: t.Uncounted}
	r.applyEarlyErasures(c, &b)
	r.saveLeaderboard(c, b)

	// An island without members may still have finalists, because a player who has left can win.
	isMissing := func(island string) bool { return !listsIsland(t.Uncounted.Islands, island) }
	r.LacksFinalists = t.Uncounted.Players > 0 || t.Uncounted.HasPartialCluster() || slices.ContainsFunc(strings.Fields(r.Islands), isMissing)
	r.Islands = t.Uncounted.Islands
	isApproved := r.IsPreapproved || !r.NeedsApproval && r.Recounts == 0
	r.determineWinners(c, isApproved && !r.LacksFinalists)
}

func listsIsland(list, island string) bool { return slices.Contains(strings.Fields(list), island) }

// canRecount reports whether all islands of the last count are available. Otherwise a recount would take their winners' shares away.
func (r room) canRecount(c *game.RoomContext) bool {
	return !slices.ContainsFunc(crowd.Islands(c), func(i crowd.Island) bool {
		return listsIsland(r.Islands, i.Name) && (!i.IsConnected(c.Now()) || !i.IsCounted)
	})
}

// returnedIslands returns the islands that the last count has missed, and that a recount would include now.
func (r room) returnedIslands(c *game.RoomContext) (names []string) {
	if !r.LacksFinalists || !r.canRecount(c) {
		return nil
	}
	for _, i := range crowd.Islands(c) {
		isWelcome := i.IsCounted || slices.Contains(r.LostIslands, i.Name)
		if isWelcome && i.IsConnected(c.Now()) && !listsIsland(r.Islands, i.Name) {
			names = append(names, i.Name)
		}
	}
	return names
}

// noteExcludedIsland records whether the host has excluded an island only because the count of the finalists could not reach it.
func (r *room) noteExcludedIsland(c *game.RoomContext, name string) {
	r.LostIslands = slices.DeleteFunc(r.LostIslands, func(lost string) bool { return lost == name })
	isLost := func(i crowd.Island) bool { return i.Name == name && !i.IsConnected(c.Now()) }
	if r.Phase == judging && slices.ContainsFunc(crowd.Islands(c), isLost) {
		r.LostIslands = append(r.LostIslands, name)
	}
}

// recountOrKeepWaiting runs during the approval. unreachable describes the players whom the last poll has missed.
func (r *room) recountOrKeepWaiting(c *game.RoomContext, unreachable crowd.Uncounted) {
	returned := r.returnedIslands(c)
	for _, island := range returned {
		crowd.SetCounted(c, island, true)
	}

	b, _ := boards(c).Get("")
	haveNodesReturned := b.Uncounted.HasPartialCluster() && !unreachable.HasPartialCluster()
	if len(returned) > 0 || haveNodesReturned && r.canRecount(c) {
		r.recountFinalists(c, false)
		return
	}
	c.After("poll", r.approvalPollInterval())
}

func (f finalCount) approvalPollInterval() time.Duration {
	if f.LacksFinalists {
		return peekEvery
	}
	return roundKeepAlive
}

// enterFinalCount adds the player's score to the current count, and reports whether that was still open. If the room reopens the round for
// this part, it republishes its standing, and the part tries again.
func (p *contestant) enterFinalCount(c *game.PlayerContext, s *standing, points int32) bool {
	if !crowd.SetScore(c, finalRoundName(p.Run, s.Recounts), points, p.finalistLabel()) {
		return false
	}
	p.Recounts = s.Recounts
	if s.IsAtStake { // otherwise a power cut could leave a counted winner unpaid, or pay one who was not counted
		c.Durable()
	}
	return true
}

// enterRecount counts a finalist again.
func (p *contestant) enterRecount(c *game.PlayerContext, s *standing) {
	if !s.Banned.contains(c.Player()) && !c.IsBanned() && !c.IsErased() {
		p.enterFinalCount(c, s, p.Points)
		return
	}
	p.Role = banned
	crowd.Add(c, roundName(p.Run, "owed"), prizeSlot, -1)
}
