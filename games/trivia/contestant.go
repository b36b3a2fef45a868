package trivia

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"gamed/game"
	"gamed/protocol"
)

// contestant is one player's side of a show.
type contestant struct {
	Nick       string
	Run        int64
	Seq        int // of the last standing
	Phase      phase
	Q, Choices int
	OpenedAt   int64         // see standing
	Span       time.Duration // the whole time of question Q
	Chosen     []byte        // by question: the choice + 1; 0: no answer
	Judged     int           // questions with a result
	Excused    int           `msgpack:",omitempty"` // of these, the ones whose count lacked this player
	IsExcused  bool          `msgpack:",omitempty"` // from the last one
	Role       role
	IsAtStake  bool        `msgpack:",omitempty"` // see standing
	Ranked     int         // the Seq for which the round "in" has this player's score; 0: it has none
	Sheet      *scoreSheet `msgpack:",omitempty"` // nil in a show without any of the Rules

	Ticket      *ticket `msgpack:",omitempty"` // see view
	IsLockedOut bool    `msgpack:",omitempty"` // the player joined before this run, whose gate does not admit the ticket; or IsAfterLock

	IsAfterLock bool   `msgpack:",omitempty"` // the player came when the host had locked the show, and it is still locked
	IsRenamed   bool   `msgpack:",omitempty"` // by the host
	IsListed    bool   `msgpack:",omitempty"` // in the round "names"
	AwaitedQ    int    `msgpack:",omitempty"` // the question whose awaitedSlot counts this player
	Claim       string `msgpack:",omitempty"` // the claimCode of the last win. The next run may open before the prize is claimed
}

// role is what a player is in a run.
type role int

const (
	playing    role = iota
	eliminated      // a correction may undo it
	watching        // came too late, or cannot win: has never answered, or was excused too often
	banned
	finalist // counted in the round "win", and waits for the payout
	placed   // was a finalist, and has not won
	winner
)

var roleNames = [...]string{"playing", "eliminated", "watching", "banned", "finalist", "placed", "winner"}

func (r role) isStillInShow() bool { return r == playing || r >= finalist }

// scoreSheet is what a show with rules keeps beside the choices.
type scoreSheet struct {
	Rules
	Of    int
	Marks []answerScore // by question, like Chosen

	Points    int32
	LivesLeft int
	Prize     int64
	Network   string `msgpack:",omitempty"` // the networkTag of the first answer, in a show with approval
}

type answerScore struct {
	Took    time.Duration `msgpack:"ms"`         // as the client says; from the result on, the time that counts
	Arrival time.Duration `msgpack:",omitempty"` // after the opening; only until the result
	Span    time.Duration `msgpack:",omitempty"` // of the question; only until the result
	Worth   int32         // the points for it, if it is right
	IsRight bool          // and counts
}

type choice struct {
	Q, Choice int
	TookMS    *float64      `msgpack:"took_ms,omitempty"`  // on the player's device, from the question to the press
	Delay     time.Duration `msgpack:"delay_ms,omitempty"` // by which the client held the question back; it matters only without TookMS
}

type verdict struct {
	Topic          string
	Q              int
	Correct, Alive bool
	IsUncounted    bool `msgpack:"uncounted,omitempty"`
}

// Credit is the payload of the message that pays a prize. It is executed exactly once.
type Credit struct {
	Amount int64 // 1 to 2⁵³
	Run    int64 // tells the shows of one topic apart
}

func (p contestant) choiceForQuestion(q int) (choice int, ok bool) {
	if q < 1 || q > len(p.Chosen) || p.Chosen[q-1] == 0 {
		return 0, false
	}
	return int(p.Chosen[q-1]) - 1, true
}

func (p contestant) totalPoints() int32 {
	if p.Sheet == nil {
		return 0
	}
	return p.Sheet.Points
}

func (p contestant) requiresFullAttendance() bool {
	return p.Sheet == nil || p.Sheet.requiresFullAttendance()
}

