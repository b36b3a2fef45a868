package chat

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// A room with more than MaxUnsampled members has this budget of lines and bytes per time window, unless its host sets another. Without one,
// 40,000 members who write once a minute would cause 27 million pushes a second.
const (
	MaxUnsampled = 10_000
	defaultLines = 10
	defaultBytes = 4000
)

const (
	maxWord       = 64 // bytes of an entry of the word filter
	reactionKinds = 8  // the number of different reactions
)

// rules are what a host sets. The zero value is a room without a host.
type rules struct {
	Lines       int      `msgpack:",optional" limit:"0.."` // per time window of the budget
	Bytes       int      `msgpack:",optional" limit:"0.."` // of text, per time window of the budget
	SlowSeconds int      `msgpack:",optional" limit:"0..3600"`
	Words       []string `msgpack:",optional" limit:"..200"`
	Reactions   bool     `msgpack:",optional"`
}

type muting struct {
	Player  string `limit:"1..64"`
	Seconds int    `limit:"0..86400"`
}

// window is what a room has used of its budget.
type window struct {
	UntilMS      int64
	Lines, Bytes int
}

func (r *room) setRules(c *game.RoomContext, in rules) (game.None, error) {
	for i, word := range in.Words {
		in.Words[i] = normalizeText(word)
		if len(word) > maxWord || strings.TrimSpace(in.Words[i]) == "" {
			return game.None{}, fmt.Errorf("words: entry %d needs a letter or symbol, and at most %d bytes", i, maxWord)
		}
	}
	r.Rules = &in
	r.setReactionsEnabled(c, in.Reactions)
	r.expireIfEmpty(c)
	return game.None{}, nil
}

func (r *room) mutePlayer(c *game.RoomContext, in muting) (game.None, error) {
	r.Rules = cmp.Or(r.Rules, &rules{})
	muteFor(c, in.Player, in.Seconds)
	r.expireIfEmpty(c)
	return game.None{}, nil
}

// muteDeadlines holds the expiry of each mute and of each wait in slow mode, in Unix milliseconds. Leaving and rejoining does not reset
// them.
func muteDeadlines(c *game.RoomContext) game.Board { return c.Board("silenced") }

// muteFor also deletes up to two expired entries, so that the board does not grow with everybody who has ever written.
func muteFor(c *game.RoomContext, player string, seconds int) {
	board := muteDeadlines(c)
	now := c.Now()
	for _, oldest := range board.Range(board.Len()-1, 2) {
		if oldest.Score <= now.UnixMilli() {
			board.Delete(oldest.Name)
		}
	}
	board.Set(player, now.Add(time.Duration(seconds)*time.Second).UnixMilli())
}

// checkMessageAllowed rejects a line that breaks a rule. It avoids the code rate_limited: a client would hold back all later calls, also
// those of a show.
func (r *rules) checkMessageAllowed(c *game.RoomContext, text string) error {
	if waitMS := muteDeadlines(c).Place(c.Player()).Score - c.Now().UnixMilli(); waitMS > 0 {
		return game.Refuse(protocol.CodeForbidden, "you may write again in %d s", (waitMS+999)/1000)
	}
	folded := " " + normalizeText(text) + " "
	if slices.ContainsFunc(r.Words, func(word string) bool { return strings.Contains(folded, word) }) {
		return game.Refuse(protocol.CodeInvalid, "text: it has a word that the host does not allow")
	}
	return nil
}

// normalizeText returns a text in lower case, without invisible characters, and with spaces for punctuation.
func normalizeText(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r) || unicode.IsPunct(r):
			return ' '
		case unicode.Is(unicode.Cf, r):
			return -1
		}
		return unicode.ToLower(r)
	}, text)
}

// budgetPerWindow returns the lines and bytes that a room may push in a window; math.MaxInt: no limit.
func (r *room) budgetPerWindow(members int) (lines, bytes int) {
	lines = math.MaxInt
	bytes = math.MaxInt
	if members > MaxUnsampled {
		lines = defaultLines
		bytes = defaultBytes
	}
	if r.Rules != nil {
		return cmp.Or(r.Rules.Lines, lines), cmp.Or(r.Rules.Bytes, bytes)
	}
	return lines, bytes
}

// windowMS is how long a budget lasts. Each window costs a write to every socket, so a crowd gets longer ones.
func windowMS(members int) int64 { return int64(min(max(members/8, 1000), 5000)) }

// trySpendBudget reports whether a line fits into the budget, and counts it if so. The lines that pass are the first ones of each time
// window. So they reach a socket in one or two writes, and a dropped line changes nothing that must be replicated.
func (r *room) trySpendBudget(c *game.RoomContext, bytes int) (fits bool) {
	maxLines, maxBytes := r.budgetPerWindow(c.MemberCount())
	if min(maxLines, maxBytes) == math.MaxInt {
		return true
	}

	w := r.Window
	if now := c.Now().UnixMilli(); now >= w.UntilMS {
		w = window{UntilMS: now + windowMS(c.MemberCount()) + c.Rand().Int64N(100)} // random, so that a script cannot aim at the next window
	}
	if w.Lines >= maxLines || w.Bytes+bytes > maxBytes {
		return false
	}

	r.Window = window{UntilMS: w.UntilMS, Lines: w.Lines + 1, Bytes: w.Bytes + bytes}
	return true
}

// Reactions bypass the room. Each player's part adds them to the counters of a crowd.Round, and the room reads the sum once a second. All
// go into one round: a player's additions are kept for only 256 open rounds, and a new round each second would evict those of a show.

type reaction struct {
	Kind int `limit:"0..7"`
}

type totals struct{ Counts []int64 }

// react counts a reaction, and is the only handler of the player part. The room's standing is the name of the crowd.Round that
// counts reactions, or "" if they are off.
func react(_ *game.None, c *game.PlayerContext, in reaction) (game.None, error) {
	if round := *crowd.ReadStanding[string](c); round == "" || !crowd.Add(c, round, in.Kind, 1) {
		return game.None{}, game.Refuse(protocol.CodeForbidden, "the host has not switched reactions on")
	}
	return game.None{}, nil
}

func (r *room) setReactionsEnabled(c *game.RoomContext, isOn bool) {
	if !isOn {
		r.Round = ""
		r.Counts = nil
	} else if r.Round == "" {
		r.Round = crowd.NewRound(c).Name()
		r.Counts = make([]int64, reactionKinds)
		c.After("poll", countEvery)
	}
	crowd.PublishStanding(c)
}

// pollReactions asks for the sum. In an empty room the polling ends, and handleJoin begins it again.
func (r *room) pollReactions(c *game.RoomContext) {
	if r.Round != "" && c.MemberCount() > 0 {
		crowd.RoundOf(c, r.Round).Peek()
	}
}

func (r *room) broadcastReactionCounts(c *game.RoomContext, t crowd.Tally) {
	if t.Round == r.Round && !slices.Equal(r.Counts, t.Slots[:reactionKinds]) {
		r.Counts = slices.Clone(t.Slots[:reactionKinds])
		c.Broadcast(reactionsPush, totals{r.Counts}, game.Latest("reactions"))
	}
	c.After("poll", countEvery)
}
