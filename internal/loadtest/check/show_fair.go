package check

import (
	"fmt"
	"slices"
	"time"
)

// This file checks that each player's outcome is fair, judging by what the player pressed and when, not by what the server acknowledged.
// See docs/guides/load-test.md.

// pressTolerance is how far the server's time for an answer may differ from the player's own. It is the server's allowance for the network.
const pressTolerance = 300 * time.Millisecond

// merit is what a player has earned with one question.
type merit uint8

const (
	earnedNothing merit = iota // a wrong answer, a late one, or none
	earnedEither               // both verdicts are fair: the press was at the very end, or two choices raced
	earnedTooLate              // the right answer was planned in time, but the generator woke up after the end
	earnedCredit               // the right answer in time
)

// mayCount reports whether a fair server may count the answer as right.
func (m merit) mayCount() bool { return m == earnedEither || m == earnedCredit }

// questionTime returns how long question q is open.
func (r *ShowRecord) questionTime(q int) time.Duration {
	return time.Duration(r.Show.Questions[q-1].Seconds * float64(time.Second))
}

// pointsAt returns what a correct answer to question q is worth after a time.
func (r *ShowRecord) pointsAt(q int, took time.Duration) float64 {
	return 1000 - 500*min(max(took.Seconds()/r.questionTime(q).Seconds(), 0), 1)
}

// mayBeLate reports whether a fair server may treat an answer as late, because the player pressed late or the load generator lagged.
func (j *showJudge) mayBeLate(p *playerState, q int) bool {
	turn := p.Turns[q-1]
	return !j.HasExactTimes && turn.pressTime()+turn.GeneratorLag > j.questionTime(q)-pressTolerance
}

// allowedLoss returns how much time a fair server may add to a player's own.
func (j *showJudge) allowedLoss() time.Duration {
	if j.HasExactTimes {
		return 0
	}
	return pressTolerance
}

// meritOf says what a player has earned. An answer that the player planned, but could not give because of the server, counts as given.
func (j *showJudge) meritOf(p *playerState, q int) merit {
	turn := p.Turns[q-1]
	right := int64(j.Show.Questions[q-1].Answer)
	choices := turn.Choices
	if len(choices) > 1 && p.accepted[q] != noChoice {
		choices = []int64{p.accepted[q]}
	}

	switch {
	case !slices.Contains(choices, right), turn.Planned > j.questionTime(q)+pressTolerance:
		return earnedNothing
	case turn.Took > j.questionTime(q)+pressTolerance:
		return earnedTooLate
	case len(choices) > 1, turn.Planned > j.questionTime(q)-j.allowedLoss():
		return earnedEither
	}
	return earnedCredit
}

// checkFairness compares each player's outcome with what the player has earned. It counts a player as wronged at most once.
func (j *showJudge) checkFairness() {
	for _, p := range j.players {
		if slices.Contains(p.isExcused, true) {
			j.excused++
		}
		if !p.HasStatus {
			j.Add(StatusUnread, "%s", p.Name)
		}

		switch {
		case p.RemovedAfter > 0:
			j.checkRemoval(p)
		case j.Show.IsForPoints:
			j.checkPoints(p)
		default:
			j.checkSurvival(p)
		}
	}
}

// checkSurvival checks that a player in an elimination show was eliminated, or has won, as the player's answers deserve. If the player got
// no verdict for some questions, it judges by the player's role at the end of the show.
func (j *showJudge) checkSurvival(p *playerState) {
	mustWin := true
	mayWin := true
	isLagged := false
	for q := 1; q <= len(j.Show.Questions); q++ {
		earned := j.meritOf(p, q)
		isCorrect, hasVerdict := p.lastVerdict(q)
		switch {
		case j.isVoid(q):
		case p.isExcused[q]:
			mustWin = mustWin && earned == earnedCredit
		case !hasVerdict:
			mustWin = mustWin && earned == earnedCredit
			mayWin = mayWin && (earned.mayCount() || q > len(j.results))
			isLagged = isLagged || j.mayBeLate(p, q)
		case isCorrect && !earned.mayCount():
			j.Add(Unearned, "%s was not eliminated: %s", p.Name, j.describeTurn(p, q))
			return
		case isCorrect:
		case earned == earnedNothing, earned == earnedEither, !mayWin:
			return
		case j.mayBeLate(p, q):
			j.notJudged[checkLives]++
			return
		default:
			j.Add(WrongedLife, "%s was eliminated: %s", p.Name, j.describeTurn(p, q))
			return
		}
	}

	switch hasWon := p.Role == roleWinner; {
	case !p.HasStatus:
	case hasWon && !mayWin:
		j.Add(Unearned, "%s has won with a wrong or missing answer", p.Name)
	case mustWin && !hasWon && isLagged:
		j.notJudged[checkLives]++
	case mustWin:
		j.checkPrize(p)
	}
}

