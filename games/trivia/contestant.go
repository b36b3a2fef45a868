package trivia

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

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
	Closes     time.Time // the time counts from when this part learned of the question
	Chosen     []byte    // by question: the choice + 1; 0: no answer
	Judged     int       // questions with a result
	Role       role
	IsAway     bool        `msgpack:",omitempty"` // the player has left, so the count of the finalists lacks this part
	IsCutOff   bool        `msgpack:",omitempty"` // a count of this run lacked the player's island
	IsAtStake  bool        `msgpack:",omitempty"` // see standing
	Ranked     int         // the Seq for which the round "in" has this player's score; 0: it has none
	Sheet      *scoreSheet `msgpack:",omitempty"` // nil in a show without any of the Rules
}

// role is what a player is in a run.
type role int

const (
	playing    role = iota
	eliminated      // a correction may undo it
	watching        // came too late, forfeited, or was not there at the end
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
	Of     int
	Opened time.Time // the last question, for a player without delay
	Span   time.Duration
	Marks  []answerScore // by question, like Chosen

	Points      int32
	LivesLeft   int
	IsUncounted bool // in the last result
	Prize       int64
}

type answerScore struct {
	MS      int32 // the time for the answer
	Worth   int32 // the points for it, if it is right
	IsRight bool  // and counts
}

type choice struct {
	Q, Choice int
	Delay     time.Duration `msgpack:"delay_ms,omitempty"` // by which the client held the question back
}

type verdict struct {
	Topic          string
	Q              int
	Correct, Alive bool
	IsUncounted    bool `msgpack:"uncounted,omitempty"`
}

type credit struct{ Amount, Run int64 }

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

func (p *contestant) handleAnswer(c *game.PlayerContext, in choice) (choice, error) {
	mayBeAhead := p.Phase == over || p.Role == playing && in.Q > p.Q // a push can reach the client before the notice reaches this part
	if mayBeAhead && c.CatchUp() {
		return in, nil
	}

	arrived := c.Now().Add(-c.Age())
	isOpen := p.Q > p.Judged && p.Phase < judging && arrived.Before(p.Closes)
	switch first, isRepeat := p.choiceForQuestion(in.Q); {
	case isOpen && (in.Choice < 0 || in.Choice >= p.Choices):
		return in, errors.New("choice: the open question has no such choice")
	case isRepeat:
		return choice{Q: in.Q, Choice: first}, nil
	case !p.Role.isStillInShow():
		return in, game.Refuse(protocol.CodeOut, "you are watching")
	case !isOpen || in.Q != p.Q || !c.Tally(roundName(p.Run, strconv.Itoa(p.Q)), in.Choice, 1):
		return in, game.Refuse(protocol.CodeTooLate, "this question is not open")
	}

	p.Chosen = append(p.Chosen, make([]byte, p.Q-len(p.Chosen))...)
	p.Chosen[p.Q-1] = byte(in.Choice + 1)
	if p.Sheet != nil {
		p.Sheet.recordAnswerTime(p.Q, arrived, in.Delay)
	}
	return choice{Q: in.Q, Choice: in.Choice}, nil
}

func (s *scoreSheet) recordAnswerTime(q int, arrived time.Time, delay time.Duration) {
	took := arrived.Sub(s.Opened) - min(max(delay, 0), seconds(s.Delay))
	took = min(max(took, 0), s.Span)
	s.Marks = append(s.Marks, make([]answerScore, q-len(s.Marks))...)
	s.Marks[q-1].MS = int32(took.Milliseconds())
	if s.Kind == Points {
		s.Marks[q-1].Worth = int32(1000 - 500*took/s.Span)
	}
}

