package trivia

import (
	"time"

	"gamed/game"
)

// phase is the phase of a run.
type phase int64

const (
	lobby    phase = iota
	asking         // a question is open
	counting       // it is closed, and its tally is being collected
	showing        // its result is announced
	judging        // the players who are still in are being counted
	paying         // the winners are getting their prize
	over
	phases // number of phases
)

// String returns the phase as players see it.
func (p phase) String() string {
	return [phases]string{"lobby", "question", "question", "result", "result", "result", "over"}[p]
}

// stage is the state of a room, with the rules for its phases. It uses no context, timers or messages, and does not know who is in the
// room.
type stage struct {
	phase   phase
	run     int64
	show    Show
	q       int       // the question asked last, from 1
	closes  time.Time // when that question closes
	alive   int64     // players still in after the last result
	winners int64
	names   []string
	share   int64
	paid    int64 // winners whose account has the prize
	poll    int64 // number of the newest paid round
	missing int64 // paid rounds in a row in which at least one winner gave no sign
}

// running reports whether a show is running. No other show can be opened then.
func (s *stage) running() bool { return s.phase != lobby && s.phase != over }

// open begins a new run. Its number contains the time, so it is new even if the room has lost its state.
func (s *stage) open(show Show, now time.Time) {
	*s = stage{run: max(s.run+1, now.UnixNano()), show: show}
}

// start asks the first question. It returns false when no show is waiting in the lobby.
func (s *stage) start(now time.Time) bool {
	if s.phase != lobby || s.run == 0 {
		return false
	}
	s.ask(now)
	return true
}

func (s *stage) ask(now time.Time) {
	s.q++
	s.phase, s.closes = asking, now.Add(s.question().open())
}

func (s *stage) question() Question { return s.show.Questions[s.q-1] }

// count evaluates the tally of the closed question.
func (s *stage) count(t game.Tally) (counts []int64) {
	q := s.question()
	s.phase, s.alive = showing, t.Slots[q.Answer]-t.Slots[q.Answer+forfeit]
	return t.Slots[:len(q.Choices)]
}

// next moves on from a result. It returns true when it asked the next question. It returns false when the show is over and the winners
// must be counted.
func (s *stage) next(now time.Time) (ask bool) {
	if s.alive > 0 && s.q < len(s.show.Questions) {
		s.ask(now)
		return true
	}
	s.phase = judging
	return false
}

// won evaluates the tally of the winners. pay reports whether there is a prize to pay.
func (s *stage) won(t game.Tally) (pay bool) {
	s.winners, s.names = t.Slots[0], t.Names
	if s.winners > 0 {
		s.share = s.show.Prize / s.winners
	}
	s.phase = paying
	return s.share > 0
}

// credited evaluates a paid round. It returns true when it was the last one. As long as a winner's part reports that it is waiting, for
// example because the database is down, the room waits, too. If a part gives no sign for missingPolls rounds, the room gives that winner
// up: the player's owner and copy have died together.
func (s *stage) credited(t game.Tally) (all bool) {
	s.paid += t.Slots[paidSlot]
	s.poll++
	if s.missing++; s.paid+t.Slots[owedSlot] >= s.winners {
		s.missing = 0
	}
	return s.paid >= s.winners || s.missing >= missingPolls
}

// collecting returns the tally round that must be collected now, or "".
func (s *stage) collecting() string {
	switch s.phase {
	case counting:
		return questionRound(s.run, s.q)
	case judging:
		return round(s.run, "win")
	case paying:
		return paidRound(s.run, s.poll)
	}
	return ""
}

// standing returns the room's standing for the player parts.
func (s *stage) standing(now time.Time) standing {
	st := standing{run: s.run, q: s.q, over: s.phase == over}
	if s.q == 0 {
		return st
	}
	st.choices, st.closes = len(s.question().Choices), s.closes.Sub(now).Milliseconds()
	results := s.q
	if s.phase == asking || s.phase == counting {
		results--
	}
	for _, q := range s.show.Questions[:results] {
		st.answers = append(st.answers, int64(q.Answer))
	}
	return st
}

// rest is how long the question is still open, in milliseconds.
func (s *stage) rest(now time.Time) int64 {
	if s.phase != asking {
		return 0
	}
	return max(0, s.closes.Sub(now).Milliseconds())
}

// pushed returns the open question as clients get it.
func (s *stage) pushed(now time.Time) *game.Map {
	q := s.question()
	return game.NewMap().Int("q", int64(s.q)).Int("of", int64(len(s.show.Questions))).Text("text", q.Text).
		Texts("choices", q.Choices).Int("closes_in_ms", s.rest(now))
}
