package trivia

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

type phase int

const (
	lobby     phase = iota
	asking          // a question is open
	reading         // the question is shown without its choices. It precedes asking, but the stored numbers cannot change
	ranking         // the player parts know the question's answer key, and their scores are being collected
	showing         // the question's result is announced
	judging         // the finalists are being counted
	approving       // the host looks at the winners
	paying
	over
)

type room struct {
	Run   int64 // identifies a show from open to winners; 0: none was opened
	Seq   int
	Title string
	Owner string // the host who opened the first run
	PIN   string `msgpack:",omitempty"`
	Edits int    `msgpack:",omitempty"` // number of edits to this run's questions
	Rules
	Pace
	Access
	Style
	Prize int64
	Pause time.Duration

	Phase     phase
	IsStopped bool // the play clock is stopped
	Q, Of     int  // the question asked or skipped last, from 1, and the number of questions

	Asked    asked // the question asked last
	Key      byte  // its answer key
	Span     time.Duration
	OpenFor  time.Duration // Span, unless the host has closed it early
	Answered int64

	// Respondents is a lower bound for the players who have answered and were not erased. An export with fewer is incomplete.
	Respondents       int64 `msgpack:",omitempty"`
	ErasedRespondents int64 `msgpack:",omitempty"`

	GivenUpBefore int `msgpack:",omitempty"` // crowd.Displaced.GivenUp when this run was opened

	AwaitsAll   bool `msgpack:",omitempty"` // the room polls for players who may still answer
	SkipsGrace  bool `msgpack:",omitempty"` // the open question is void, or all have answered it
	IsFinishing bool `msgpack:",omitempty"` // the host has left out the remaining questions

	Keys      []byte
	Spans     durations `msgpack:",omitempty"` // the time limits of the questions that were asked
	Stoppages durations
	Gaps      gaps
	Closings  durations `msgpack:",omitempty"` // from the first gap on: how long after the run's opening each question was counted
	Islands   string    // the clusters included in the last tally, separated by spaces
	Result    result
	Top       []entry // the best ten
	Banned    banList
	Winners   winners
	JudgedAt  time.Time // when the questions were over. The parts of players who have left expire roomExpiry later

	WasPlayedByV1 bool `msgpack:",omitempty"` // version 0.1 ran some questions, so the export may lack rows
	announced
	lobbyState
	pauseState
	finalCount
	settlement
}

// board is the outcome of the query "scores", or of the round "win". Parts read their ranks from it.
type board struct {
	Run       int64
	Seq       int
	Best      []crowd.Scored
	Ranking   crowd.Ranking
	Uncounted crowd.Uncounted
	Banned    banList // banned since the scores were collected, so they may still be in Best
	Namesakes []int   `msgpack:",omitempty"` // indexes into Best of the nicknames that need a playerTag
}

// The questions and the leaderboard are in tables, not in the room's state, so that saving the state after a join does not encode them.
func questions(c *game.RoomContext) game.Table[Question] {
	return game.TableOf[Question](c, "questions")
}

func boards(c *game.RoomContext) game.Table[board] { return game.TableOf[board](c, "board") }

func (r room) isRunning() bool { return r.Phase != lobby && r.Phase != over }

// isPrizeAtStake reports whether there is a prize, and no further question can change who gets it.
func (r room) isPrizeAtStake() bool { return r.Prize > 0 && !r.hasNextQuestion() }

func (r room) tallyRoundName(suffix string) string { return roundName(r.Run, suffix) }

func (r room) questionRoundName() string { return r.tallyRoundName(strconv.Itoa(r.Asked.Q)) }

// enterPhase begins a phase, and notifies the player parts and the pages.
func (r *room) enterPhase(c *game.RoomContext, p phase) {
	r.publishPhase(c, p)
	r.broadcastStage(c)
}

// publishPhase begins a phase, and notifies the player parts. Decisions about a prize are durable: the parts cannot undo them, so after a
// power cut the room must not decide again.
func (r *room) publishPhase(c *game.RoomContext, p phase) {
	isQuiet := r.isQuietChange(c, p)
	r.Phase = p
	if p >= judging && r.JudgedAt.IsZero() {
		r.JudgedAt = c.Now()
	}

	isFinal := p >= judging && p != over
	isCorrection := p >= ranking && c.Player() != ""
	if r.isPrizeAtStake() && (isFinal || isCorrection) {
		c.Durable()
	}

	r.Seq = max(r.Seq+1, int(c.Now().UnixMilli())) // a power cut may have undone leaderboards that the nodes have received
	if p == ranking {
		r.RankedSeq = r.Seq
	}
	if isQuiet {
		crowd.PublishStanding(c, crowd.Quietly())
	} else {
		crowd.PublishStanding(c)
	}
	r.updateExpiry(c)
}

