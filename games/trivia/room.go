package trivia

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/game"
)

type phase int

const (
	lobby     phase = iota
	asking          // a question is open
	counting        // its tally is being collected
	ranking         // the parts know its key, and their scores are being collected
	showing         // its result is announced
	judging         // the finalists are being counted
	approving       // the host looks at the winners
	paying
	over
)

type room struct {
	Run   int64 // identifies a show from open to winners; 0: none was opened
	Seq   int
	Title string
	Rules
	Prize       int64
	Pause, Poll time.Duration

	Phase    phase
	IsPaused bool
	Q, Of    int // the question asked or skipped last, from 1, and the number of questions

	Asked         asked // the question asked last
	Key           byte  // its answer key
	Span          time.Duration
	Closes        time.Time     // for a player without delay
	IsSpreading   bool          // in a large show: not all parts have the question yet
	Spread        time.Duration // how long that took; maxDelay until it is known
	Answered      int64
	IsClosedEarly bool

	Keys     []byte
	Gaps     []gap
	Islands  string // see standing
	HasHoles bool   // the last result lacks players who may still be in
	Result   result
	Top      []entry // the best ten
	Banned   banList
	Winners  winners
	Payouts  []payout // of this run, and of earlier ones with winners that could not be reached

	HasUnpaid bool // some winners of this run may not have their prize yet
	LacksRows bool // the ledgers may not have all rows yet
}

// board is the outcome of the round "in" or "win". Parts read their ranks from it.
type board struct {
	Run       int64
	Seq       int
	Best      []game.Scored
	Ranking   game.Ranking
	Uncounted game.Uncounted
	Banned    banList // since the count
}

// The questions and the board are in tables, so that a join does not encode them.
func questions(c *game.RoomContext) game.Table[Question] {
	return game.TableOf[Question](c, "questions")
}

func boards(c *game.RoomContext) game.Table[board] { return game.TableOf[board](c, "board") }

func (r room) isRunning() bool { return r.Phase != lobby && r.Phase != over }

// isPrizeAtStake reports whether there is a prize, and no further question can change who gets it.
func (r room) isPrizeAtStake() bool { return r.Prize > 0 && (r.Q == r.Of || r.Phase >= judging) }

func (r room) tallyRoundName(suffix string) string { return roundName(r.Run, suffix) }

func (r room) questionRoundName() string { return r.tallyRoundName(strconv.Itoa(r.Asked.Q)) }

// enterPhase begins a phase, and notifies the player parts and the pages. What decides about a prize is durable: the parts cannot take it
// back, so after a power cut the room must not decide again.
func (r *room) enterPhase(c *game.RoomContext, p phase) {
	r.Phase = p
	isFinal := p >= judging && p != over
	isCorrection := p >= ranking && c.Player() != ""
	if r.isPrizeAtStake() && (isFinal || isCorrection) {
		c.Durable()
	}

	r.Seq = max(r.Seq+1, int(c.Now().UnixMilli())) // a power cut may have undone standings that the parts have received
	all := r.buildStanding(c)
	all.IsLate = false // that would be about the host
	standingNotice.Notify(c, all)
	r.broadcastStage(c)
	r.updateExpiry(c)
}

func (r *room) askNextQuestion(c *game.RoomContext) {
	r.Q++
	q, _ := questions(c).Get(strconv.Itoa(r.Q))
	r.Asked = asked{Q: r.Q, Of: r.Of, Text: q.Text, Choices: q.Choices, Picture: q.Picture, IsPoll: q.IsPoll, At: r.pushTimestamp(c)}
	r.Key, _ = answerKeyOf(q.Right(), len(q.Choices)) // openShow has checked it
	r.Span = seconds(q.Seconds)
	r.Answered = 0
	r.Spread = 0
	r.Closes = c.Now().Add(r.Span)
	r.IsClosedEarly = false
	r.HasHoles = false
	r.IsSpreading = hasBranches(c) || c.Len() >= largeShow

	if r.IsSpreading { // busy nodes need longer than closeGrace
		r.Spread = maxDelay
	}

	r.enterPhase(c, asking)
	questionPush.Broadcast(c, r.questionWithTimeLeft(c))
	if r.IsSpreading || r.HasPages {
		c.Peek(r.questionRoundName()) // its result shows that all parts have the question
	}
	if !hasBranches(c) { // an island that is late gets the whole time, or is not counted
		r.scheduleQuestionClose(c, r.Span+r.Spread+closeGrace)
	}
}

