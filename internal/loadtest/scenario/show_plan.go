package scenario

import (
	"math/rand/v2"
	"time"

	"gamed/games/trivia"
	"gamed/internal/loadtest/check"
)

// botBehavior is what a bot does when it gets a question.
type botBehavior uint8

const (
	answerOnce             botBehavior = iota // sends the right answer some time before the end
	answerWrong                               // sends a wrong answer
	answerTwice                               // sends the right answer, and after its reply another one, which must not count
	answerTwiceAtOnce                         // sends both at the same moment: one of them counts
	answerInvalidThenRight                    // sends a choice that does not exist, and the right answer
	answerAtLastMoment                        // sends the right answer just before the end
	answerTooLate                             // sends an answer after the end, which a good page would not: it must not count
	answerNever                               // sends nothing
)

// behaviorWeights say how often each behavior is chosen. About one bot in sixteen is out after a question.
var behaviorWeights = [...]int{
	answerOnce:             78,
	answerWrong:            2,
	answerTwice:            8,
	answerTwiceAtOnce:      3,
	answerInvalidThenRight: 4,
	answerAtLastMoment:     3,
	answerTooLate:          1,
	answerNever:            1,
}

// eliminatedAnswerPercent is how often a bot that is out answers all the same, in percent.
const eliminatedAnswerPercent = 10

// answerAttempt is one call that a bot makes for a question.
type answerAttempt struct {
	after            time.Duration // time since the bot got the question
	choice           int64
	isConcurrent     bool // does not wait for the reply to the attempt before
	ignoresCountdown bool
}

// botPlan decides what a bot does. It depends only on the seed of the run and the bot's number, so a run can be repeated.
type botPlan struct {
	seed, bot uint64
	// hasOneChoice keeps the bot from sending a second, different answer to a question. If a power cut undoes the first answer, the second
	// would count, by the bot's own fault.
	hasOneChoice bool
}

// planTurn returns what the bot wants to do in a question while it is still in.
func (p botPlan) planTurn(q int, question trivia.Question) (turn check.Turn) {
	attempts := p.attemptsForQuestion(q, int64(question.Answer), len(question.Choices), questionTime(question), false)
	for i, a := range attempts {
		if isFirstPress := i == 0 || a.isConcurrent; isFirstPress && a.choice < int64(len(question.Choices)) {
			turn.Choices = append(turn.Choices, a.choice)
			turn.Planned = a.after
		}
	}
	return turn
}

func questionTime(q trivia.Question) time.Duration {
	return time.Duration(q.Seconds * float64(time.Second))
}

// attemptsForQuestion returns the calls that the bot makes to answer a question. openFor is the question's whole duration, not the time
// that is left, so that no fault changes the plan.
func (p botPlan) attemptsForQuestion(q int, rightChoice int64, choices int, openFor time.Duration, isEliminated bool) []answerAttempt {
	r := rand.New(rand.NewPCG(p.seed, p.bot<<20|uint64(q)))
	at := randomDuration(r, openFor*8/10)
	other := (rightChoice + 1 + r.Int64N(int64(choices)-1)) % int64(choices)

	if isEliminated {
		if r.IntN(100) < eliminatedAnswerPercent {
			return []answerAttempt{{after: at, choice: rightChoice}}
		}
		return nil
	}

	behavior := pickBehavior(r)
	if p.hasOneChoice && (behavior == answerTwice || behavior == answerTwiceAtOnce) {
		behavior = answerOnce
	}

	switch behavior {
	case answerWrong:
		return []answerAttempt{{after: at, choice: other}}
	case answerTwice:
		return []answerAttempt{{after: at, choice: rightChoice}, {after: at + randomDuration(r, openFor/10), choice: other}}
	case answerTwiceAtOnce:
		return []answerAttempt{{after: at, choice: rightChoice}, {after: at, choice: other, isConcurrent: true}}
	case answerInvalidThenRight:
		return []answerAttempt{{after: at, choice: int64(choices)}, {after: at, choice: rightChoice, isConcurrent: true}}
	case answerAtLastMoment:
		return []answerAttempt{{after: openFor - randomDuration(r, min(500*time.Millisecond, openFor/5)), choice: rightChoice}}
	case answerTooLate:
		late := 100*time.Millisecond + randomDuration(r, 500*time.Millisecond)
		return []answerAttempt{{after: openFor + late, choice: rightChoice, ignoresCountdown: true}}
	case answerNever:
		return nil
	case answerOnce:
	}
	return []answerAttempt{{after: at, choice: rightChoice}}
}

func randomDuration(r *rand.Rand, below time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(max(below, 1))))
}

func pickBehavior(r *rand.Rand) botBehavior {
	n := r.IntN(100)
	for m, w := range behaviorWeights {
		if n < w {
			return botBehavior(m)
		}
		n -= w
	}
	return answerOnce
}
