package trivia

import (
	"errors"
	"strconv"
	"time"

	"gamed/game"
	"gamed/protocol"
)

// contestant is one player's side of a show.
type contestant struct {
	Run        int64
	Phase      phase
	Q, Choices int
	Closes     time.Time // the time counts from when this part heard of the question
	Chosen     []byte    // by question: the choice + 1; 0: no answer
	Judged     int       // questions with a result
	IsOut      bool      // eliminated, or only watching
	HasWon     bool
	IsOwed     bool // a winner who does not know the share yet
}

type choice struct {
	Q, Choice int
}

type verdict struct {
	Topic          string
	Q              int
	Correct, Alive bool
}

type credit struct{ Amount, Run int64 }

func (p *contestant) chosen(q int) (choice int, ok bool) {
	if q < 1 || q > len(p.Chosen) || p.Chosen[q-1] == 0 {
		return 0, false
	}
	return int(p.Chosen[q-1]) - 1, true
}

func (p *contestant) answer(c *game.PlayerContext, in choice) (choice, error) {
	mayBeAhead := p.Phase == over || !p.IsOut && in.Q == p.Q+1 // a push can reach the client before the notice reaches this part
	if mayBeAhead && c.CatchUp() {
		return in, nil
	}
	isOpen := p.Q > p.Judged && c.Now().Add(-c.Age()).Before(p.Closes)
	switch first, isRepeat := p.chosen(in.Q); {
	case isOpen && (in.Choice < 0 || in.Choice >= p.Choices):
		return in, errors.New("choice: the open question has no such choice")
	case isRepeat:
		return choice{in.Q, first}, nil
	case p.IsOut:
		return in, game.Refuse(protocol.CodeOut, "you are watching")
	case !isOpen || in.Q != p.Q || !c.Tally(round(p.Run, strconv.Itoa(p.Q)), in.Choice, 1):
		return in, game.Refuse(protocol.CodeTooLate, "this question is not open")
	}
	p.Chosen = append(p.Chosen, make([]byte, p.Q-len(p.Chosen))...)
	p.Chosen[p.Q-1] = byte(in.Choice + 1)
	return in, nil
}

func (p *contestant) hear(c *game.PlayerContext, s standing) {
	if s.Run < p.Run || s.Run == 0 {
		return
	}
	if s.Run > p.Run {
		*p = contestant{Run: s.Run, IsOut: len(s.Answers) > 0}
	}
	p.IsOut = p.IsOut || s.IsLate && len(p.Chosen) == 0
	for ; p.Judged < len(s.Answers); p.Judged++ {
		if given, ok := p.chosen(p.Judged + 1); !p.IsOut {
			p.IsOut = !ok || given != s.Answers[p.Judged]
			verdictPush.Push(c, verdict{c.Topic(), p.Judged + 1, !p.IsOut, !p.IsOut})
		}
	}
	if s.Q > p.Q {
		p.Q, p.Choices, p.Closes = s.Q, s.Choices, c.Now().Add(s.Left)
	}
	p.Phase = s.Phase
	if isFinalist := s.Phase == judging && !p.IsOut; isFinalist && !p.HasWon && c.TallyName(round(p.Run, "win"), 0) {
		p.HasWon, p.IsOwed = true, true
		c.Tally(round(p.Run, "owed"), 0, 1)
	}
	if p.IsOwed && s.Phase >= paying {
		if p.IsOwed = false; s.Share > 0 {
			creditMessage.Deliver(c, game.Address{Player: c.Player(), Topic: "bank:"}, credit{s.Share, s.Run})
		}
	}
}

// credited learns that the account has the prize. A full account refuses it; that settles the prize, too.
func (*contestant) credited(c *game.PlayerContext, sent credit, _ error) {
	c.Tally(round(sent.Run, "owed"), 0, -1)
}

type welcome struct {
	Phase    string
	Players  int
	Alive    bool
	Offset   uint64
	Question *asked `msgpack:",omitempty"`
	Answer   *int   `msgpack:",omitempty"`
}

func (p *contestant) joined(c *game.PlayerContext, v view) welcome {
	p.hear(c, v.Standing)
	c.ExpireAfter(0)
	w := welcome{phaseNames[v.Standing.Phase], v.Players, !p.IsOut, v.Offset, v.Question, nil}
	if given, ok := p.chosen(p.Q); ok && v.Question != nil {
		w.Answer = &given
	}
	return w
}

// leave forfeits a show that has begun.
func (p *contestant) leave(c *game.PlayerContext) {
	if given, ok := p.chosen(p.Q); ok && !p.IsOut && p.Q > p.Judged {
		c.Tally(round(p.Run, strconv.Itoa(p.Q)), given+MaxChoices, 1)
	}
	p.IsOut = p.IsOut || p.Q > 0
	p.claim(c)
}

// claim asks for the share of a winner who has left, and so gets no notices.
func (p *contestant) claim(c *game.PlayerContext) {
	if c.IsMember() {
		return
	}
	if c.ExpireAfter(forgetPart); p.IsOwed {
		c.CatchUp()
		c.After("claim", claimEvery)
	}
}