// handleAnswer takes an answer for as long as the room keeps the question open. scoreAnswers judges it, when the result has come.
func (p *contestant) handleAnswer(c *game.PlayerContext, in choice) (choice, error) {
	mayBeAhead := p.Phase == over || p.Role == playing && in.Q > p.Q // a push can reach the client before the notice reaches this part
	if mayBeAhead && c.CatchUp() {
		return in, nil
	}

	isOpen := p.OpenedAt != 0
	switch first, isRepeat := p.choiceForQuestion(in.Q); {
	case isOpen && (in.Choice < 0 || in.Choice >= p.Choices):
		return in, errors.New("choice: the open question has no such choice")
	case isRepeat:
		return choice{Q: in.Q, Choice: first}, nil
	case p.IsAfterLock:
		return in, game.Refuse(protocol.CodeForbidden, "the host has locked this show: ask the host to let you in")
	case p.IsLockedOut:
		return in, errLockedOut
	case !p.Role.isStillInShow():
		return in, game.Refuse(protocol.CodeOut, "you are watching")
	case isOpen && p.isLateByOwnWord(in):
		return in, game.Refuse(protocol.CodeTooLate, "took_ms is more than the question's time")
	case !isOpen || in.Q != p.Q || !c.Round(roundName(p.Run, strconv.Itoa(p.Q))).Add(in.Choice, 1):
		return in, game.Refuse(protocol.CodeTooLate, "this question is not open")
	}

	p.Chosen = setAt(p.Chosen, p.Q-1, byte(in.Choice+1))
	p.updateAwaitedTally(c, false)
	if p.Sheet != nil {
		arrival := c.Now().Add(-c.Age()).Sub(time.UnixMilli(p.OpenedAt))
		p.Sheet.Marks = setAt(p.Sheet.Marks, p.Q-1, answerScore{Took: p.claimedTime(in, arrival), Arrival: arrival, Span: p.Span})
		if p.Sheet.NeedsApproval && p.Sheet.Network == "" {
			p.Sheet.Network = networkTag(p.Run, c.Network())
		}
	}
	return choice{Q: in.Q, Choice: in.Choice}, nil
}

// setAt sets an element of a list, which grows as needed.
func setAt[S ~[]E, E any](list S, index int, value E) S {
	list = append(list, make(S, max(index+1-len(list), 0))...)
	list[index] = value
	return list
}

// claimedTime returns how long the player needed, by the client's word. A client that does not say is judged by the arrival.
func (p *contestant) claimedTime(in choice, arrival time.Duration) time.Duration {
	if in.TookMS == nil || math.IsNaN(*in.TookMS) {
		return arrival - min(max(in.Delay, 0), seconds(p.Sheet.Delay))
	}
	return seconds(min(max(*in.TookMS/1000, 0), p.Span.Seconds()))
}

// isLateByOwnWord reports whether the player has needed more than the question's time. A stoppage keeps the question open for answers that
// were held up, but gives nobody more time to think.
func (p *contestant) isLateByOwnWord(in choice) bool {
	limit := p.Span + game.NetworkAllowance
	if p.Sheet != nil {
		limit += seconds(p.Sheet.Delay)
	}
	return in.TookMS != nil && *in.TookMS >= float64(limit.Milliseconds()) // clients round down
}

// settleTime fixes the time and the worth of an answer, now that the question's stoppage time is known.
func (s *scoreSheet) settleTime(mark *answerScore, stoppage time.Duration) {
	took := min(game.CountedTime(mark.Took, mark.Arrival, seconds(s.Delay)+stoppage), mark.Span)
	*mark = answerScore{Took: took, Worth: s.pointsForAnswer(took, mark.Span)}
}