// isQuietChange reports whether the contestants have nothing to store or to push when the show enters a phase. That holds if a question
// only opens or closes. But a count that may have missed players needs detectLateEntry.
func (r room) isQuietChange(c *game.RoomContext, next phase) bool {
	opens := r.Phase != asking && next == asking
	closes := r.Phase == asking && next == ranking
	hasCountedAll := r.Result.Uncounted == 0 && !r.Gaps.ofQuestion(r.Q).HasPartialCluster() && len(crowd.Islands(c)) < 2
	return opens || closes && hasCountedAll
}

func (r *room) askNextQuestion(c *game.RoomContext) {
	r.Q++
	q, _ := questions(c).Get(strconv.Itoa(r.Q))
	r.Asked = asked{Q: r.Q, Of: r.Of, Text: q.Text, Choices: q.Choices, Picture: q.Picture, Alt: q.Alt, IsPoll: q.IsPoll}
	r.Asked.At = r.pushTimestamp(c)
	r.Key, _ = answerKeyOf(q.Right(), len(q.Choices)) // openShow has checked it
	r.Span = seconds(q.Seconds)
	r.Spans = setAt(r.Spans, r.Q-1, r.Span)
	r.Answered = 0
	r.OpenFor = r.Span
	r.Newest = nil

	if r.Reading > 0 {
		r.startReading(c)
	} else {
		r.startAnswering(c)
	}
}

// startAnswering shows the choices of question Q, and starts its clock.
func (r *room) startAnswering(c *game.RoomContext) {
	q, _ := questions(c).Get(strconv.Itoa(r.Q))
	r.Asked.Choices = q.Choices
	r.Asked.At = r.pushTimestamp(c)
	r.SkipsGrace = false
	hasGrace := r.extraTime() > seconds(r.Delay)
	r.AwaitsAll = (hasGrace || r.ClosesWhenDone) && c.MemberCount() <= maxAwaited

	crowd.RoundOf(c, r.questionRoundName()).Open(r.Span + r.extraTime())
	c.After("overdue", r.Span+r.extraTime()+longStoppage)
	r.enterPhase(c, asking)
	c.Broadcast(questionPush, r.questionWithTimeLeft(c))
	if r.HasPages || r.AwaitsAll {
		c.After("poll", peekEvery)
	}
}

func hasBranches(c *game.RoomContext) bool { return crowd.Islands(c) != nil }

func isBranch(c *game.RoomContext) bool {
	_, _, branch, ok := protocol.SplitBranch(c.Topic())
	return ok && branch >= 0
}

// voidWithoutCount cancels an overdue question. A void question changes nobody's score, so its result needs no sum.
func (r *room) voidWithoutCount(c *game.RoomContext) {
	crowd.RoundOf(c, r.questionRoundName()).Shorten(0)
	r.Key = 0
	r.Keys = setAt(r.Keys, r.Q-1, 0)
	if r.Result.Q == 0 || r.Phase == ranking { // there is no earlier count of the players who are not eliminated
		r.Result.Alive = int64(c.MemberCount())
	}
	r.Result = result{Q: r.Q, Counts: make([]int64, len(r.Asked.Choices)), Alive: r.Result.Alive, Uncounted: r.Result.Uncounted}
	r.announceResult(c)
}

func (r *room) pollTally(c *game.RoomContext) {
	if r.Phase == asking {
		crowd.RoundOf(c, r.questionRoundName()).Peek()
	} else if r.Phase >= approving {
		crowd.RoundOf(c, r.tallyRoundName("owed")).Peek()
	}
}

// handleTally ignores a sum that arrives in the wrong phase: the host has aborted the show, or an interim sum has arrived late.
func (r *room) handleTally(c *game.RoomContext, t crowd.Tally) {
	is := func(p phase, round string) bool { return r.Phase == p && t.Round == round }
	switch {
	case is(asking, r.questionRoundName()) && t.IsFinal:
		r.handleFinalAnswerCount(c, t)
	case is(asking, r.questionRoundName()):
		r.checkProgress(c, sumCounts(t.Slots[:MaxChoices]))
	case is(judging, finalRoundName(r.Run, r.Recounts)):
		r.handleFinalCount(c, t)
	case r.Phase >= approving && t.Round == r.tallyRoundName("owed"):
		r.handleOwedPrizesTally(c, t)
	}
}