func hasBranches(c *game.RoomContext) bool { return c.Islands() != nil }

func (r *room) scheduleQuestionClose(c *game.RoomContext, after time.Duration) {
	c.After("close", after+seconds(r.Delay))
}

func (r *room) closeQuestion(c *game.RoomContext) {
	r.Phase = counting
	c.Collect(r.questionRoundName())
}

func (r *room) pollTally(c *game.RoomContext) {
	if r.Phase == asking {
		c.Peek(r.questionRoundName())
	} else if r.Phase >= approving {
		c.Peek(r.tallyRoundName("owed"))
	}
}

// handleTally ignores a sum that comes in another phase than its own: the host has aborted the show, or a peek was slow.
func (r *room) handleTally(c *game.RoomContext, t game.Tally) {
	is := func(p phase, round string) bool { return r.Phase == p && t.Round == round }
	switch {
	case is(asking, r.questionRoundName()):
		r.handleInterimAnswerCount(c, t)
	case is(counting, r.questionRoundName()) && t.IsFinal:
		r.handleFinalAnswerCount(c, t)
	case is(ranking, r.tallyRoundName("in")):
		r.saveLeaderboard(c, board{Run: r.Run, Seq: r.Seq, Best: t.Best, Ranking: t.Ranking, Uncounted: t.Uncounted, Banned: ""})
		r.Result.Alive = int64(t.Ranking.Len())
		r.Result.Uncounted = max(r.Result.Uncounted, t.Uncounted.Players)
		r.Islands = t.Uncounted.Islands
		r.HasHoles = r.HasHoles || t.Uncounted.HasHoles()
		r.broadcastResult(c)
		r.broadcastStage(c) // the parts know all of it already
	case is(judging, r.tallyRoundName("win")):
		r.saveLeaderboard(c, board{Run: r.Run, Seq: r.Seq, Best: t.Best, Ranking: t.Ranking, Uncounted: t.Uncounted, Banned: ""})
		r.Islands = t.Uncounted.Islands
		r.determineWinners(c, !r.NeedsApproval)
	case r.Phase >= approving && t.Round == r.tallyRoundName("owed"):
		r.handleOwedPrizesTally(c, t)
	}
}

func (r *room) handleInterimAnswerCount(c *game.RoomContext, t game.Tally) {
	r.Answered = sumCounts(t.Slots[:MaxChoices])
	if r.IsSpreading { // the question's time counts from now
		left := r.Closes.Sub(c.Now())
		r.IsSpreading = false
		r.Spread = r.Span - left
		if !hasBranches(c) {
			r.Spread = min(r.Spread, maxDelay)
		}
		r.recordUncountedPlayers(t)               // a branch that comes back later would have less time
		r.scheduleQuestionClose(c, left+r.Spread) // without closeGrace: every part has started its clock by now
	}

	if r.HasPages {
		c.After("poll", peekEvery)
	}
}

func (r *room) handleFinalAnswerCount(c *game.RoomContext, t game.Tally) {
	q, _ := questions(c).Get(strconv.Itoa(r.Q))
	r.Keys = append(r.Keys, r.Key)
	r.Answered = sumCounts(t.Slots[:MaxChoices])
	r.Result = result{Q: r.Q, Counts: t.Slots[:len(q.Choices)], Explanation: q.Explanation, Uncounted: t.Uncounted.Players}
	r.Islands = t.Uncounted.Islands
	r.Result.Islands = r.countedIslands(c)
	mayOthersBeIn := !r.requiresFullAttendance() || r.Key == 0 || r.HasHoles
	r.recordUncountedPlayers(t)

	if mayOthersBeIn || r.Banned != "" {
		r.startRanking(c)
		return
	}
	for _, right := range rightChoicesOfKey(r.Key) { // exactly those with a right answer are in, which saves a round
		r.Result.Alive += t.Slots[right] - t.Slots[right+MaxChoices]
	}

	r.broadcastResult(c)
	r.enterPhase(c, showing)
}