// applyStanding updates this part from the room's standing. It may come twice, or after a newer one.
func (p *contestant) applyStanding(c *game.PlayerContext, s standing) {
	if s.Run < p.Run || s.Run == 0 {
		return
	}

	run := p.Run
	role := p.Role
	q := p.Q
	if s.Run > p.Run {
		p.applyPayout(c, s.Payouts)
		p.resetForNewRun(s)
	}
	if s.IsLate && len(p.Chosen) == 0 && p.Role == playing {
		p.Role = watching
	}
	if s.Seq < p.Seq {
		return
	}

	before := p.Phase
	p.Seq = s.Seq
	p.Phase = s.Phase
	p.IsAtStake = s.IsAtStake
	p.updateQuestionDeadline(c, s)

	if p.Role <= watching && s.Banned.contains(c.Player()) {
		p.Role = banned
	}
	if !p.IsCutOff && c.WasLeftOut(game.Uncounted{Islands: s.Islands}) {
		p.markIslandUncounted(c)
	}

	p.scoreAnswers(c, s)
	if s.Phase == ranking {
		p.updateRankingTally(c, p.Role == playing)
	}
	if s.Phase >= judging && p.Role == playing {
		p.becomeFinalist(c)
	}

	p.applyPayout(c, s.Payouts)
	if isNewPhase := before < paying && before != s.Phase; isNewPhase && s.Phase >= approving {
		p.deliverExportRow(c)
	}

	// If a crash undoes this, the next standing brings a spectator up to date again. An answer to a forgotten question asks for the brief.
	isOpening := s.Phase == asking && s.Q > q && s.Slack > 0 // an older room has no slack, and repeats notices without their age
	if isSame := run == p.Run && role == p.Role; isSame && (isOpening || !role.isStillInShow()) {
		c.SaveLater()
	}
}

// markIslandUncounted notifies a player whose island was not counted. A finalist learns from the payout that there is no share.
func (p *contestant) markIslandUncounted(c *game.PlayerContext) {
	p.IsCutOff = true
	if p.Role.isStillInShow() {
		verdictPush.Push(c, verdict{Topic: c.Topic(), Q: p.Q, IsUncounted: true})
	}
	if p.Role <= eliminated {
		p.Role = watching
	}
}

// becomeFinalist makes the player a finalist. If the round is closed, the room may open it again for this part: then the notice comes
// again.
func (p *contestant) becomeFinalist(c *game.PlayerContext) {
	switch isIdle := len(p.Chosen) == 0 && !p.requiresFullAttendance(); { // with enough lives a forgotten window would win
	case p.Phase > judging || isIdle:
		p.Role = watching
	case c.TallyScore(roundName(p.Run, "win"), p.totalPoints(), p.Nick):
		p.Role = finalist
		p.addOwedPrizes(c, 1)
	}
}

// addOwedPrizes adds to the prizes that are owed, in a change that decides who shares the prize. The count then waits until the store has
// it. Otherwise a power cut could leave a counted winner unpaid, or pay one who was not counted.
func (p *contestant) addOwedPrizes(c *game.PlayerContext, prizes int64) {
	c.Tally(roundName(p.Run, "owed"), prizeSlot, prizes)
	if p.IsAtStake {
		c.Durable()
	}
}

// resetForNewRun makes this the part of another run.
func (p *contestant) resetForNewRun(s standing) {
	*p = contestant{Nick: p.Nick, Run: s.Run, Phase: s.Phase, Judged: len(s.Keys)}
	if s.Phase >= judging || s.requiresFullAttendance() && p.Judged > 0 {
		p.Role = watching
	}
	if s.Rules != (Rules{}) {
		p.Sheet = &scoreSheet{Rules: s.Rules, Of: s.Of}
	}
}