// checkPoints compares a player's points with the points that the player's own answer times are worth.
func (j *showJudge) checkPoints(p *playerState) {
	var least, leastWithLag, most float64
	reason := "all answers were correct and in time"
	for q := 1; q <= len(j.Show.Questions); q++ {
		earned := j.meritOf(p, q)
		isCorrect, hasVerdict := p.lastVerdict(q)
		if isCorrect && !earned.mayCount() {
			j.Add(Unearned, "%s got points: %s", p.Name, j.describeTurn(p, q))
			return
		}
		if earned == earnedTooLate {
			j.notJudged[checkPresses]++
		}
		if !earned.mayCount() || earned == earnedEither && hasVerdict && !isCorrect {
			continue
		}

		turn := p.Turns[q-1]
		most += j.pointsAt(q, turn.pressTime()-pressTolerance) + 1 // the server rounds
		if earned == earnedEither && !isCorrect {
			continue
		}

		least += j.pointsAt(q, turn.pressTime()+j.allowedLoss()) - 1
		if isCorrect || !j.mayBeLate(p, q) {
			leastWithLag += j.pointsAt(q, turn.pressTime()+j.allowedLoss()+turn.GeneratorLag) - 1
		}
		if !isCorrect {
			reason = j.describeTurn(p, q)
		}
	}

	switch points := float64(p.Points); {
	case !p.HasStatus:
	case points > most:
		j.Add(Unearned, "%s has %d points, the player's own times give at most %.0f", p.Name, p.Points, most)
	case points < leastWithLag:
		j.Add(WrongedPoints, "%s has %d points, the player's own times give at least %.0f: %s", p.Name, p.Points, least, reason)
	case points < least:
		j.notJudged[checkPoints]++
	case p.isAlive && j.areWinnersKnown:
		j.checkPrize(p)
	}
}

// checkPrize checks that a player who has earned a share of the prize has got one. checkWinnersAndBalances checks the amount.
func (j *showJudge) checkPrize(p *playerState) {
	isUnpaid := p.HasBalance && p.Balance == 0 && j.Show.Prize >= int64(len(j.players))
	if p.Role != roleWinner || isUnpaid {
		j.Add(WrongedPrize, "%s has earned a share, but is %s and has %d", p.Name, p.Role, p.Balance)
	}
}

// describeTurn says what happened to a player in a question.
func (j *showJudge) describeTurn(p *playerState, q int) string {
	turn := p.Turns[q-1]
	planned := turn.Planned.Round(time.Millisecond)
	switch {
	case len(turn.Choices) == 0:
		return fmt.Sprintf("did not answer question %d", q)
	case p.isExcused[q]:
		return fmt.Sprintf("was excused from question %d", q)
	case turn.Offered == 0:
		return fmt.Sprintf("never saw question %d while it was open", q)
	case !turn.IsPressed:
		return fmt.Sprintf("needed %v for question %d, and had %v", planned, q, turn.Offered.Round(time.Millisecond))
	}

	var codes []string
	for _, a := range p.Answers {
		if a.Q == q {
			codes = append(codes, a.Code)
		}
	}
	return fmt.Sprintf("pressed %v after %v in question %d, where %d is correct; the server replied %v",
		turn.Choices, turn.Took.Round(time.Millisecond), q, j.Show.Questions[q-1].Answer, codes)
}