// recordUncountedPlayers makes the open question void for the players that a sum lacks, unless their whole island is lost.
func (r *room) recordUncountedPlayers(t game.Tally) {
	if t.Uncounted.HasHoles() {
		r.Gaps = append(r.Gaps, gap{r.Q, t.Uncounted})
		r.HasHoles = true
	}
}

// countedIslands returns the clusters that the last count had, if the show has several.
func (r room) countedIslands(c *game.RoomContext) []string {
	if len(c.Islands()) < 2 {
		return nil
	}
	return strings.Fields(r.Islands)
}

// startRanking sends the parts the answer keys, and asks for their scores.
func (r *room) startRanking(c *game.RoomContext) {
	c.Cancel("next")
	r.enterPhase(c, ranking)
	c.Peek(r.tallyRoundName("in"))
}

func (r *room) saveLeaderboard(c *game.RoomContext, b board) {
	boards(c).Put("", b)
	if r.Kind == Points {
		c.Share(b)
	}
	r.Top = firstN(10, b.rankedEntries())
}

// broadcastResult pushes the result of the question asked last.
func (r *room) broadcastResult(c *game.RoomContext) {
	r.Phase = showing
	r.Result.At = r.pushTimestamp(c)
	resultPush.Broadcast(c, r.lastQuestionResult())
	r.scheduleNextQuestion(c)
}

func (r *room) scheduleNextQuestion(c *game.RoomContext) {
	if r.Phase == showing && !r.IsManual && !r.IsPaused {
		c.After("next", r.Pause)
	}
}

func (r *room) askNextOrCountFinalists(c *game.RoomContext) {
	c.Cancel("next")
	r.IsPaused = false
	mayBeIn := r.Result.Alive > 0 || r.HasHoles || r.Kind == Points
	if mayBeIn && r.Q < r.Of {
		r.askNextQuestion(c)
		return
	}
	r.enterPhase(c, judging)
	c.Collect(r.tallyRoundName("win"))
}

// determineWinners finds the winners on the board. Without a prize there is nothing to approve.
func (r *room) determineWinners(c *game.RoomContext, isApproved bool) {
	b, _ := boards(c).Get("")
	best := b.rankedEntries()
	cutoff := int32(0)
	if r.Kind == Points {
		cutoff = math.MaxInt32
		if placed := firstN(max(r.Places, 1), best); len(placed) > 0 {
			cutoff = max(1, placed[len(placed)-1].Points)
		}
	}

	r.Winners = winners{Count: int64(b.Ranking.Above(cutoff - 1)), Uncounted: b.Uncounted.Players, Islands: r.countedIslands(c)}
	for _, s := range b.Best {
		switch {
		case s.Score < cutoff:
		case r.Banned.contains(s.Player):
			r.Winners.Count--
		case len(r.Winners.Names) < 20:
			r.Winners.Names = append(r.Winners.Names, s.Player)
		}
	}

	if r.Winners.Count > 0 {
		r.Winners.Share = r.Prize / r.Winners.Count
	}
	if isApproved || r.Prize == 0 || r.Winners.Count == 0 {
		r.startPayout(c, payout{Run: r.Run, Share: r.Winners.Share, Cutoff: cutoff, IsApproved: true, Banned: r.Banned, Uncounted: b.Uncounted})
		return
	}

	r.setPayout(payout{Run: r.Run, Cutoff: b.Best[len(b.Best)-1].Score}) // bans may promote any of the best
	r.enterPhase(c, approving)
	r.startPollingOwedPrizes(c)
}

func (r *room) setPayout(p payout) {
	r.deleteCurrentPayout()
	r.Payouts = append(r.Payouts, p)
}