// updateQuestionDeadline starts the question's time when the part learns of it, which is about when the player sees it. A brief or a
// repeated notice does not say when that was. Then points go by the room's clock, and answers are accepted for as long as the room waits.
func (p *contestant) updateQuestionDeadline(c *game.PlayerContext, s standing) {
	closes := c.Now().Add(s.Left - c.Age())
	if s.BriefedAt != 0 { // it may have waited for the room's copies
		closes = time.UnixMilli(s.BriefedAt).Add(s.Left)
	}

	opened := closes.Add(-s.Span - seconds(s.Delay))
	if s.BriefedAt != 0 || c.Age() > 0 {
		closes = closes.Add(s.Slack)
	}

	if s.Q > p.Q {
		p.Q = s.Q
		p.Choices = s.Choices
		p.Closes = closes
		if p.Sheet != nil {
			p.Sheet.Opened = opened
			p.Sheet.Span = s.Span
		}
	} else if s.IsClosedEarly && closes.Before(p.Closes) {
		p.Closes = closes
	}
}

// scoreAnswers computes points and lives, and pushes the new verdicts. It starts from the first result, because the host may have corrected
// one.
func (p *contestant) scoreAnswers(c *game.PlayerContext, s standing) {
	lives := s.Lives
	points := int32(0)
	isUncounted := false
	last := verdict{Topic: c.Topic()}
	for i, key := range s.Keys {
		q := i + 1
		choice, hasAnswered := p.choiceForQuestion(q)
		isUncounted = slices.ContainsFunc(s.Gaps, func(g gap) bool { return g.Q == q && c.WasLeftOut(g.Uncounted) })
		counts := key != 0 && !isUncounted && lives >= 0

		isRight := counts && hasAnswered && key&(1<<choice) != 0
		if p.Sheet != nil && hasAnswered {
			p.Sheet.Marks[i].IsRight = isRight
			if isRight {
				points += p.Sheet.Marks[i].Worth
			}
		}

		if counts && !isRight && s.Kind != Points {
			lives--
		}

		last.Q = q
		last.Correct = isRight
		last.Alive = lives >= 0
		if counts && q > p.Judged && p.Role <= eliminated {
			verdictPush.Push(c, last)
		}
	}

	if p.Role <= eliminated {
		before := p.Role
		p.Role = playing
		if lives < 0 {
			p.Role = eliminated
		}
		if isCorrected := p.Role != before && p.Judged == len(s.Keys); isCorrected {
			verdictPush.Push(c, last)
		}
	}

	p.Judged = len(s.Keys)
	if p.Sheet != nil {
		p.Sheet.Points = points
		p.Sheet.LivesLeft = max(lives, 0)
		p.Sheet.IsUncounted = isUncounted && lives >= 0
	}
}

// updateRankingTally puts the player's score into the round "in", or takes it out.
func (p *contestant) updateRankingTally(c *game.PlayerContext, isRanked bool) {
	if isRanked {
		p.Ranked = p.Seq
		c.TallyScore(roundName(p.Run, "in"), p.totalPoints(), p.Nick)
	} else if p.Ranked > 0 {
		p.Ranked = 0
		c.TallyScore(roundName(p.Run, "in"), -1, "")
	}
}

// applyPayout pays a finalist who has won.
func (p *contestant) applyPayout(c *game.PlayerContext, payouts []payout) {
	i := slices.IndexFunc(payouts, func(pay payout) bool { return pay.Run == p.Run })
	if i < 0 || p.Role != finalist {
		return
	}

	switch pay := payouts[i]; {
	case pay.Banned.contains(c.Player()):
		p.Role = banned
	case p.totalPoints() < pay.Cutoff || c.WasLeftOut(pay.Uncounted):
		p.Role = placed
	case !pay.IsApproved:
		return
	default:
		p.Role = winner
		if p.Sheet != nil {
			p.Sheet.Prize = pay.Share
		}
		if pay.Share > 0 {
			creditMessage.Deliver(c, game.Address{Player: c.Player(), Topic: "bank:"}, credit{pay.Share, p.Run})
			return
		}
	}
	c.Tally(roundName(p.Run, "owed"), prizeSlot, -1)
}

