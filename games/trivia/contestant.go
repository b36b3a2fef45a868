package trivia

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// contestant is one player's side of a show. It changes when the player acts, and at a few steps of a run (one playing of the show): its
// opening, the count of the finalists and the payout. Questions and results change nothing.
type contestant struct {
	Nick      string
	NamedAt   int64        `msgpack:",omitempty"` // when Nick was set or the player last joined, in Unix seconds
	Ticket    *ticket      `msgpack:",omitempty"` // the credentials that the player joined with; see view
	Claim     string       `msgpack:",omitempty"` // the claimCode of the last win. The next run may open before the prize is claimed
	EnteredAt int64        `msgpack:",omitempty"` // when the player joined without being in a running show, in Unix milliseconds
	Finished  finishedRuns `msgpack:",omitempty"`
	participation
}

// participation is what a contestant stores for one run of a show, from its opening to the payout.
type participation struct {
	Run     int64
	Role    role        `msgpack:",omitempty"` // until IsJudged, an eliminated player has playing here: see roleAt
	Missed  int         `msgpack:",omitempty"` // the questions that were closed when the player entered
	LeftAt  int64       `msgpack:",omitempty"` // when a former member was last connected, in Unix milliseconds
	Network string      `msgpack:",omitempty"` // the networkTag of the first answer, in a show with approval
	Answers answerSheet `msgpack:",omitempty"`

	IsAbsent    bool `msgpack:",omitempty"` // the player left before the first question
	IsAfterLock bool `msgpack:",omitempty"` // the player came when the host had locked the show, and it is still locked
	IsExported  bool `msgpack:",omitempty"` // the host can export the answers, so the part outlives the show
	WasWatching bool `msgpack:",omitempty"` // the player was only watching before the ban
	IsRowLost   bool `msgpack:",omitempty"` // a later run has replaced the answers, and then the room returned to this one

	// The outcome is stored, because a winner whose node is down may be paid after the next run has replaced the answer keys.
	IsJudged        bool    `msgpack:",omitempty"`
	Points          int32   `msgpack:",omitempty"`
	Recounts        int     `msgpack:",omitempty"` // identifies the last count that has included this finalist
	Prize           int64   `msgpack:",omitempty"`
	PlayedAs        *string `msgpack:",omitempty"` // the nickname in the export, if the player has changed it since
	IsPrizeRejected bool    `msgpack:",omitempty"`
}

// role is a player's status in one run of a show.
type role int

const (
	playing    role = iota
	eliminated      // the host may undo this by correcting the answer key
	watching        // came too late, or cannot win: has never answered, or faults left the player out of too many tallies
	banned
	finalist // counted in the round "win", and waits for the payout
	placed   // was a finalist, and has not won
	winner
)

var roleNames = [...]string{"playing", "eliminated", "watching", "banned", "finalist", "placed", "winner"}

func (r role) isStillInShow() bool { return r == playing || r >= finalist }

type choice struct {
	Q, Choice int
	TookMS    *float64      `msgpack:"took_ms,omitempty"`  // on the player's device, from the question to the press
	Delay     time.Duration `msgpack:"delay_ms,omitempty"` // how long the client held the question back; it matters only without TookMS
}

// isLockedOut reports whether the show is locked for this player, or the player joined before this run with credentials that this run does
// not accept.
func (p *contestant) isLockedOut(s *standing) bool {
	var shown ticket
	if p.Ticket != nil {
		shown = *p.Ticket
	}
	return p.IsAfterLock || s.Gate.checkTicket(shown) != nil
}

func (p *contestant) isInRun(s *standing) bool { return p.Run == s.Run && !p.IsAbsent }

func (p *contestant) isAdmitted(s *standing) bool { return p.isInRun(s) && !p.isLockedOut(s) }