func (r *room) handleFinalAnswerCount(c *game.RoomContext, t crowd.Tally) {
	q, _ := questions(c).Get(strconv.Itoa(r.Q))
	r.Keys = append(r.Keys, r.Key)
	r.Answered = sumCounts(t.Slots[:MaxChoices])
	r.Respondents = max(r.Respondents, r.Answered-r.ErasedRespondents)
	r.Result = result{Q: r.Q, Counts: t.Slots[:len(q.Choices)], Explanation: q.Explanation, Uncounted: t.Uncounted.Players}
	r.Result.Stoppage = t.Stoppage
	r.Islands = t.Uncounted.Islands
	r.Result.Islands = r.countedIslands(c)
	r.pauseState.afterStoppage(c, t.Stoppage)

	if t.Stoppage > 0 {
		r.Stoppages = setAt(r.Stoppages, r.Q-1, t.Stoppage)
	}
	if t.Uncounted.HasPartialCluster() || t.Uncounted.Islands != r.Gaps.ofQuestion(r.Q).Islands {
		r.Gaps = append(r.Gaps, gap{Q: r.Q, Uncounted: t.Uncounted})
	}
	if len(r.Gaps) > 0 {
		r.Closings = setAt(r.Closings, r.Q-1, c.Now().Sub(time.Unix(0, r.Run)))
	}

	mayOthersBeIn := !r.requiresFullAttendance() || r.Key == 0 || t.Uncounted.HasPartialCluster()
	if mayOthersBeIn || r.Banned != "" {
		r.startRanking(c)
		return
	}
	for _, right := range rightChoicesOfKey(r.Key) { // exactly the players who answered correctly survive, so no query is needed
		r.Result.Alive += t.Slots[right]
	}

	r.announceResult(c)
}

// countedIslands returns the clusters whose players were included in the last tally, or nil unless the show has islands.
func (r room) countedIslands(c *game.RoomContext) []string {
	if len(crowd.Islands(c)) < 2 {
		return nil
	}
	return strings.Fields(r.Islands)
}

// startRanking sends the parts the answer keys, and asks for their scores.
func (r *room) startRanking(c *game.RoomContext) {
	c.Cancel("next")
	r.enterPhase(c, ranking)
	crowd.Query(c, scoresQuery, r.RankedSeq)
}

// handleScores announces the result, now that the leaderboard is known.
func (r *room) handleScores(c *game.RoomContext, seq int, t crowd.QueryResult) {
	if r.Phase != ranking || seq != r.RankedSeq {
		return
	}

	r.saveLeaderboard(c, board{Run: r.Run, Seq: r.Seq, Best: t.Best, Ranking: t.Ranking, Uncounted: t.Uncounted})
	r.Result.Alive = int64(t.Ranking.Len())
	r.Result.Uncounted = max(r.Result.Uncounted, t.Uncounted.Players)
	r.Islands = t.Uncounted.Islands
	r.announceResult(c)
	if r.IsNextDue {
		r.goOnWhenClockRuns(c)
	}
}

// saveLeaderboard stores the leaderboard. The contestants get it with the next standing.
func (r *room) saveLeaderboard(c *game.RoomContext, b board) {
	r.editNames(&b, r.HasLobby)
	boards(c).Put("", b)
	if r.Kind == Points {
		crowd.Mirror(c, b)
	}
	r.Top = firstN(10, b.rankedEntries())
}

// announceResult pushes the result of the question asked last, and lets the player parts push their verdicts.
func (r *room) announceResult(c *game.RoomContext) {
	r.endOverdue(c)
	r.Phase = showing
	r.Results++
	if q := r.Result.Q; q > len(r.ShownKeys) {
		r.CorrectedQ = 0
	} else if r.ShownKeys[q-1] != r.Keys[q-1] {
		r.CorrectedQ = q
	}
	r.ShownKeys = slices.Clone(r.Keys)
	r.Result.At = r.pushTimestamp(c)
	if r.HasPages { // each member gets "me". Without pages, those who only watch would wait in vain
		crowd.BroadcastCorked(c, resultPush, r.lastQuestionResult())
		crowd.BroadcastCorked(c, stagePush, r.buildStage(c))
	} else {
		c.Broadcast(resultPush, r.lastQuestionResult())
	}
	r.scheduleNextQuestion(c)
	r.publishPhase(c, showing)
}

func (r *room) scheduleNextQuestion(c *game.RoomContext) {
	switch {
	case r.IsPaused:
	case r.Phase == reading:
		c.AfterPlay("next", r.readingTime())
	case r.Phase == showing && !r.IsManual:
		c.AfterPlay("next", r.Pause)
	}
}

