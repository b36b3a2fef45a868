package check

import "slices"

// This file checks the host's rulings: questions that were corrected or voided after their result, and players who were removed.

// Void is the Question.Answer of a question that counts for nobody.
const Void = -1

const roleBanned = "banned"

// rulingsOn returns how many rulings followed the result of question q. The room announces that result again after each.
func (j *showJudge) rulingsOn(q int) int {
	count := len(j.Show.Questions[q-1].Retracted)
	for _, p := range j.players {
		if p.RemovedAfter == q {
			count++
		}
	}
	return count
}

// wasAnnounced reports whether a result may name this choice as correct.
func (q Question) wasAnnounced(choice int64) bool {
	return int(choice) == q.Answer || slices.Contains(q.Retracted, int(choice))
}

func (j *showJudge) isVoid(q int) bool { return j.Show.Questions[q-1].Answer == Void }

// verdict is what a player was told about one question.
type verdict struct{ isCorrect, isAlive bool }

func (j *showJudge) verdictFor(choice int64, answer int) verdict {
	isCorrect := answer != Void && choice == int64(answer)
	return verdict{isCorrect: isCorrect, isAlive: isCorrect || answer == Void || j.Show.IsForPoints}
}

// checkRevisedVerdicts checks the verdicts on a question whose answer the host has changed. Each must fit one of the answers, and the last
// must say whether the player is still in. The other checks then see only the verdict by the final answer.
func (j *showJudge) checkRevisedVerdicts(p *playerState, q int, told []verdict) {
	asked := j.Show.Questions[q-1]
	final := j.verdictFor(p.accepted[q], asked.Answer)
	for i, got := range told {
		fits := func(answer int) bool { return got == j.verdictFor(p.accepted[q], answer) }
		isMisled := i == len(told)-1 && got.isAlive != final.isAlive && p.RemovedAfter != q
		if isMisled || got != final && !slices.ContainsFunc(asked.Retracted, fits) {
			j.Add(VerdictWrong, "%s, question %d: got %+v, and the host's ruling gives %+v", p.Name, q, told, final)
		}
	}
	p.verdicts[q] = []bool{final.isCorrect}
}

// checkRemoval checks the role of a player whom the host has removed. checkBalances checks that the player got no prize.
func (j *showJudge) checkRemoval(p *playerState) {
	if p.HasStatus && p.Role != roleBanned {
		j.Add(Unearned, "%s was removed after question %d, but is %s", p.Name, p.RemovedAfter, p.Role)
	}
}
