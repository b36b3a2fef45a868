package trivia

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"gamed/game"
	"gamed/protocol"
)

// This file has the pace of a show: the time to read, closing when all have answered, an early end, and the order of the questions.

const (
	readingPerCharacter = 60 * time.Millisecond // about 170 words a minute
	maxReadingFactor    = 3                     // a long question gets at most so many times Pace.Reading

	// maxAwaited is the largest audience for which a question closes by itself. It costs each player one more saved change for each
	// question, and in a larger crowd somebody never answers.
	maxAwaited = 10_000
	// maxAwaitedForGrace is the same for a show without auto_close, where only the grace period is saved.
	maxAwaitedForGrace = 500
	// awaitedSlot of a question's round counts the players who may still answer.
	awaitedSlot = MaxChoices
)

// Pace are the options of a show that only its room needs. With the zero value each question opens at once, for its whole time.
type Pace struct {
	// Reading is the seconds for which the stage has a question without its choices. A long one gets up to three times as much.
	Reading         float64 `msgpack:"read,omitempty" limit:"0..60"`
	ClosesWhenDone  bool    `msgpack:"auto_close,omitempty"`      // a question closes when all of at most 10,000 players have answered
	Shuffles        bool    `msgpack:"shuffle,omitempty"`         // open puts the questions into a random order
	ShufflesChoices bool    `msgpack:"shuffle_choices,omitempty"` // and the choices, except those of polls

	// Grace is the seconds for which answers are still accepted after a question's time, for slow networks: 0.3 to 2. If absent, DefaultGrace.
	Grace float64 `msgpack:",omitempty"`
}

// DefaultGrace is the grace period in seconds, unless the host lowers it.
const DefaultGrace = 2

func isValidGrace(grace float64) bool {
	return grace >= game.NetworkAllowance.Seconds() && grace <= DefaultGrace
}

// extraTime returns how much longer a question's round is open than its players are told, beyond the allowance that every round has.
func (r room) extraTime() time.Duration {
	if r.SkipsGrace {
		return seconds(r.Delay)
	}
	return seconds(r.Delay) + seconds(cmp.Or(r.Grace, DefaultGrace)) - game.NetworkAllowance
}

func (r room) readingTime() time.Duration {
	least := seconds(r.Reading)
	byLength := time.Duration(utf8.RuneCountInString(r.Asked.Text)) * readingPerCharacter
	return min(max(byLength, least), maxReadingFactor*least)
}

// startReading shows the question. Its choices stay on the server, so a client that lies gains nothing. The parts get no notice.
func (r *room) startReading(c *game.RoomContext) {
	r.Phase = reading
	r.Asked.Choices = make([]string, len(r.Asked.Choices))
	r.scheduleNextQuestion(c)
	r.broadcastStage(c)
	r.updateExpiry(c)
}

// hideReading makes a standing that of before the question. A part then still catches up if an answer overtakes the opening's notice.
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

// updateAwaitedTally counts the player in awaitedSlot for as long as an answer may come. To compare the answers with the number of members
// would not do: guests who answer and leave could close the question for all others.
func (p *contestant) updateAwaitedTally(c *game.PlayerContext, isCounting bool) {
	if p.OpenedAt == 0 {
		return
	}

	wasAwaited := p.AwaitedQ == p.Q
	if !isCounting && !wasAwaited {
		return
	}

	_, hasAnswered := p.choiceForQuestion(p.Q)
	_, hasAnsweredLast := p.choiceForQuestion(p.Q - 1)
	mayBeHere := wasAwaited || hasAnsweredLast || c.IsMember() && !p.isIdleAtNameForm()
	isAwaited := mayBeHere && !hasAnswered && p.Role == playing && !p.IsLockedOut
	switch round := roundName(p.Run, strconv.Itoa(p.Q)); {
	case isAwaited && !wasAwaited && c.Round(round).Add(awaitedSlot, 1):
		p.AwaitedQ = p.Q
	case !isAwaited && wasAwaited && c.Round(round).Add(awaitedSlot, -1):
		p.AwaitedQ = 0
	}
}

// isIdleAtNameForm reports whether the player has let a question pass, and has neither a nickname nor an answer. Somebody has scanned the
// code and put the phone away. The hall must not wait for that phone at each question.
func (p *contestant) isIdleAtNameForm() bool {
	needsNickname := p.Sheet != nil && p.Sheet.HasLobby && p.Nick == ""
	return needsNickname && p.AwaitedQ > 0 && len(p.Chosen) == 0
}

// closeIfAllHaveAnswered believes only a sum that lacks nobody. It does not wait for the video delay, because no answer is left to come.
// Without auto_close the question keeps its time, and only skips the grace period.
func (r *room) closeIfAllHaveAnswered(c *game.RoomContext, t game.Tally) {
	isComplete := !r.IsStopped && t.Uncounted.Players == 0 && !t.Uncounted.HasPartialCluster()
	haveAllAnswered := r.AwaitsAll && isComplete && r.Answered > 0 && t.Slots[awaitedSlot] == 0
	switch {
	case !haveAllAnswered:
	case r.ClosesWhenDone:
		c.Round(r.questionRoundName()).Shorten(0)
	case !r.SkipsGrace:
		r.SkipsGrace = true
		c.Round(r.questionRoundName()).Shorten(r.OpenFor + r.extraTime())
	}
}

// finishEarly leaves out the questions that were not asked yet. The winners are found as after the last one.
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
