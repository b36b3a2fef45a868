package trivia

import (
	"cmp"
	"math"
	"strings"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// This file has the host's search for players. The room knows only 100 names, so it queries the player parts.

type searchRequest struct {
	Text string `limit:"1..120"` // a part of a nickname, a tag such as #7KQ2, or a player's whole name
}

// search is the argument of searchQuery: what the host is looking for, and the call that waits for the matches.
type search struct {
	Text, Folded string
	Caller       game.Caller
	WantsBanned  bool `msgpack:",omitempty"` // all banned players match, and no others
}

type searchResult struct {
	Players      []foundPlayer // the 100 with the most points
	Total        int
	IsIncomplete bool `msgpack:"incomplete,omitempty"`
}

type foundPlayer struct {
	Player, Nick string
	Points       int32
}

// maxFoldedSearchBytes keeps the argument of the query within its limit: Unicode normalization can make a text 11 times as long.
const maxFoldedSearchBytes = 120

func (r *room) searchPlayers(c *game.RoomContext, in searchRequest) (searchResult, error) {
	folded := foldName(in.Text)
	folded = strings.ToValidUTF8(folded[:min(len(folded), maxFoldedSearchBytes)], "")
	return r.startSearch(c, search{Text: strings.TrimSpace(in.Text), Folded: folded})
}

// listBannedPlayers finds the nicknames of the removed players. The room stores only their names, which mean nothing to a host.
func (r *room) listBannedPlayers(c *game.RoomContext, _ game.None) (searchResult, error) {
	return r.startSearch(c, search{WantsBanned: true})
}

func (r *room) startSearch(c *game.RoomContext, wanted search) (none searchResult, _ error) {
	for _, island := range crowd.Islands(c) {
		if island.IsCounted && !island.IsConnected(c.Now()) { // the query would time out, and the show would exclude that cluster
			return none, game.Refuse(protocol.CodeConflict, "island %s is not connected: search when it is back", island.Name)
		}
	}

	wanted.Caller = c.Defer()
	if r.Phase == over { // only a scan reaches the parts that have settled
		crowd.Scan(c, searchQuery, wanted, crowd.Cursor{Width: math.MaxUint64})
	} else {
		crowd.Query(c, searchQuery, wanted)
	}
	return none, nil
}

func (s search) matches(player, nick string) bool {
	if _, tag, ok := strings.Cut(s.Text, "#"); ok && strings.EqualFold("#"+tag, playerTag(player)) {
		return true
	}
	return s.WantsBanned || player == s.Text || s.Folded != "" && strings.Contains(foldName(cmp.Or(nick, player)), s.Folded)
}

// addMatch also finds players who are eliminated, or who have left after the start.
func (p contestant) addMatch(c *game.PlayerContext, wanted search, sum crowd.Accumulator) {
	s := crowd.ReadStanding[standing](c)
	if p.isInRun(s) && s.Banned.contains(c.Player()) == wanted.WantsBanned && wanted.matches(c.Player(), p.Nick) {
		sum.AddScore(p.scoreBy(c, s, s.Keys).points, p.Nick)
	}
}

func (r *room) replyWithMatches(c *game.RoomContext, asked search, found crowd.QueryResult) {
	b := board{Best: found.Best}
	r.editNames(&b, r.HasLobby)
	out := searchResult{Total: found.Ranking.Len(), IsIncomplete: found.Uncounted.Players > 0 || found.Uncounted.HasPartialCluster()}
	for _, e := range b.rankedEntries() {
		out.Players = append(out.Players, foundPlayer{Player: e.Player, Nick: e.Nick, Points: e.Points})
	}
	c.Reply(asked.Caller, out, nil)
}