// applyStanding updates this part from the room's standing. It may come twice, or after a newer one.
func (p *contestant) applyStanding(c *game.PlayerContext, s standing, prizesTopic string) {
	if s.Run < p.Run || s.Run == 0 {
		return
	}

	before := *p
	if s.Run > p.Run {
		p.applyPayout(c, s.Payouts, prizesTopic)
		if !c.IsMember() { // the player has left the last run, and has no part in this one
			*p = contestant{Nick: p.Nick, Claim: p.Claim}
			p.updateExpiry(c)
			return
		}
		p.resetForNewRun(s)
	}
	if s.IsLate && p.Q == 0 && p.Role == playing {
		p.Role = watching
	}
	if s.Seq < p.Seq {
		return
	}

	isNewPhase := p.Phase < paying && p.Phase != s.Phase
	p.followRoom(s)
	if p.Role <= watching && s.Banned.contains(c.Player()) {
		p.Role = banned
	}

	if nick := s.Renames.findNick(c.Player()); nick != "" && s.Phase < over {
		p.Nick = nick
		p.IsRenamed = true
	}

	p.scoreAnswers(c, s)
	p.updateNamesTally(c, s.IsForJoin) // the nodes may have forgotten the round since the last join
	p.updateAwaitedTally(c, s.AwaitsAll)
	if s.Phase == ranking {
		p.updateRankingTally(c, p.Role == playing && !p.IsLockedOut)
	}
	if s.Phase >= judging && p.Role == playing {
		p.becomeFinalist(c)
	}

	p.applyPayout(c, s.Payouts, prizesTopic)
	if isNewPhase && s.Phase >= approving {
		p.deliverExportRow(c, s)
	}

	// The next standing repeats all of this. So the opening of a question is saved only with the answer, and a spectator's part not at all.
	isOpening := s.Phase == asking && s.Q > before.Q
	hasTallied := before.AwaitedQ != p.AwaitedQ || before.IsListed != p.IsListed
	if before.Run != p.Run || before.Role != p.Role {
		p.updateExpiry(c)
	} else if !hasTallied && (isOpening || !p.Role.isStillInShow()) {
		c.SaveLater()
	}
}

func (p *contestant) followRoom(s standing) {
	p.Seq = s.Seq
	p.Phase = s.Phase
	p.IsAtStake = s.IsAtStake
	p.Q = s.Q
	p.Choices = s.Choices
	p.OpenedAt = s.OpenedAt
	p.Span = s.Span
	if p.Sheet != nil {
		p.Sheet.Of = s.Of // the host may add questions
	}
	p.IsAfterLock = p.IsAfterLock && s.IsLocked
	p.IsLockedOut = p.IsAfterLock || s.Gate != nil && s.Gate.checkTicket(*cmp.Or(p.Ticket, &ticket{})) != nil
}

// becomeFinalist makes the player a finalist. If the round is closed, the room may open it again for this part: then the notice comes
// again.
func (p *contestant) becomeFinalist(c *game.PlayerContext) {
	isIdle := len(p.Chosen) == 0 && (!p.requiresFullAttendance() || p.IsLockedOut) // with enough lives a forgotten window would win
	isElimination := p.Sheet == nil || p.Sheet.Kind != Points
	switch {
	case p.Phase > judging || isIdle || isElimination && p.Excused > maxExcused:
		p.Role = watching
	case c.Round(roundName(p.Run, "win")).SetScore(p.totalPoints(), p.finalistLabel()):
		p.Role = finalist
		p.addOwedPrizes(c, 1)
	}
}

// addOwedPrizes adds to the prizes that are owed, in a change that decides who shares the prize. The count then waits until the store has
// it. Otherwise a power cut could leave a counted winner unpaid, or pay one who was not counted.
func (p *contestant) addOwedPrizes(c *game.PlayerContext, prizes int64) {
	c.Round(roundName(p.Run, "owed")).Add(prizeSlot, prizes)
	if p.IsAtStake {
		c.Durable()
	}
}

// resetForNewRun makes this the part of another run.
func (p *contestant) resetForNewRun(s standing) {
	if p.Role == banned && s.HasLobby { // the name would be on the big screen again
		p.Nick = ""
	}

	*p = contestant{Nick: p.Nick, Claim: p.Claim, Ticket: p.Ticket, Run: s.Run, Phase: s.Phase, Judged: len(s.Keys)}
	p.IsAfterLock = s.IsLocked && s.IsForJoin
	if s.blocksNickname(p.Nick) { // it was chosen before this show was opened
		p.Nick = ""
	}
	if s.Phase >= judging || s.requiresFullAttendance() && p.Judged > 0 {
		p.Role = watching
	}
	if s.Rules != (Rules{}) {
		p.Sheet = &scoreSheet{Rules: s.Rules, Of: s.Of}
	}
}

