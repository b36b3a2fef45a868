package trivia

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"
	"unicode/utf8"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// This file implements the pace of a show: the time to read, closing when all have answered, an early end, and the order of the questions.

const (
	readingPerCharacter = 60 * time.Millisecond // about 170 words a minute
	maxReadingFactor    = 3                     // a long question gets at most this many times Pace.Reading

	// maxAwaited is the largest audience for which the room checks whether all have answered. In a larger audience there is always somebody
	// who does not answer.
	maxAwaited = 10_000
)

// Pace holds the options of a show that only its room needs. With the zero value each question opens at once, for its full time.
type Pace struct {
	// Reading is how many seconds the stage shows a question before its choices. A long question gets up to three times as long.
	Reading         float64 `msgpack:"read,omitempty" limit:"0..60"`
	ClosesWhenDone  bool    `msgpack:"auto_close,omitempty"`      // a question closes when all of at most 10,000 players have answered
	Shuffles        bool    `msgpack:"shuffle,omitempty"`         // open puts the questions into a random order
	ShufflesChoices bool    `msgpack:"shuffle_choices,omitempty"` // open shuffles the choices, except those of polls

	// Grace is how many seconds answers are still accepted after a question's time, for slow networks: 0.3 to 2. The default is
	// DefaultGrace.
	Grace float64 `msgpack:",omitempty"`
}

// DefaultGrace is the grace period in seconds, unless the host lowers it.
const DefaultGrace = 2

func isValidGrace(grace float64) bool {
	return grace >= crowd.NetworkAllowance.Seconds() && grace <= DefaultGrace
}

// extraTime returns how much longer a question's round is open than its players are told, beyond the allowance that every round has.
func (r room) extraTime() time.Duration {
	if r.SkipsGrace {
		return seconds(r.Delay)
	}
	return seconds(r.Delay) + seconds(cmp.Or(r.Grace, DefaultGrace)) - crowd.NetworkAllowance
}

func (r room) readingTime() time.Duration {
	least := seconds(r.Reading)
	byLength := time.Duration(utf8.RuneCountInString(r.Asked.Text)) * readingPerCharacter
	return min(max(byLength, least), maxReadingFactor*least)
}

// startReading shows the question. Its choices stay on the server, so a client that lies gains nothing. The room publishes no new standing
// to the player parts.
func (r *room) startReading(c *game.RoomContext) {
	r.Phase = reading
	r.Asked.Choices = make([]string, len(r.Asked.Choices))
	r.scheduleNextQuestion(c)
	r.broadcastStage(c)
	r.updateExpiry(c)
}

// hideReading makes the standing during the reading phase look as it did before the question. If an answer then reaches the player part
// before the news that the question is open, the part sees that its standing is old, and fetches the current one.
func (s *standing) hideReading() {
	if s.Phase != reading {
		return
	}

	s.Q--
	s.Phase = showing
	if s.Q == 0 {
		s.Phase = lobby
	}
}

// addProgress counts a player who may still answer the open question. Comparing the answers with the number of members would be unsafe:
// guests who answer and leave could close the question for all others.
func (p contestant) addProgress(c *game.PlayerContext, _ string, sum crowd.Accumulator) {
	s := crowd.ReadStanding[standing](c)
	if p.Answers.has(s.Q) || !p.isAdmitted(s) || p.roleAt(p.scoreBy(c, s, s.Keys)) != playing {
		return
	}
	if !p.isIdleAtNameForm(s) && !p.hasLeftBeforeOpening(c, s) {
		sum.Add(0, 1)
	}
}

// isIdleAtNameForm reports whether the player has let a question pass, and has neither a nickname nor an answer. Somebody has scanned the
// QR code and put the phone away. The audience must not wait for that phone at each question.
func (p *contestant) isIdleAtNameForm(s *standing) bool {
	needsNickname := s.HasLobby && p.Nick == ""
	return needsNickname && s.Q > p.Missed+1 && len(p.Answers) == 0
}

// hasLeftBeforeOpening reports whether the player closed the tab before the question opened, and is not back.
func (p *contestant) hasLeftBeforeOpening(c *game.PlayerContext, s *standing) bool {
	offlineSince := c.OfflineSince()
	if c.IsMember() {
		return !offlineSince.IsZero() && offlineSince.UnixMilli() <= s.OpenedAt
	}
	isReloading := c.HasSession() && offlineSince.IsZero() && p.Answers.has(s.Q-1)
	return p.LeftAt <= s.OpenedAt && !isReloading
}

// checkProgress handles an interim count of the answers to the open question. It asks the parts who is still to answer, which costs a
// little for each player, so it skips that query while the result could not matter.
func (r *room) checkProgress(c *game.RoomContext, answered int64) {
	r.Answered = answered
	c.After("poll", peekEvery)
	isGraceNear := !r.SkipsGrace && r.openQuestion(c).Left <= 2*peekEvery
	if mayEnd := r.ClosesWhenDone || isGraceNear; mayEnd && r.AwaitsAll && answered > 0 {
		crowd.Query(c, progressQuery, r.questionRoundName())
	}
}

// handleProgress closes a question that all have answered. It trusts only a complete sum, and does not wait for the video delay, because no
// answer is left to come. Without auto_close the question keeps its time, and only skips the grace period.
func (r *room) handleProgress(c *game.RoomContext, round string, t crowd.QueryResult) {
	isCurrent := r.Phase == asking && round == r.questionRoundName()
	isComplete := !r.IsStopped && t.Uncounted.Players == 0 && !t.Uncounted.HasPartialCluster()
	haveAllAnswered := isCurrent && isComplete && t.Slots[0] == 0
	switch {
	case !haveAllAnswered:
	case r.ClosesWhenDone:
		crowd.RoundOf(c, r.questionRoundName()).Shorten(0)
	case !r.SkipsGrace:
		r.SkipsGrace = true
		crowd.RoundOf(c, r.questionRoundName()).Shorten(r.OpenFor + r.extraTime())
	}
}

// finishEarly skips the questions that were not asked yet. The winners are found as after the last one.
func (r *room) finishEarly(c *game.RoomContext, _ game.None) (none game.None, _ error) {
	if r.Phase == lobby || r.Phase >= judging {
		return none, game.Refuse(protocol.CodeConflict, "no question is being played")
	}

	r.IsFinishing = true
	if r.Phase == showing {
		r.goOnWhenClockRuns(c)
	} else {
		r.broadcastStage(c)
	}
	return none, nil
}

func (r room) hasNextQuestion() bool { return r.Q < r.Of && !r.IsFinishing && r.Phase < judging }

func (s *Show) shuffleQuestions(random *rand.Rand) {
	if s.Shuffles {
		s.Questions = reorder(s.Questions, random.Perm(len(s.Questions)))
	}
	for i, q := range s.Questions {
		if s.ShufflesChoices && !q.IsPoll {
			s.Questions[i].reorderChoices(random.Perm(len(q.Choices)))
		}
	}
}

func (q *Question) reorderChoices(order []int) {
	q.Choices = reorder(q.Choices, order)
	q.Answer = slices.Index(order, q.Answer)
	for i, right := range q.Answers {
		q.Answers[i] = slices.Index(order, right)
	}
}

func reorder[T any](list []T, order []int) (reordered []T) {
	for _, i := range order {
		reordered = append(reordered, list[i])
	}
	return reordered
}
