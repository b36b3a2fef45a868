package trivia

import (
	"encoding/binary"
	"time"

	"gamed/game"
	"gamed/game/crowd"
)

// answer is all that a player stores for a question.
type answer struct {
	choice  int
	took    time.Duration // as reported by the client
	arrival time.Duration // after the question opened
}

// answerSheet has 6 bytes for each question: the choice + 1, or 0 without an answer, and answer.took and answer.arrival in milliseconds.
type answerSheet []byte

const (
	answerBytes = 6
	tookBits    = 17 // 131 s, more than any question has
	arrivalBits = 27 // 37 h
	sheetGrowth = 32 // questions. An answer overwrites its bytes in place, so the replicas get a small patch
)

func (s answerSheet) get(q int) (a answer, ok bool) {
	if q < 1 || q > len(s)/answerBytes {
		return a, false
	}

	var word [8]byte
	copy(word[:answerBytes], s[(q-1)*answerBytes:])
	bits := binary.LittleEndian.Uint64(word[:])
	a.arrival = time.Duration(bits&(1<<arrivalBits-1)) * time.Millisecond
	a.took = time.Duration(bits>>arrivalBits&(1<<tookBits-1)) * time.Millisecond
	a.choice = int(bits>>(arrivalBits+tookBits)) - 1
	return a, a.choice >= 0
}

// set records the answer to question q of a show with the given number of questions.
func (s *answerSheet) set(q, questions int, a answer) {
	if q*answerBytes > len(*s) {
		size := max(q, min(q-1+sheetGrowth, questions)) * answerBytes
		*s = append(*s, make([]byte, size-len(*s))...)
	}

	clamp := func(d time.Duration, bits int) uint64 { return uint64(min(max(d.Milliseconds(), 0), 1<<bits-1)) }
	bits := uint64(a.choice+1)<<(arrivalBits+tookBits) | clamp(a.took, tookBits)<<arrivalBits | clamp(a.arrival, arrivalBits)
	var word [8]byte
	binary.LittleEndian.PutUint64(word[:], bits)
	copy((*s)[(q-1)*answerBytes:], word[:answerBytes])
}

func (s answerSheet) has(q int) bool {
	_, ok := s.get(q)
	return ok
}

// last returns the last question with an answer, or 0.
func (s answerSheet) last() int {
	q := len(s) / answerBytes
	for q > 0 && !s.has(q) {
		q--
	}
	return q
}

// mark is the outcome of one question for one player.
type mark int

const (
	markNone  mark = iota // the question is void or a poll, or the player was eliminated before
	markWrong             // also without an answer
	markCorrect
	markExcused // the player is missing from the question's tally because of a fault, and loses nothing
)

// score is where a player stands after a question. It is derived, and never stored.
type score struct {
	question       int
	mark           mark
	gained, points int32
	lives          int // negative: eliminated
	excused        int // the number of questions so far whose tally has missed the player
	missed         int // the questions that were closed when the player entered; nobody is excused from these questions
}

func (p *contestant) initialScore(s *standing) score { return score{lives: s.Lives, missed: p.Missed} }

// next returns the score after the following question. It is the one place where answers are scored.
func (sc score) next(c *game.PlayerContext, s *standing, sheet answerSheet, key byte) score {
	sc.question++
	sc.gained = 0
	a, hasAnswered := sheet.get(sc.question)
	isWrong := hasAnswered && key&(1<<a.choice) == 0 // an accepted answer stands, even if the count has missed it
	isUncounted := s.hasMissedPlayer(c, sc.question)

	switch {
	case key == 0 || sc.lives < 0:
		sc.mark = markNone
	case !isWrong && isUncounted && sc.question > sc.missed:
		sc.mark = markExcused
		sc.excused++
	case hasAnswered && !isWrong && !isUncounted:
		sc.mark = markCorrect
		sc.gained = s.pointsForAnswer(s.countedTime(sc.question, a), s.Spans.ofQuestion(sc.question))
		sc.points += sc.gained
	default:
		sc.mark = markWrong
		if s.Kind != Points {
			sc.lives--
		}
	}
	return sc
}

// scoreBy returns the player's score after the questions with these answer keys.
func (p *contestant) scoreBy(c *game.PlayerContext, s *standing, keys []byte) score {
	sc := p.initialScore(s)
	for _, key := range keys {
		sc = sc.next(c, s, p.Answers, key)
	}
	return sc
}

// hasMissedPlayer reports whether a fault has left the player out of the count of question q.
func (s *standing) hasMissedPlayer(c *game.PlayerContext, q int) bool {
	return len(s.Gaps) > 0 && s.Gaps.ofQuestion(q).Includes(c)
}

// countedTime returns the time that counts for an answer. It is final once it is known how long outages have extended the question.
func (s *standing) countedTime(q int, a answer) time.Duration {
	return min(crowd.CountedTime(a.took, a.arrival, seconds(s.Delay)+s.Stoppages.ofQuestion(q)), s.Spans.ofQuestion(q))
}

// roleAt returns the player's role, given the current score.
func (p *contestant) roleAt(sc score) role {
	if p.Role == playing && sc.lives < 0 {
		return eliminated
	}
	return p.Role
}

// addScore adds the score of a player who is not eliminated to the query for the leaderboard.
func (p contestant) addScore(c *game.PlayerContext, _ int, sum crowd.Accumulator) {
	s := crowd.ReadStanding[standing](c)
	if sc := p.scoreBy(c, s, s.Keys); p.isAdmitted(s) && p.roleAt(sc) == playing {
		sum.AddScore(sc.points, p.Nick)
	}
}