// handleAnswer accepts an answer for as long as the room keeps the question open.
func (p *contestant) handleAnswer(c *game.PlayerContext, in choice) (choice, error) {
	s := crowd.ReadStanding[standing](c)
	role := p.roleAt(p.scoreBy(c, s, s.Keys))
	mayBeAhead := s.Phase == over || role == playing && in.Q > s.Q // a push may reach the client before the room's state reaches this node
	if (mayBeAhead || p.Run != s.Run) && crowd.CatchUp(c) {
		return in, nil
	}

	isOpen := s.OpenedAt != 0 && p.Run == s.Run
	switch first, isRepeat := p.Answers.get(in.Q); {
	case isOpen && (in.Choice < 0 || in.Choice >= s.Choices):
		return in, errors.New("choice: the open question has no such choice")
	case isRepeat:
		return choice{Q: in.Q, Choice: first.choice}, nil
	case p.IsAfterLock:
		return in, game.Refuse(protocol.CodeForbidden, "the host has locked this show: ask the host to let you in")
	case p.isLockedOut(s):
		return in, errLockedOut
	case role == watching && s.Phase >= judging && !s.requiresFullAttendance(): // until the finale, nobody has to watch such a show
		return in, game.Refuse(protocol.CodeTooLate, "the last question has closed")
	case !role.isStillInShow():
		return in, game.Refuse(protocol.CodeOut, "you are watching")
	case isOpen && in.isLateByOwnWord(s):
		return in, game.Refuse(protocol.CodeTooLate, "took_ms is more than the question's time")
	case !isOpen || in.Q != s.Q || !crowd.Add(c, roundName(s.Run, strconv.Itoa(s.Q)), in.Choice, 1):
		return in, game.Refuse(protocol.CodeTooLate, "this question is not open")
	}

	arrival := c.Now().Add(-c.Age()).Sub(time.UnixMilli(s.OpenedAt))
	p.Answers.set(s.Q, s.Of, answer{choice: in.Choice, took: in.claimedTime(s, arrival), arrival: arrival})
	if s.NeedsApproval && p.Network == "" {
		p.Network = networkTag(p.Run, c.Network())
	}
	return choice{Q: in.Q, Choice: in.Choice}, nil
}

// claimedTime returns the response time that the client reports. If it reports none, the arrival time is used.
func (in choice) claimedTime(s *standing, arrival time.Duration) time.Duration {
	if in.TookMS == nil || math.IsNaN(*in.TookMS) {
		return arrival - min(max(in.Delay, 0), seconds(s.Delay))
	}
	return seconds(min(max(*in.TookMS/1000, 0), s.Spans.ofQuestion(s.Q).Seconds()))
}

// isLateByOwnWord reports whether the client's reported time exceeds the question's time limit. A server outage keeps the question open for
// answers that were held up, but gives nobody more time to think.
func (in choice) isLateByOwnWord(s *standing) bool {
	limit := s.Spans.ofQuestion(s.Q) + crowd.NetworkAllowance + seconds(s.Delay)
	return in.TookMS != nil && *in.TookMS >= float64(limit.Milliseconds()) // clients round down
}

// applyStanding reacts to the standing, with the steps that must be persisted, such as storing the outcome and paying a prize. It is
// idempotent, and most calls change nothing.
func (p *contestant) applyStanding(c *game.PlayerContext, s *standing, prizesTopic string) {
	retention := p.retention()
	wasJudged := p.IsJudged
	if p.mustBeginRun(s) {
		mayBeOwed := p.Role == finalist
		p.applyPayout(c, s.Payouts, prizesTopic)
		p.beginRun(c, s)
		if !c.IsMember() && !mayBeOwed && p.Claim == "" {
			c.Close()
			return
		}
	}
	if s.Run != 0 && p.isInRun(s) {
		p.applyHostDecisions(c, s)
		p.detectLateEntry(c, s)
		if s.Phase >= judging && !p.IsJudged {
			p.storeOutcome(c, s)
		}
		if s.Phase == judging && p.Role == finalist && p.Recounts != s.Recounts {
			p.enterRecount(c, s)
		}
		p.applyPayout(c, s.Payouts, prizesTopic)
	}
	if !c.IsMember() && (p.retention() != retention || p.IsJudged != wasJudged) { // results are kept from the end of the show
		c.ExpireAfter(p.retention())
	}
	if s.Phase == over && p.Role != finalist { // a finalist still waits for a payout
		crowd.Settle(c)
	}
}

// beginRun discards the player's data of the previous run of the show. A player who has left does not take part in the new run.
func (p *contestant) beginRun(c *game.PlayerContext, s *standing) {
	if wasBanned := p.Role == banned && s.HasLobby; wasBanned { // the name would be on the big screen again
		p.Nick = ""
	}
	if p.IsJudged && len(p.Answers) > 0 {
		p.Finished = p.Finished.with(p.Run)
	}
	isRowLost := s.Run < p.Run && len(s.Keys) > 0
	p.participation = participation{}
	if !c.IsMember() {
		return
	}

	p.participation = participation{Run: s.Run, Missed: len(s.Keys), IsExported: s.HasExport && s.Phase < judging, IsRowLost: isRowLost}
	for p.Missed > 0 && s.hasMissedPlayer(c, p.Missed) && !p.hasEnteredAfter(s, p.Missed) { // the run has reached this island late
		p.Missed--
	}
	if s.blocksNickname(p.Nick) { // it was chosen before this show was opened
		p.Nick = ""
	}
	if s.Phase >= judging || p.hasMissedStart(s) {
		p.Role = watching
	}
}

// detectLateEntry handles a player who has joined an island that was cut off, when a correct answer was already known elsewhere. The island
// could not tell at that time. Such a player has missed the question like any latecomer, and is not excused from it.
func (p *contestant) detectLateEntry(c *game.PlayerContext, s *standing) {
	for q := len(s.Closings); q > p.Missed && !p.IsJudged; q-- {
		if !p.hasEnteredAfter(s, q) || !s.hasMissedPlayer(c, q) {
			continue
		}
		p.Missed = q
		if s.requiresFullAttendance() && p.Role == playing {
			p.Role = watching
		}
	}
}