func (r *room) deleteCurrentPayout() {
	r.Payouts = slices.DeleteFunc(r.Payouts, func(p payout) bool { return p.Run == r.Run })
}

func (r *room) startPayout(c *game.RoomContext, p payout) {
	r.setPayout(p)
	r.enterPhase(c, paying)
	if p.Share > 0 || r.HasPages || r.HasExport {
		r.startPollingOwedPrizes(c)
	} else {
		r.announceWinnersAndEnd(c)
	}
}

func (r *room) startPollingOwedPrizes(c *game.RoomContext) {
	r.HasUnpaid = true
	r.LacksRows = true
	r.Poll = payoutPollMin
	c.After("poll", r.Poll)
}

// handleOwedPrizesTally announces the winners when their accounts have the prize, and the ledgers have all rows. If partitions are silent,
// it waits only for the prizes of the others. It goes on checking then: that makes the room repeat its last notice for the parts that come
// back.
func (r *room) handleOwedPrizesTally(c *game.RoomContext, t game.Tally) {
	hasHoles := t.Uncounted.HasHoles()
	isOwed := hasHoles || t.Slots[prizeSlot] > 0
	r.HasUnpaid = isOwed || t.Uncounted.Islands != r.Islands // an island that comes back finds its payout in the standing
	r.LacksRows = hasHoles || t.Slots[rowSlot] > 0

	isSettled := t.Slots[prizeSlot] <= 0 && (hasHoles || !r.LacksRows)
	if isSettled && r.Phase == paying {
		r.announceWinnersAndEnd(c)
	}

	r.Poll = min(2*r.Poll, payoutPollMax)
	switch {
	case r.Phase == approving && !r.LacksRows:
		c.After("poll", time.Minute) // the nodes forget a round that nobody uses
	case isOwed || r.LacksRows:
		c.After("poll", r.Poll)
	}
}

func (r *room) announceWinnersAndEnd(c *game.RoomContext) {
	r.Winners.At = r.pushTimestamp(c)
	winnersPush.Broadcast(c, r.Winners)
	r.enterPhase(c, over)
}

// handleJoin puts a player who comes after the start of a strict show into the group of this run's latecomers.
func (r *room) handleJoin(c *game.RoomContext, _ game.None) error {
	if r.Q > 0 && r.requiresFullAttendance() {
		c.SetGroup(c.Player(), r.tallyRoundName("late"))
	}
	r.updateExpiry(c)
	return nil
}

// updateExpiry keeps the room while it has members or a show is running.
func (r *room) updateExpiry(c *game.RoomContext) {
	switch {
	case r.Run == 0: // there is no state to forget
	case c.Len() == 0 && !r.isRunning(), hasBranches(c): // a lead is not notified when members leave
		c.ExpireAfter(roomExpiry)
	case c.Len() <= 1:
		c.ExpireAfter(0)
	}
}

func (r room) timestampedStanding(c *game.RoomContext) standing {
	s := r.buildStanding(c)
	s.BriefedAt = c.Now().Add(c.Lag()).UnixMilli()
	return s
}

func (r room) buildStanding(c *game.RoomContext) standing {
	return standing{
		Run: r.Run, Seq: r.Seq, Phase: r.Phase, Q: r.Q, Of: r.Of, Choices: len(r.Asked.Choices),
		Span: r.Span, Left: max(r.Closes.Add(seconds(r.Delay)).Sub(c.Now()), -time.Hour), Slack: r.Spread + closeGrace,
		Keys: r.Keys, Gaps: r.Gaps, Banned: r.Banned, Payouts: r.Payouts, Rules: r.Rules,
		Islands: r.Islands, IsClosedEarly: r.IsClosedEarly, IsAtStake: r.isPrizeAtStake(),
		IsLate: c.Group(c.Player()) == r.tallyRoundName("late"),
	}
}

func sumCounts(counts []int64) (sum int64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

func firstN[T any](n int, list []T) []T { return list[:min(n, len(list))] }
