package trivia

import (
	"gamed/game"
	"gamed/game/crowd"
)

// This file has what a player is told about their own part.

// self is what a player may know about their own part.
type self struct {
	Nick, Role      string
	Q               int  // the question that the player answered last, and the choice
	Answer          *int `msgpack:",omitempty"`
	Points, Gained  int32
	Lives           int
	Rank, Ranked    int  // Rank is 0 until the leaderboard has reached this node
	IsUncounted     bool `msgpack:"uncounted"`
	Excused         int  `msgpack:",omitempty"`
	Prize           int64
	IsLockedOut     bool   `msgpack:"locked_out,omitempty"`
	IsAfterLock     bool   `msgpack:"after_lock,omitempty"`
	IsPrizeRejected bool   `msgpack:"prize_rejected,omitempty"`
	Tag, Claim      string `msgpack:",omitempty"`
}

// pushedSelf is the push "me". With it, a page needs no call after a result.
type pushedSelf struct {
	Topic string
	At    int64 `msgpack:",omitempty"` // the server's time of the last result, see views.go
	self
}

type verdict struct {
	Topic          string
	Q              int
	Correct, Alive bool
	IsUncounted    bool `msgpack:"uncounted,omitempty"`
}

func (p contestant) readOwnStatus(c *game.PlayerContext, _ game.None) (self, error) {
	return p.describe(c, crowd.ReadStanding[standing](c)), nil
}

func (p *contestant) describe(c *game.PlayerContext, s *standing) self {
	sc := p.scoreBy(c, s, s.Keys)
	role := p.roleAt(sc)
	me := self{
		Nick: p.Nick, Role: roleNames[role], Q: p.Answers.last(), Points: sc.points, Lives: max(sc.lives, 0),
		IsUncounted: sc.mark == markExcused, Excused: sc.excused, IsLockedOut: p.isLockedOut(s), IsAfterLock: p.IsAfterLock,
		Prize: p.Prize, IsPrizeRejected: p.IsPrizeRejected, Claim: p.Claim,
	}
	if p.IsJudged {
		me.Points = p.Points
	}

	if a, ok := p.Answers.get(me.Q); ok {
		me.Answer = &a.choice
	}
	if me.Q <= len(s.Keys) {
		me.Gained = p.scoreBy(c, s, s.Keys[:me.Q]).gained
	}
	if s.HasLobby {
		me.Tag = playerTag(c.Player())
	}
	if b := p.sharedLeaderboard(c); b.Seq >= max(s.RankedSeq, 1) && role.isStillInShow() {
		me.Rank, me.Ranked = b.rankOfScore(me.Points)
	}
	return me
}

func (p contestant) sharedLeaderboard(c *game.PlayerContext) board {
	if b := crowd.ReadStanding[standing](c).Board; b != nil && b.Run == p.Run && c.IsMember() {
		return *b
	}
	return board{}
}

// readLeaderboard returns the top 100 of a show with points.
func (p contestant) readLeaderboard(c *game.PlayerContext, _ game.None) (out struct{ Best []entry }, _ error) {
	out.Best = p.sharedLeaderboard(c).rankedEntries()
	return out, nil
}

// pushNews pushes what has changed for this player between two standings. since is nil if the client may have missed pushes.
func (p contestant) pushNews(c *game.PlayerContext, since, now *standing) {
	if !p.isInRun(now) || since == nil && !c.IsMember() {
		return
	}

	p.pushVerdicts(c, since, now)
	if now.HasPages && c.IsMember() && p.hasNews(c, since, now) {
		c.Push(mePush, pushedSelf{Topic: c.Topic(), At: now.At, self: p.describe(c, now)})
	}
}

func (p *contestant) hasNews(c *game.PlayerContext, since, now *standing) bool {
	if since == nil || since.Run != now.Run || since.Results != now.Results {
		return true
	}

	hasBanChanged := since.Banned != now.Banned && (p.Role == banned || since.Banned.contains(c.Player()))
	isRenamed := since.Renames != now.Renames && now.Renames.findNick(c.Player()) != ""
	isUnlocked := since.IsLocked && !now.IsLocked
	isByHost := hasBanChanged || isRenamed || isUnlocked
	isPaidOut := since.Phase < paying && now.Phase >= paying
	return isByHost || isPaidOut || p.IsPrizeRejected
}

// maxRepeatedVerdicts bounds what a resume costs for a player who has stopped answering.
const maxRepeatedVerdicts = 16

// pushVerdicts pushes the verdicts (right or wrong, for each question) that the client may not have. A client that has answered a question
// was connected for the earlier results, so after a resume the verdicts are repeated only from the last answered question on.
func (p *contestant) pushVerdicts(c *game.PlayerContext, since, now *standing) {
	cameLate := now.requiresFullAttendance() && len(p.Answers) == 0
	isWatching := p.Role == watching && (!p.IsJudged || cameLate)
	isSameRun := since != nil && since.Run == now.Run
	if isUnchanged := isSameRun && since.Results == now.Results; isUnchanged || isWatching || p.Role == banned {
		return
	}

	keys := now.ShownKeys
	told := max(min(p.Answers.last(), len(keys))-1, len(keys)-maxRepeatedVerdicts)
	if isSameRun {
		told = len(since.ShownKeys)
	}

	sc := p.initialScore(now)
	for _, key := range keys {
		sc = sc.next(c, now, p.Answers, key)
		isNew := sc.question > max(told, p.Missed) && sc.mark != markNone
		isCorrected := isSameRun && sc.question == told && (sc.lives < 0) != (p.scoreBy(c, now, since.ShownKeys).lives < 0)
		mayBeRevived := since == nil && sc.question == now.CorrectedQ && sc.lives >= 0
		if isNew || isCorrected || mayBeRevived {
			c.Push(verdictPush, sc.verdict(c.Topic()))
		}
	}
}

func (sc score) verdict(topic string) verdict {
	return verdict{Topic: topic, Q: sc.question, Correct: sc.mark == markCorrect, Alive: sc.lives >= 0, IsUncounted: sc.mark == markExcused}
}