// scoreAnswers is the one place where answers are judged. It computes points and lives, and pushes the new verdicts. It starts from the
// first result, because the host may have corrected one.
func (p *contestant) scoreAnswers(c *game.PlayerContext, s standing) {
	lives := s.Lives
	points := int32(0)
	last := verdict{Topic: c.Topic()}
	p.Excused = 0
	p.IsExcused = false

	for i, key := range s.Keys {
		q := i + 1
		isAsked := key != 0 && lives >= 0
		choice, hasAnswered := p.choiceForQuestion(q)
		isWrong := hasAnswered && key&(1<<choice) == 0 // an accepted answer stands, also if the count has missed it
		isLeftOut := len(s.Gaps) > 0 && s.Gaps.ofQuestion(q).Includes(c)
		p.IsExcused = isAsked && isLeftOut && !isWrong
		isRight := isAsked && !isLeftOut && hasAnswered && !isWrong
		if p.Sheet != nil && hasAnswered {
			points += p.Sheet.markAnswer(q, isRight, s.Stoppages.ofQuestion(q))
		}

		switch {
		case p.IsExcused:
			p.Excused++
		case isAsked && !isRight && s.Kind != Points:
			lives--
		}

		last = verdict{Topic: c.Topic(), Q: q, Correct: isRight, Alive: lives >= 0, IsUncounted: p.IsExcused}
		if isAsked && q > p.Judged && p.Role <= eliminated {
			c.Push(verdictPush, last)
		}
	}

	if p.Role <= eliminated {
		before := p.Role
		p.Role = playing
		if lives < 0 {
			p.Role = eliminated
		}
		if isCorrected := p.Role != before && p.Judged == len(s.Keys); isCorrected {
			c.Push(verdictPush, last)
		}
	}

	p.Judged = len(s.Keys)
	if p.Sheet != nil {
		p.Sheet.Points = points
		p.Sheet.LivesLeft = max(lives, 0)
	}
}

// markAnswer records whether the answer to a question is right, and returns its points.
func (s *scoreSheet) markAnswer(q int, isRight bool, stoppage time.Duration) int32 {
	mark := &s.Marks[q-1]
	if mark.Span > 0 {
		s.settleTime(mark, stoppage)
	}

	mark.IsRight = isRight
	if !isRight {
		return 0
	}
	return mark.Worth
}

// updateRankingTally puts the player's score into the round "in", or takes it out.
func (p *contestant) updateRankingTally(c *game.PlayerContext, isRanked bool) {
	if isRanked {
		p.Ranked = p.Seq
		c.Round(roundName(p.Run, "in")).SetScore(p.totalPoints(), p.Nick)
	} else if p.Ranked > 0 {
		p.Ranked = 0
		c.Round(roundName(p.Run, "in")).SetScore(-1, "")
	}
}

// applyPayout pays a finalist who has won.
func (p *contestant) applyPayout(c *game.PlayerContext, payouts []payout, prizesTopic string) {
	i := slices.IndexFunc(payouts, func(pay payout) bool { return pay.Run == p.Run })
	if i < 0 || p.Role != finalist {
		return
	}

	switch pay := payouts[i]; {
	case pay.Banned.contains(c.Player()):
		p.Role = banned
	case p.totalPoints() < pay.Cutoff || pay.Uncounted.Includes(c):
		p.Role = placed
	case !pay.IsApproved:
		return
	default:
		p.Role = winner
		if pay.ClaimKey != "" {
			p.Claim = claimCode(pay.ClaimKey, c.Player())
		}
		if p.Sheet != nil {
			p.Sheet.Prize = pay.Share
		}
		if pay.Share > 0 {
			c.Deliver(game.Address{Player: c.Player(), Topic: prizesTopic}, creditMessage, Credit{Amount: pay.Share, Run: p.Run})
			return
		}
	}
	c.Round(roundName(p.Run, "owed")).Add(prizeSlot, -1)
}

// onPrizeCredited is called when the account has the prize. A refused prize is left to an operator, so that the show can end.
func (*contestant) onPrizeCredited(c *game.PlayerContext, sent Credit, refused error) {
	if refused != nil {
		c.KeepDeadLetter()
		c.Round(roundName(sent.Run, "owed")).Add(refusedSlot, 1)
	}
	c.Round(roundName(sent.Run, "owed")).Add(prizeSlot, -1)
}

