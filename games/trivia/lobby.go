package trivia

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// This file implements the list of nicknames, the host's moderation of them, and the winners' claim codes. Like an answer, a nickname is
// not sent to the room when the player enters it. The room polls with the query "names", in which each player reports a score with the
// nickname as its label. The score is the time of naming, so the top scores are the newest names.

const (
	namesOnStage = 40
	maxRenames   = 50

	// Each query sorts all names on the nodes, so a large audience is polled less often. After the start, only the host sees the list, and
	// few names are new.
	namesPollPerMember     = 100 * time.Microsecond
	slowNamesPollPerMember = 2 * time.Millisecond
	namesPollMax           = 10 * time.Second
)

// lobbyState is what a room stores about its players' names and admission.
type lobbyState struct {
	IsLocked bool          `msgpack:",omitempty"`
	Newest   []namedPlayer `msgpack:",omitempty"` // until the start; in the state, because other clusters do not get the tables
	Renames  renameList    `msgpack:",omitempty"`
	ClaimKey string        `msgpack:",omitempty"` // the secret from which the winners' claim codes are derived

	HasStaleNames bool `msgpack:",omitempty"` // the next poll for names is early, see refreshNames
}

func (l *lobbyState) rename(player, nick string) error {
	if strings.Count(string(l.Renames), "\n") == maxRenames {
		return game.Refuse(protocol.CodeConflict, "a show can rename %d times: ban the player, and lock the show", maxRenames)
	}
	l.Renames = renameList(player+" "+nick+"\n") + l.Renames
	return nil
}

// namedPlayer is a line in a list of names.
type namedPlayer struct {
	Player, Nick string
	Claim        string `msgpack:",omitempty"` // only in the host's list of winners
}

// newestNames returns the table that has the 100 newest nicknames, in one row with the key "".
func newestNames(c *game.RoomContext) game.Table[[]namedPlayer] {
	return game.TableOf[[]namedPlayer](c, "names")
}

// addName adds the player to the result of the query "names", if the player is a member with a nickname.
func (p contestant) addName(c *game.PlayerContext, _ int64, sum crowd.Accumulator) {
	s := crowd.ReadStanding[standing](c)
	if isPresentable := p.Nick != "" && p.Role != banned; isPresentable && p.isAdmitted(s) && c.IsMember() {
		sinceOpening := p.NamedAt - time.Unix(0, p.Run).Add(s.ClockOffset).Unix() // finer scores would make the ranking large
		sum.AddScore(int32(min(max(sinceOpening, 0), math.MaxInt32)), p.Nick)
	}
}

// listsNames reports whether the room polls for the players' nicknames. A show with branches stops polling when it starts: a query between
// two questions would exclude an unresponsive cluster earlier than the next question does.
func (r room) listsNames(c *game.RoomContext) bool {
	return r.HasLobby && (r.Phase == lobby || r.Phase < judging && !hasBranches(c))
}

func (r room) scheduleNamesPoll(c *game.RoomContext) {
	perMember := slowNamesPollPerMember
	if r.Phase == lobby || r.HasStaleNames {
		perMember = namesPollPerMember
	}
	if r.listsNames(c) {
		c.After("names", min(peekEvery+time.Duration(c.MemberCount())*perMember, namesPollMax))
	}
}

// refreshNames makes the next poll as early as in the lobby, so that the host soon sees the effect of a ban, a renaming or an erasure.
// Further calls do not postpone that poll.
func (r *room) refreshNames(c *game.RoomContext) {
	if r.Phase != lobby && r.listsNames(c) && !r.HasStaleNames {
		r.HasStaleNames = true
		r.scheduleNamesPoll(c)
	}
}

func (r *room) pollNames(c *game.RoomContext) {
	r.HasStaleNames = false
	if c.MemberCount() == 0 {
		r.saveNames(c, nil)
	} else if r.listsNames(c) {
		crowd.Query(c, namesQuery, r.Run)
	}

	if c.MemberCount() > 0 || hasBranches(c) { // otherwise the next join restarts the polling. With branches, this room sees no joins
		r.scheduleNamesPoll(c)
	}
}

func (r *room) handleNames(c *game.RoomContext, run int64, result crowd.QueryResult) {
	if run == r.Run {
		r.saveNames(c, result.Best)
	}
}

func (r *room) saveNames(c *game.RoomContext, newest []crowd.Scored) {
	b := board{Best: newest, Banned: r.Banned}
	r.editNames(&b, r.HasLobby)
	var names []namedPlayer
	for _, e := range b.rankedEntries() {
		names = append(names, namedPlayer{Player: e.Player, Nick: e.Nick})
	}

	if old, _ := newestNames(c).Get(""); !slices.Equal(old, names) {
		newestNames(c).Put("", names)
	}
	if r.Phase == lobby {
		r.Newest = firstN(namesOnStage, names)
	}
}