// onPrizeCredited is called when the account has the prize. A full account refuses it; that settles the prize, too.
func (*contestant) onPrizeCredited(c *game.PlayerContext, sent credit, _ error) {
	c.Tally(roundName(sent.Run, "owed"), prizeSlot, -1)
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

func (p *contestant) syncStandingAndBuildWelcome(c *game.PlayerContext, v view) welcome {
	if p.IsAway && p.Role == playing && v.Standing.Phase >= judging { // a node that is new or has restarted would find the round open
		p.Role = watching
	}
	if wasMember := p.Run == v.Standing.Run && !p.IsAway; wasMember { // a crash may have made this part forget the open question
		v.Standing.BriefedAt = c.Now().UnixMilli()
	}

	p.IsAway = false
	p.applyStanding(c, v.Standing)
	c.ExpireAfter(0)

	w := welcome{
		Phase:    phaseNames[v.Standing.Phase],
		Players:  v.Players,
		Alive:    p.Role.isStillInShow(),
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

// handleLeave forfeits a strict show that has begun. In another show the player is not ranked while away.
func (p *contestant) handleLeave(c *game.PlayerContext) {
	if p.IsAtStake && p.Role == playing {
		p.addOwedPrizes(c, 0)
	}

	if hasForfeited := p.requiresFullAttendance() && p.Q > 0; hasForfeited && p.Role <= eliminated {
		if choice, ok := p.choiceForQuestion(p.Q); ok && p.Q > p.Judged {
			c.Tally(roundName(p.Run, strconv.Itoa(p.Q)), choice+MaxChoices, 1)
		}
		p.Role = watching
	}

	if p.Q > 0 && p.Phase < approving {
		p.updateRankingTally(c, false)
		p.deliverExportRow(c)
	}

	p.IsAway = true
	p.pollPayoutWhileAway(c)
}

// pollPayoutWhileAway asks for the share of a finalist who has left, and so gets no notices.
func (p *contestant) pollPayoutWhileAway(c *game.PlayerContext) {
	if c.IsMember() {
		return
	}

	c.ExpireAfter(strictPartExpiry)
	if !p.requiresFullAttendance() {
		c.ExpireAfter(lenientPartExpiry)
	}

	if p.Role == finalist {
		c.ExpireAfter(roomExpiry) // the cluster may be down for longer than strictPartExpiry
		c.CatchUp()
		c.After("claim", claimEvery)
	}
}

type nickname struct {
	Nick string `limit:"1..120"` // bytes
}

const maxNick = 30 // code points. A name in Devanagari needs two or three for each letter that people see

// setNickname sets what others see of this player. Namesakes are different players.
func (p *contestant) setNickname(_ *game.PlayerContext, in nickname) (nickname, error) {
	in.Nick = strings.Join(strings.Fields(in.Nick), " ")
	isVisible := func(r rune) bool { return unicode.In(r, unicode.L, unicode.N, unicode.So) }
	isHarmful := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control) || r == utf8.RuneError }
	switch {
	case utf8.RuneCountInString(in.Nick) > maxNick:
		return in, errors.New("nick: want at most 30 characters")
	case !strings.ContainsFunc(in.Nick, isVisible) || strings.ContainsFunc(in.Nick, isHarmful):
		return in, errors.New("nick: want a letter, a digit or an emoji, and no control characters")
	case p.Nick != "" && len(p.Chosen) > 0 && p.Phase < over: // the host may be looking for this name, to ban it
		return nickname{p.Nick}, nil
	}

	p.Nick = in.Nick
	return in, nil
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
	Prize          int64
}

func (p contestant) readOwnStatus(c *game.PlayerContext, _ game.None) (self, error) {
	me := self{Nick: p.Nick, Role: roleNames[p.Role], Q: len(p.Chosen), IsUncounted: p.IsCutOff}
	if choice, ok := p.choiceForQuestion(me.Q); ok {
		me.Answer = &choice
	}

	s := p.Sheet
	if s == nil {
		return me, nil
	}

	me.Points = s.Points
	me.Lives = s.LivesLeft
	me.IsUncounted = s.IsUncounted || p.IsCutOff
	me.Prize = s.Prize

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