type welcome struct {
	Phase    string
	Players  int
	Alive    bool
	Offset   uint64
	Question *asked `msgpack:",omitempty"`
	Answer   *int   `msgpack:",omitempty"`
	Stage    *stage `msgpack:",omitempty"`
}

func (p *contestant) syncStandingAndBuildWelcome(c *game.PlayerContext, v view, prizesTopic string) welcome {
	p.Ticket = v.Ticket
	v.Standing.IsForJoin = true
	p.applyStanding(c, v.Standing, prizesTopic)
	c.ExpireAfter(0)

	w := welcome{
		Phase:    phaseNames[v.Standing.Phase],
		Players:  v.Players,
		Alive:    p.Role.isStillInShow() && !p.IsLockedOut,
		Offset:   v.Offset,
		Question: v.Question,
		Answer:   nil,
		Stage:    v.Stage,
	}

	if choice, ok := p.choiceForQuestion(p.Q); ok && v.Question != nil {
		w.Answer = &choice
	}
	return w
}

// isInUnfinishedShow reports whether the part has to follow the show although its player has left: the player is ranked, may win, and has
// a row in the export.
func (p contestant) isInUnfinishedShow() bool {
	return p.Q > 0 && (p.Phase < paying || p.Role == finalist)
}

func (p *contestant) handleLeave(c *game.PlayerContext) {
	p.updateNamesTally(c, false)
	p.updateExpiry(c)
}

// updateExpiry keeps the part of a player who has left for as long as the player may win, or claim a prize.
func (p *contestant) updateExpiry(c *game.PlayerContext) {
	mayWin := p.Role == finalist || p.Role == playing && len(p.Chosen) > 0
	switch {
	case c.IsMember():
	case mayWin || p.Claim != "":
		c.ExpireAfter(roomExpiry)
	default:
		c.ExpireAfter(partExpiry)
	}
}

// self is what a player may know about their own part.
type self struct {
	Nick, Role     string
	Q              int  // the question that the player answered last, and the choice
	Answer         *int `msgpack:",omitempty"`
	Points, Gained int32
	Lives          int
	Rank, Ranked   int  // Rank is 0 until the board has reached this node
	IsUncounted    bool `msgpack:"uncounted"`
	Excused        int  `msgpack:",omitempty"`
	Prize          int64
	IsLockedOut    bool   `msgpack:"locked_out,omitempty"`
	IsAfterLock    bool   `msgpack:"after_lock,omitempty"`
	Tag, Claim     string `msgpack:",omitempty"`
}

func (p contestant) readOwnStatus(c *game.PlayerContext, _ game.None) (self, error) {
	me := self{Nick: p.Nick, Role: roleNames[p.Role], Q: len(p.Chosen), IsUncounted: p.IsExcused, Excused: p.Excused,
		IsLockedOut: p.IsLockedOut, IsAfterLock: p.IsAfterLock, Claim: p.Claim}
	if choice, ok := p.choiceForQuestion(me.Q); ok {
		me.Answer = &choice
	}

	s := p.Sheet
	if s == nil {
		return me, nil
	}

	me.Points = s.Points
	me.Lives = s.LivesLeft
	me.Prize = s.Prize
	if s.HasLobby {
		me.Tag = playerTag(c.Player())
	}

	if me.Q > 0 && s.Marks[me.Q-1].IsRight {
		me.Gained = s.Marks[me.Q-1].Worth
	}
	if b := p.sharedLeaderboard(c); b.Seq >= max(p.Ranked, 1) && p.Role.isStillInShow() {
		me.Rank, me.Ranked = b.rankOfScore(s.Points)
	}
	return me, nil
}

func (p contestant) sharedLeaderboard(c *game.PlayerContext) board {
	if b, _ := game.Shared[board](c); b.Run == p.Run {
		return b
	}
	return board{}
}

// readLeaderboard answers with the best 100 of a show with points.
func (p contestant) readLeaderboard(c *game.PlayerContext, _ game.None) (out struct{ Best []entry }, _ error) {
	out.Best = p.sharedLeaderboard(c).rankedEntries()
	return out, nil
}