// goOnWhenClockRuns does what the host has asked for: now, or, during a server outage, when the play clock runs again.
func (r *room) goOnWhenClockRuns(c *game.RoomContext) {
	r.pauseState.setByHost(false)
	if r.IsStopped {
		r.IsNextDue = r.Phase == showing // a new ranking cancels the timer
		c.AfterPlay("next", 0)
		r.broadcastStage(c)
		return
	}
	r.askNextOrCountFinalists(c)
}

func (r *room) askNextOrCountFinalists(c *game.RoomContext) {
	c.Cancel("next")
	r.IsNextDue = false
	if r.Phase == reading {
		r.startAnswering(c)
		return
	}

	if islands := crowd.Islands(c); islands != nil { // this cluster's own branches stay excluded for one question only
		crowd.SetCounted(c, islands[0].Name, true)
	}

	mayBeIn := r.Q == 0 || r.Result.Alive > 0 || r.Result.Uncounted > 0 || r.Kind == Points
	if mayBeIn && r.hasNextQuestion() {
		r.askNextQuestion(c)
		return
	}
	r.countFinalists(c)
}

// handleJoin checks the player's entry code and account. It records the code's hash in the name of the member's group, and also whether the
// player came after the start of a show in which latecomers only watch.
func (r *room) handleJoin(c *game.RoomContext, in entryRequest) error {
	codeHash := hashCode(in.Code)
	if err := r.buildGate().checkTicket(ticket{CodeHash: codeHash, IsGuest: c.IsGuest()}); err != nil {
		return err
	}

	lateRound := ""
	if r.Q > 0 && r.requiresFullAttendance() {
		lateRound = r.tallyRoundName("late")
	}
	if group := memberGroup(lateRound, codeHash); group != "" {
		c.SetGroup(c.Player(), group)
	}
	if c.MemberCount() <= 1 && !hasBranches(c) {
		r.scheduleNamesPoll(c)
	}
	r.updateExpiry(c)
	return nil
}

// updateExpiry keeps the room while it has members or a show is running.
func (r *room) updateExpiry(c *game.RoomContext) {
	switch {
	case r.Run == 0: // there is no state to forget
	case isBranch(c): // it ends with its lead
	case c.MemberCount() == 0 && !r.isRunning(), hasBranches(c): // with branches, this room does not see members leave
		c.ExpireAfter(roomExpiry)
	case c.MemberCount() <= 1:
		c.ExpireAfter(0)
	}
}

func (r room) buildStanding(c *game.RoomContext) standing {
	s := standing{
		Run: r.Run, At: r.Result.At, Phase: r.Phase, Q: r.Q, Of: r.Of, Choices: len(r.Asked.Choices), Spans: r.Spans,
		Keys: r.Keys, Gaps: r.Gaps, Banned: r.Banned, Payouts: r.Payouts, IsAtStake: r.isPrizeAtStake(),
		Gate: r.buildGate(), Renames: r.Renames, IsLocked: r.IsLocked, announced: r.announced, Rules: r.Rules,
		Recounts: r.Recounts,
		Seq:      r.Seq, Closings: r.Closings, ClockOffset: crowd.ClockOffset(c),
	}
	s.hideReading()

	hidesRanks := r.HidesLeaderboard && r.Phase < paying
	if b := crowd.Mirrored[board](c); b.Run == r.Run && b.Run != 0 && !hidesRanks {
		s.Board = &b
	}
	if r.Kind == Points || r.HasExport {
		s.Stoppages = r.Stoppages
	}
	if round := r.openQuestion(c); round.IsOpen {
		s.OpenedAt = round.OpenedAt.UnixMilli()
	}
	return s
}

// openQuestion returns the round of the open question. Its field Left is the time left for a player whose video is not delayed.
func (r room) openQuestion(c *game.RoomContext) (round crowd.RoundStatus) {
	if r.Phase == asking {
		round = crowd.RoundOf(c, r.questionRoundName()).Status()
	}
	if round.IsOpen {
		round.Left -= r.extraTime()
	}
	return round
}

func sumCounts(counts []int64) (sum int64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

func firstN[T any](n int, list []T) []T { return list[:min(n, len(list))] }

// setAt sets an element of a list, which grows as needed.
func setAt[S ~[]E, E any](list S, index int, value E) S {
	list = append(list, make(S, max(index+1-len(list), 0))...)
	list[index] = value
	return list
}