// hasEnteredAfter reports whether the player is known to have joined after question q was counted.
func (p *contestant) hasEnteredAfter(s *standing, q int) bool {
	closing := s.Closings.ofQuestion(q)
	return closing > 0 && p.EnteredAt > time.Unix(0, s.Run).Add(closing+s.ClockOffset).UnixMilli()
}

func (p *contestant) applyHostDecisions(c *game.PlayerContext, s *standing) {
	p.IsAfterLock = p.IsAfterLock && s.IsLocked
	switch isListed := s.Banned.contains(c.Player()); {
	case isListed && p.Role <= watching:
		p.WasWatching = p.Role == watching
		p.Role = banned
	case !isListed && p.Role == banned && s.Phase < paying && !c.IsBanned() && !c.IsErased():
		p.readmit(s)
	}
	if nick := s.Renames.findNick(c.Player()); nick != "" && s.Phase < over {
		p.Nick = nick
		p.PlayedAs = nil
	}
}

// readmit undoes a ban. The points and lives follow from the answers, which a ban does not change.
func (p *contestant) readmit(s *standing) {
	p.Role = playing
	if p.WasWatching || p.hasMissedStart(s) { // a node of version 0.3 does not store WasWatching
		p.Role = watching
	}
	p.WasWatching = false
	p.IsJudged = false
}

// hasMissedStart reports whether the player came too late for this run, or has played it before the room was restored.
func (p *contestant) hasMissedStart(s *standing) bool {
	return p.Finished.mayContain(s.Run) || s.requiresFullAttendance() && p.Missed > 0
}

type welcome struct {
	Phase    string
	Players  int
	Alive    bool
	Offset   uint64
	Question *asked `msgpack:",omitempty"`
	Answer   *int   `msgpack:",omitempty"`
	Stage    *stage `msgpack:",omitempty"`
	Me       *self  `msgpack:",omitempty"`
}

func (p *contestant) enterAndBuildWelcome(c *game.PlayerContext, v view, prizesTopic string) welcome {
	s := crowd.ReadStanding[standing](c)
	isNewToRun := p.mustBeginRun(s)
	isEntering := isNewToRun || p.IsAbsent
	if p.LeftAt != 0 || isEntering {
		p.NamedAt = c.Now().Unix()
	}
	isBetweenRuns := p.Run == 0 || p.IsJudged // an island that is cut off may not know the current run
	if isEntering || isBetweenRuns && (p.EnteredAt == 0 || p.LeftAt != 0) {
		p.EnteredAt = c.Now().UnixMilli()
	}
	if p.IsAbsent && s.Phase >= judging {
		p.IsExported = false
	}
	p.Ticket = v.Ticket
	p.IsAbsent = false
	p.LeftAt = 0
	p.applyStanding(c, s, prizesTopic)
	c.ExpireAfter(0)

	p.IsAfterLock = p.IsAfterLock || isNewToRun && s.IsLocked
	if isEntering {
		p.Missed = len(s.Keys)
	}
	if isEntering && (v.IsLate || s.Phase >= judging) && p.Role == playing {
		p.Role = watching
	}

	w := welcome{Phase: phaseNames[s.Phase], Players: v.Players, Offset: v.Offset, Question: v.Question, Stage: v.Stage}
	w.Alive = p.roleAt(p.scoreBy(c, s, s.Keys)).isStillInShow() && !p.isLockedOut(s)
	if a, ok := p.Answers.get(s.Q); ok && v.Question != nil {
		w.Answer = &a.choice
	}
	if s.HasPages {
		w.Me = new(p.describe(c, s))
	}
	return w
}

func (p *contestant) handleLeave(c *game.PlayerContext) {
	s := crowd.ReadStanding[standing](c)
	if s.Run == 0 && p.Run == 0 && p.Claim == "" { // a client can invent any number of shows, and each part would stay in memory
		c.Close()
		return
	}

	p.IsAbsent = p.Run == s.Run && s.Phase == lobby && len(p.Answers) == 0
	p.LeftAt = cmp.Or(c.OfflineSince(), c.Now()).UnixMilli()
	c.ExpireAfter(p.retention())
}

// retention returns how long the part of a player who has left is kept: for as long as the player may win, claim a prize, or be exported.
func (p *contestant) retention() time.Duration {
	mayWin := p.Role == finalist || (p.Role == playing || p.Role == banned) && len(p.Answers) > 0 // a ban can be undone
	hasRow := p.IsExported && !p.IsAbsent
	if mayWin || hasRow || p.Claim != "" {
		return roomExpiry
	}
	return partExpiry
}