// editNames applies the host's renamings to a leaderboard, whose scores may have been collected before them, and marks duplicate names.
func (l *lobbyState) editNames(b *board, marksNamesakes bool) {
	b.Best = slices.Clone(b.Best)
	for i, s := range b.Best {
		if nick := l.Renames.findNick(s.Player); nick != "" {
			_, network, _ := strings.Cut(s.Label, labelSeparator)
			b.Best[i].Label = nick + labelSeparator + network
		}
	}
	if marksNamesakes {
		b.Namesakes = findNamesakes(b.Best)
	}
}

func nickOf(s crowd.Scored) string {
	nick, _, _ := strings.Cut(s.Label, labelSeparator)
	return cmp.Or(nick, s.Player)
}

// countPlayers returns the number of members. A show that lists names (HasLobby) does not count those whom the host has banned, unless it
// has branches: this room then does not know whether they are still members.
func (r room) countPlayers(c *game.RoomContext) int {
	players := c.MemberCount()
	if !r.HasLobby || hasBranches(c) {
		return players
	}

	for _, player := range r.Banned.names() {
		if c.HasMember(player) {
			players--
		}
	}
	return players
}

// listUnavailable tells the host what a show with branches cannot report now: "names" (see listsNames) and "removals" (see countPlayers).
func (r room) listUnavailable(c *game.RoomContext) (list []string) {
	if !r.HasLobby || !hasBranches(c) {
		return nil
	}

	if r.Phase < judging && !r.listsNames(c) {
		list = append(list, "names")
	}
	if r.Banned != "" {
		list = append(list, "removals")
	}
	return list
}

// renameList has a line "player nickname" for each renaming, the newest first.
type renameList string

// findNick returns "" for a player who was not renamed.
func (list renameList) findNick(player string) string {
	for line := range strings.SplitSeq(string(list), "\n") {
		if name, nick, _ := strings.Cut(line, " "); name == player {
			return nick
		}
	}
	return ""
}

type renaming struct {
	Player string
	Nick   string `limit:"1..120"`
}

// renamePlayer gives a player a nickname that the player cannot change in this run.
func (r *room) renamePlayer(c *game.RoomContext, in renaming) (none game.None, _ error) {
	c.Audit("player %.64s", in.Player)
	nick, err := cleanNickname(in.Nick)
	if err = cmp.Or(err, checkPlayerName(in.Player), r.requireChangeablePlayers()); err != nil {
		return none, err
	}
	if err := r.rename(in.Player, nick); err != nil {
		return none, err
	}

	if b, ok := boards(c).Get(""); ok {
		r.saveLeaderboard(c, b)
	}
	r.refreshNames(c)
	r.enterPhase(c, r.Phase)
	return none, nil
}

// lockShow keeps new players out. Their parts decide that: only a part knows whether its player is new, or comes back.
func (r *room) lockShow(c *game.RoomContext, in struct{ Locked bool }) (none game.None, _ error) {
	if err := r.requireChangeablePlayers(); err != nil {
		return none, err
	}
	r.IsLocked = in.Locked
	r.refreshNames(c)
	r.enterPhase(c, r.Phase)
	return none, nil
}

func checkPlayerName(player string) error {
	if !protocol.ValidPlayer(player) {
		return fmt.Errorf("player %.70q: want the name from the leaderboard or the export, not the nickname", player)
	}
	return nil
}

func (r room) requireChangeablePlayers() error {
	switch {
	case r.Run == 0 || r.Phase >= paying:
		return game.Refuse(protocol.CodeConflict, "there is no show, or its prize has been paid")
	case r.Phase == ranking || r.Phase == judging: // some nodes may have counted the player already
		return game.Refuse(protocol.CodeBusy, "the scores are being counted")
	}
	return nil
}

// openLobby begins the list of names of a new run.
func (r *room) openLobby(c *game.RoomContext) {
	newestNames(c).Delete("")
	if r.HasLobby {
		r.ClaimKey = fmt.Sprintf("%x%x", c.Rand().Uint64(), c.Rand().Uint64())
		r.scheduleNamesPoll(c)
	}
}

// claimCode returns the code, such as "7KQ2-M9XD", that a winner shows to get a real prize. key is a secret that no client gets.
func claimCode(key, player string) string {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(player))
	code := readableBase32.EncodeToString(mac.Sum(nil))
	return code[:4] + "-" + code[4:8]
}

// listClaims returns the winners among the best 100, with their codes.
func (r room) listClaims(b board) (claims []namedPlayer) {
	if r.ClaimKey == "" || r.Phase != over || r.Winners.Count == 0 {
		return nil
	}

	cutoff := r.winningScore(b)
	for _, e := range b.rankedEntries() {
		if e.Points >= cutoff && e.Player != erasedName {
			claims = append(claims, namedPlayer{Player: e.Player, Nick: e.Nick, Claim: claimCode(r.ClaimKey, e.Player)})
		}
	}
	return claims
}
